/**
 * Models one acceptor's log records and its responses, each of which is sent only after its record is durable. After a
 * power cut, the model says which records must, may and must not be recovered.
 */

import { crc32c } from '../../../src/base/crc32c.ts';
import {
  M_BALLOT,
  M_COMMIT,
  M_EPOCH,
  M_KIND,
  M_SEQUENCE,
  M_SLOT,
  M_VALUE_CRC,
  M_VALUE_LENGTH,
} from '../../../src/paxos/message.ts';
import { KIND_MARK, KIND_PROMISE, KIND_VOTE } from '../../../src/storage/wal/format.ts';
import { HEADER_FIELDS, HEADER_GROUP, type Wal } from '../../../src/storage/wal/wal.ts';

export interface Recovered {
  kind: number;
  group: number;
  ballot: number;
  slot: number;
  position: number;
  value: string;
}

interface Vote {
  ballot: number;
  value: string;
}

/** A record whose response is waiting for it to become durable (S1). */
interface Pending {
  end: number;
  kind: number;
  ballot: number;
  slot: number;
  value: string;
  /** True for a candidate's own promise, which PREPARE waits for (S2). */
  isOwn: boolean;
}

export class GroupModel {
  readonly id: number;
  /** Every record ever appended, with its position. Recovery may return no others. */
  readonly #appended = new Set<string>();
  readonly #answered = new Map<number, Vote>();
  #answeredPromise = 0;
  /** The ballot of the last PREPARE sent. */
  #prepared = 0;
  #promised = 0;
  #pending: Pending[] = [];
  #sequence = 0;
  #nextSlot = 0;
  /** A published snapshot covers all slots below this one. */
  #truncation = 0;
  /** True if votes and promises may have been lost. No new ones are made until the rejoin is complete (S12). */
  isForgetful = false;
  #mayBeThrough = false;
  readonly #header = new Float64Array(HEADER_FIELDS);

  constructor(id: number) {
    this.id = id;
  }

  get hasPending(): boolean {
    return this.#pending.length > 0;
  }

  get hasOwnPending(): boolean {
    return this.#pending.some(({ isOwn }) => isOwn);
  }

  /** Votes for a new slot or, with a higher ballot, for one that it has voted for before. */
  vote(log: Wal, value: string, again: boolean): void {
    if (this.isForgetful) return;
    const known = this.#answered.get(this.#nextSlot - 1);
    if (again && known !== undefined && known.ballot < this.#promised)
      this.#append(log, KIND_VOTE, this.#nextSlot - 1, known.value, false);
    else this.#append(log, KIND_VOTE, this.#nextSlot++, value, false);
  }

  /**
   * Promises a higher ballot to another member or to itself. After a loss of state, this promise completes the rejoin.
   */
  promise(log: Wal, isOwn: boolean): void {
    this.#promised += 1;
    if (this.isForgetful) this.#mayBeThrough = true;
    this.#append(log, KIND_PROMISE, 0, '', isOwn);
  }

  /**
   * Appends a marker record that repeats the hard state, and assumes that a snapshot covers all earlier slots (rule
   * S14).
   */
  mark(log: Wal): void {
    this.#truncation = this.#nextSlot;
    this.#append(log, KIND_MARK, this.#truncation, '', false);
  }

  #append(log: Wal, kind: number, slot: number, value: string, isOwn: boolean): void {
    const bytes = Buffer.from(value, 'latin1');
    const at = kind === KIND_VOTE ? log.stage(bytes.length) : 0;
    if (at < 0) return;
    if (kind === KIND_VOTE) log.stagedBytes.set(bytes, at);
    const header = this.#header;
    if (this.#promised === 0) this.#promised = 1;
    header[M_KIND] = kind;
    header[HEADER_GROUP] = this.id;
    header[M_EPOCH] = 1;
    header[M_BALLOT] = this.#promised;
    header[M_SLOT] = slot;
    header[M_SEQUENCE] = ++this.#sequence;
    header[M_COMMIT] = this.#truncation;
    header[M_VALUE_LENGTH] = bytes.length;
    header[M_VALUE_CRC] = kind === KIND_VOTE ? crc32c(bytes, 0, bytes.length, 0) : 0;
    const position = log.append(header);
    this.#appended.add(describe({ kind, group: this.id, ballot: this.#promised, slot, position, value }));
    this.#pending.push({ end: log.appendedPosition, kind, ballot: this.#promised, slot, value, isOwn });
  }

  /** Sends the responses whose records are durable, up to `position`. */
  onDurable(position: number): void {
    while (this.#pending.length > 0 && (this.#pending[0] as Pending).end <= position) {
      const { kind, ballot, slot, value, isOwn } = this.#pending.shift() as Pending;
      if (kind === KIND_VOTE) this.#answered.set(slot, { ballot, value });
      this.#answeredPromise = Math.max(this.#answeredPromise, ballot);
      if (isOwn) this.#prepared = ballot;
      if (kind === KIND_PROMISE && this.#mayBeThrough) this.#beThrough();
    }
  }

  #beThrough(): void {
    this.isForgetful = false;
    this.#mayBeThrough = false;
  }

  /** Notes that old segments were removed. Votes that a snapshot covers may now be gone, but the promise may not. */
  onRetired(): void {
    for (const slot of this.#answered.keys()) if (slot < this.#truncation) this.#answered.delete(slot);
  }

  /** Notes that a segment was deleted without damage. Only the votes that a recovered marker covers may be gone. */
  onDeleted(records: readonly Recovered[]): void {
    const covered = records.findLast(({ kind, group }) => kind === KIND_MARK && group === this.id)?.slot ?? 0;
    for (const slot of this.#answered.keys()) if (slot < covered) this.#answered.delete(slot);
  }

  /** Notes that the log lost some or all of its records. */
  forget(): void {
    this.isForgetful = true;
    this.#mayBeThrough = false;
    this.#answered.clear();
    this.#answeredPromise = 0;
    this.#prepared = 0;
  }

  /**
   * Compares the recovered records with the responses that were sent. Returns a violation, or ''. `tellsForgotten` is
   * true if the log reports missing records.
   */
  judge(records: readonly Recovered[], tellsForgotten: boolean): string {
    const votes = new Map<number, Vote>();
    let promised = 0;
    for (const record of records) {
      if (!this.#appended.has(describe(record))) return `invented ${describe(record)}`;
      promised = Math.max(promised, record.ballot);
      if (record.kind === KIND_VOTE) votes.set(record.slot, { ballot: record.ballot, value: record.value });
    }
    if (this.isForgetful && !tellsForgotten && !this.#mayBeThrough) return 'it does not know that it has forgotten';
    if (!this.isForgetful && tellsForgotten) return 'it takes itself for one that forgot';
    if (this.#mayBeThrough && !tellsForgotten) this.#beThrough();
    this.#mayBeThrough = false;
    if (promised < this.#answeredPromise) return `promise ${this.#answeredPromise} was answered, ${promised} is known`;
    if (promised < this.#prepared) return `PREPARE ${this.#prepared} left, and ${promised} is known`;
    for (const [slot, answered] of this.#answered) {
      const vote = votes.get(slot);
      if (vote === undefined || vote.ballot < answered.ballot)
        return `the vote for slot ${slot} was answered and is gone`;
      if (vote.ballot === answered.ballot && vote.value !== answered.value)
        return `slot ${slot} has two values in one ballot`;
    }
    this.#goOn(promised, votes);
    return '';
  }

  /** Starts the next run from the recovered state. A vote that survived counts even if it was never acknowledged. */
  #goOn(promised: number, votes: ReadonlyMap<number, Vote>): void {
    this.#pending = [];
    this.#promised = Math.max(promised, this.#promised);
    if (this.isForgetful) return;
    this.#answeredPromise = promised;
    for (const [slot, vote] of votes) if (slot >= this.#truncation) this.#answered.set(slot, vote);
  }
}

function describe({ kind, group, ballot, slot, position, value }: Recovered): string {
  return `kind ${kind} of group ${group} at ${position}: ballot ${ballot}, slot ${slot}, ${value}`;
}
