/**
 * Tracks the durable promises and votes on each disk, and derives the chosen values from them rather than from what
 * members report.
 *
 *   durable records ─▶ each member's promise, votes by slot and ballot ─ accept quorum ─▶ chosen value of the slot
 *
 *   persist before send   no response or PREPARE is sent before its record is durable (S1, S2)
 *   one value             all votes in one ballot and slot have the same value (S3); a slot has one chosen value
 *   chosen                no commit watermark passes a slot that no accept quorum voted for (I10)
 *   epochs                each has one configuration (I25), and only its voters count (M6);
 *                         values that an epoch chose after its stop-sign are void (M1)
 */
import { popcount } from '../../src/base/bits.ts';
import { MEMBERS_MAX } from '../../src/base/limits.ts';
import type { Ballot, MemberIndex, Slot } from '../../src/base/types.ts';
import { ACCEPTED, PREPARE, PROMISE } from '../../src/paxos/message.ts';
import { KIND_EPOCH_MARK, KIND_MARK, KIND_PROMISE, KIND_VOTE, KIND_VOTE_AGAIN } from '../../src/storage/wal/format.ts';
import type { RecoveredRecord } from '../../src/storage/wal/wal.ts';

/** The votes of one slot in one ballot. */
interface Candidate {
  ballot: Ballot;
  /** Bit mask of the members that voted. */
  voters: number;
  valueLength: number;
  valueCrc: number;
}

/** The voters that decide every slot from `first` until the next epoch begins. */
interface Epoch {
  first: Slot;
  voters: number;
}

/** The map key of a slot is `epoch * EPOCH_FACTOR + slot`. */
const EPOCH_FACTOR = 2 ** 32;

export class VoteBook {
  readonly #epochs: Epoch[];
  /** Each member's highest durable promise, as recovered or written since its last start. */
  readonly #promised: Ballot[];
  readonly #votes: Map<Slot, Ballot>[];
  /** Every durable vote by slot key, kept across restarts. */
  readonly #candidates = new Map<number, Candidate[]>();
  readonly #chosen = new Map<number, Candidate>();
  #committed: Slot = 0;
  violation = '';

  constructor(members: number) {
    this.#epochs = [{ first: 0, voters: 2 ** members - 1 }];
    this.#promised = new Array<Ballot>(MEMBERS_MAX).fill(0);
    this.#votes = Array.from({ length: MEMBERS_MAX }, () => new Map<Slot, Ballot>());
  }

  /**
   * Records that a member has learned the voters of an epoch. `first` is the epoch's first slot, or a later slot if the
   * member entered through a snapshot. The first member to enter always does so through the log, so its `first` is
   * exact.
   */
  onEpoch(member: MemberIndex, epoch: number, first: Slot, voters: number): void {
    const known = this.#epochs[epoch - 1];
    if (known === undefined && epoch === this.#epochs.length + 1) this.#epochs.push({ first, voters });
    else if (known === undefined)
      this.violation ||= `member ${member} enters epoch ${epoch}, and nobody the one before`;
    else if (known.voters !== voters || first < known.first)
      this.violation ||= `epoch ${epoch} has two configurations, one of them at member ${member}`;
  }

  /** Clears a starting member's promise and votes, so that it is credited only with the records that it recovers. */
  onStart(member: MemberIndex): void {
    this.#promised[member] = 0;
    (this.#votes[member] as Map<Slot, Ballot>).clear();
  }

  /** Notes a record that recovery found, or that has become durable along with all earlier records of its log. */
  onRecord(member: MemberIndex, record: RecoveredRecord): void {
    const { kind, ballot, slot } = record;
    const isVote = kind === KIND_VOTE || kind === KIND_VOTE_AGAIN;
    if (!isVote && kind !== KIND_PROMISE && kind !== KIND_MARK && kind !== KIND_EPOCH_MARK) return;
    if (ballot > this.#promised[member]) this.#promised[member] = ballot;
    if (!isVote) return;
    const votes = this.#votes[member] as Map<Slot, Ballot>;
    votes.set(slot, Math.max(ballot, votes.get(slot) ?? 0));
    this.#count(member, record);
  }

  #count(member: MemberIndex, { epoch, ballot, slot, valueLength, valueCrc }: RecoveredRecord): void {
    const voters = this.#epochs[epoch - 1]?.voters ?? 0;
    if (voters === 0) this.violation ||= `member ${member} votes in epoch ${epoch}, and nobody entered it`;
    const name = epoch * EPOCH_FACTOR + slot;
    let candidates = this.#candidates.get(name);
    if (candidates === undefined) {
      candidates = [];
      this.#candidates.set(name, candidates);
    }
    let candidate = candidates.find((one) => one.ballot === ballot);
    if (candidate === undefined) {
      candidate = { ballot, voters: 0, valueLength, valueCrc };
      candidates.push(candidate);
    }
    if (!isSameValue(candidate, { valueLength, valueCrc }))
      this.violation ||= `two values were voted for in slot ${slot} at ballot ${ballot}, one by member ${member}`;
    candidate.voters |= 1 << member;
    if (2 * popcount(candidate.voters & voters) > popcount(voters)) this.#choose(name, candidate);
  }

  #choose(name: number, candidate: Candidate): void {
    const known = this.#chosen.get(name);
    if (known === undefined) this.#chosen.set(name, candidate);
    else if (!isSameValue(known, candidate))
      this.violation ||= `slot ${name % EPOCH_FACTOR} was chosen at ballot ${known.ballot} and with another value at ${candidate.ballot}`;
  }

  /**
   * Checks that the promise or votes that an outgoing frame reports are durable. An ACCEPTED covers slots [first, end).
   */
  onFrame(member: MemberIndex, kind: number, ballot: Ballot, first: Slot, end: Slot): void {
    if (kind === PROMISE || kind === PREPARE) this.#checkPromise(member, kind, ballot);
    if (kind !== ACCEPTED) return;
    const votes = this.#votes[member] as Map<Slot, Ballot>;
    for (let slot = first; slot < end; slot++)
      if ((votes.get(slot) ?? 0) < ballot)
        this.violation ||= `member ${member} answered for a vote in slot ${slot} at ${ballot} that is not durable`;
  }

  #checkPromise(member: MemberIndex, kind: number, ballot: Ballot): void {
    if (this.#promised[member] >= ballot) return;
    const what = kind === PREPARE ? 'asked for promises of' : 'promised';
    this.violation ||= `member ${member} ${what} ballot ${ballot}, and its own promise is not durable`;
  }

  /** Checks that a quorum voted for every slot below a member's commit watermark. */
  onCommit(member: MemberIndex, watermark: Slot): void {
    for (; this.#committed < watermark; this.#committed++)
      if (!this.#chosen.has(this.#nameOf(this.#committed)))
        this.violation ||= `member ${member} takes slot ${this.#committed} for chosen, and no quorum voted for it`;
  }

  /** Returns the map key of a slot in the epoch that decides that slot. */
  #nameOf(slot: Slot): number {
    return (this.#epochs.findLastIndex(({ first }) => first <= slot) + 1) * EPOCH_FACTOR + slot;
  }
}

function isSameValue(
  a: Pick<Candidate, 'valueLength' | 'valueCrc'>,
  b: Pick<Candidate, 'valueLength' | 'valueCrc'>,
): boolean {
  return a.valueLength === b.valueLength && a.valueCrc === b.valueCrc;
}
