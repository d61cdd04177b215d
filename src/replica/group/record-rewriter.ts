/**
 * Copies the records that a stopped group still needs to the end of the WAL, so that old segments can be deleted (S14).
 * Recovery then still finds its promise and all votes and values from the truncation point on.
 *
 *   promise, truncation point, watermark ─▶ MARK      chosen slot ─▶ LEARNED      open slot ─▶ its last VOTE
 *
 * Each new record repeats the latest state, so a crash at any point of the rewrite leaves the recovered state
 * unchanged.
 */
import { assert } from '../../base/assert.ts';
import type { Slot } from '../../base/types.ts';
import {
  bytesOfValue,
  M_BALLOT,
  M_COMMIT,
  M_EPOCH,
  M_KIND,
  M_SEQUENCE,
  M_SLOT,
  M_VALUE_CRC,
  M_VALUE_LENGTH,
} from '../../paxos/message.ts';
import {
  ENTRY_GROUP_WORD,
  ENTRY_HEADER_BYTES,
  ENTRY_SLOT_WORD,
  ENTRY_VALUE_CRC_WORD,
  ENTRY_VALUE_LENGTH_WORD,
  KIND_LEARNED,
  KIND_VOTE,
} from '../../storage/wal/format.ts';
import { readPair } from '../../storage/wal/headers.ts';
import { HEADER_FIELDS, HEADER_GROUP, type Wal } from '../../storage/wal/wal.ts';
import type { GroupDriver } from './driver.ts';
import { markKind } from './epoch-transition.ts';

/**
 * The maximum number of records and bytes rewritten per iteration of the event loop. Old records are read from disk,
 * which blocks the other groups.
 */
const RECORDS_PER_ITERATION = 32;
const BYTES_PER_ITERATION = 1 << 18;

/** `Wal.stage` returns this value if the WAL has no space for another record. */
const NO_ROOM = -1;

/**
 * Returns true if the group's WAL records can be copied to the end of the WAL. The copies are built from the group's
 * in-memory state, so that state must match the records, and the Paxos core must have no unexecuted actions.
 */
export function isMovable({ replica }: GroupDriver): boolean {
  const { state, outbox } = replica;
  return (
    outbox.count === 0 && !state.isRejoining && state.hasState && state.nextEpochSlot === 0 && state.promisedBallot > 0
  );
}

export class RecordRewriter {
  readonly #driver: GroupDriver;
  readonly #log: Wal;
  readonly #header = new Float64Array(HEADER_FIELDS);
  #isMarked = false;
  #next: Slot = 0;
  /**
   * Only the records of slots below this one are copied to the end of the WAL. Any records of later slots are appended
   * after the copying began, so they are already recent.
   */
  readonly #stop: Slot;
  /** The number of bytes that this rewriter has appended to the WAL so far. */
  bytes = 0;

  constructor(driver: GroupDriver, log: Wal) {
    this.#driver = driver;
    this.#log = log;
    this.#stop = driver.replica.state.window.nextSlot;
  }

  /**
   * Copies the next few of the group's records to the end of the WAL. Returns true once all are copied, and false if
   * more remain or the WAL is full.
   */
  work(): boolean {
    if (!this.#isMarked && !this.#mark()) return false;
    const limit = this.bytes + BYTES_PER_ITERATION;
    this.#next = Math.max(this.#next, this.#driver.replica.state.truncationPoint);
    for (let left = RECORDS_PER_ITERATION; this.#next < this.#stop; this.#next++) {
      if (left-- === 0 || this.bytes >= limit) return false;
      if (this.#isRecorded(this.#next) && !this.#move(this.#next)) return false;
    }
    return true;
  }

  /**
   * Appends a WAL record that restates the group's promised ballot and truncation point. This record must precede the
   * copied records. They carry a commit watermark that may come from a snapshot, and recovery must see that snapshot's
   * truncation point first (rule S16).
   */
  #mark(): boolean {
    if (this.#log.stage(0) === NO_ROOM) return false;
    const { promisedBallot, truncationPoint } = this.#driver.replica.state;
    this.#append(markKind(this.#driver), promisedBallot, truncationPoint, 0, 0);
    this.#isMarked = true;
    return true;
  }

  #isRecorded(slot: Slot): boolean {
    const { window } = this.#driver.replica.state;
    if (slot >= window.base && window.recorded[window.index(slot)] === 0) return false;
    return this.#driver.index.get(slot) > 0;
  }

  #move(slot: Slot): boolean {
    const log = this.#log;
    const { index, groupId } = this.#driver;
    const position = index.get(slot);
    log.locate(position);
    const word = log.readOffset >> 2;
    const length = log.readWords[word + ENTRY_VALUE_LENGTH_WORD];
    const crc = log.readWords[word + ENTRY_VALUE_CRC_WORD];
    assert(log.readWords[word + ENTRY_GROUP_WORD] === groupId, 'the record must belong to this group');
    assert(readPair(log.readWords, word + ENTRY_SLOT_WORD) === slot, 'the record must belong to this slot');
    const size = bytesOfValue(length);
    const at = log.stage(size);
    if (at === NO_ROOM) return false;
    // Locate the old record again, because `log.stage` may have reused the buffer that held it.
    log.locate(position);
    const from = log.readOffset + ENTRY_HEADER_BYTES;
    log.stagedBytes.set(log.readBytes.subarray(from, from + size), at);
    const ballot = this.#openBallot(slot, length, crc);
    index.set(slot, this.#append(ballot === 0 ? KIND_LEARNED : KIND_VOTE, ballot, slot, length, crc));
    return true;
  }

  /** Returns the ballot of the slot's vote, or 0 if the slot is known to be chosen. */
  #openBallot(slot: Slot, length: number, crc: number): number {
    const { window } = this.#driver.replica.state;
    if (slot < window.base) return 0;
    const i = window.index(slot);
    assert(window.valueLength[i] === length && window.valueCrc[i] === crc, "the record must hold the slot's value");
    if (window.learned[i] === 1) return 0;
    assert(window.voteBallot[i] > 0, 'a value that is not chosen must have a vote');
    return window.voteBallot[i];
  }

  #append(kind: number, ballot: number, slot: Slot, length: number, crc: number): number {
    const { configuration, commitWatermark, lastSequence } = this.#driver.replica.state;
    const header = this.#header;
    header[M_KIND] = kind;
    header[HEADER_GROUP] = this.#driver.groupId;
    header[M_EPOCH] = configuration.epoch;
    header[M_BALLOT] = ballot;
    header[M_SLOT] = slot;
    header[M_COMMIT] = commitWatermark;
    header[M_VALUE_LENGTH] = length;
    header[M_VALUE_CRC] = crc;
    header[M_SEQUENCE] = lastSequence;
    this.bytes += ENTRY_HEADER_BYTES + bytesOfValue(length);
    return this.#log.append(header);
  }
}
