/**
 * Damages durable data in one simulated WAL: it corrupts a record or a segment header, misdirects a write, or loses the
 * directory. It tracks the submissions whose loss recovery must detect, and fails if a damaged log is opened as intact.
 *
 * Each submission carries a "durable floor", the position below which the log was durable when it was written.
 *
 *   submissions in log order   s1 s2 s3 │ s4 s5 │ s6
 *                              live     │ void  │ above every durable floor: corruption looks like a torn write (S11)
 */

import { LOG_BLOCK_BYTES, LOG_SEGMENT_BYTES } from '../../src/base/limits.ts';
import type { Prng } from '../../src/base/prng.ts';
import type { LogPosition } from '../../src/base/types.ts';
import { bytesOfValue } from '../../src/paxos/message.ts';
import {
  ENTRY_HEADER_BYTES,
  ENTRY_KIND_WORD,
  ENTRY_VALUE_LENGTH_WORD,
  KIND_FLOOR,
  SEGMENT_CUT_WORD,
  SEGMENT_HEADER_BYTES,
  SEGMENT_LOST_STATE_WORD,
  SUBMISSION_FLOOR_WORD,
  SUBMISSION_HEADER_BYTES,
  SUBMISSION_SIZE_WORD,
  SUBMISSION_START_WORD,
} from '../../src/storage/wal/format.ts';
import { kindHasValue, readPair } from '../../src/storage/wal/headers.ts';
import type { FaultCounts } from './fault-counts.ts';

interface Submission {
  position: LogPosition;
  bytes: number;
  /** Bytes of the first record's value. */
  valueBytes: number;
  /** True if the submission only records which earlier data is durable, so that losing it loses no data. */
  isFloor: boolean;
  /** The base position of the oldest segment that the log still needs, or 0 if the submission records none. */
  start: LogPosition;
  floor: LogPosition;
}

/** Flips the bits of `mask` in the byte at a position of the disk. */
export type Corrupt = (position: LogPosition, mask: number) => void;

export class DiskDamage {
  readonly #counts: FaultCounts;
  #submissions: Submission[] = [];
  /** The writes that a crash has interrupted. Recovery keeps one that reached the disk whole, and with it its start. */
  #interrupted: Submission[] = [];
  /** Later records state that all live data below this position is durable. */
  #floor = 0;
  /** If true, the next write is misdirected onto an earlier durable submission, as soon as a suitable one exists. */
  isMisdirecting = false;
  /** The base position of the segment in which recovery must find damage, or -1 if there is none. */
  #damagedBase = -1;

  constructor(counts: FaultCounts) {
    this.#counts = counts;
  }

  /** True if the log is damaged, or a misdirected write is about to damage it. */
  get isComing(): boolean {
    return this.isMisdirecting || this.isPending;
  }

  get isPending(): boolean {
    return this.#damagedBase >= 0;
  }

  /** Records a submission that has reached the disk. */
  onWritten(position: LogPosition, bytes: Uint8Array): void {
    const submission = readSubmission(position, bytes);
    this.#submissions.push(submission);
    this.#floor = Math.max(this.#floor, submission.floor);
  }

  /** Records a submission of which a crash has left some or all blocks on the disk. */
  onInterrupted(position: LogPosition, bytes: Uint8Array): void {
    this.#interrupted.push(readSubmission(position, bytes));
  }

  /**
   * Called when the first segment after a restart is durable. Its header records where recovery cut the log, and all
   * data before that cut must stay intact. Throws if the log was damaged and the header does not record the loss.
   * Damage before the start that the last kept submission records is no loss: the log had given that segment up, and a
   * crash only interrupted its removal (T18).
   */
  onOpened(base: LogPosition, header: Uint8Array): void {
    const words = new Int32Array(header.buffer, header.byteOffset, header.length >> 2);
    const cut = readPair(words, SEGMENT_CUT_WORD);
    const isKept = ({ position }: Submission): boolean => position < cut;
    this.#submissions = this.#submissions.filter(isKept);
    this.#interrupted = this.#interrupted.filter(isKept);
    const last = [...this.#submissions, ...this.#interrupted].sort((a, b) => a.position - b.position).at(-1);
    if (this.#damagedBase >= (last?.start ?? 0) && words[SEGMENT_LOST_STATE_WORD] !== 1)
      throw new Error('a damaged log was taken for a whole one');
    this.#floor = base;
    this.#damagedBase = -1;
  }

  onRetired(base: LogPosition): void {
    this.#submissions = this.#submissions.filter(({ position }) => baseOf(position) !== base);
    if (this.#damagedBase === base) this.#damagedBase = -1;
  }

  /**
   * Corrupts a random live record, or the header of its segment. Only records that a later record declares durable are
   * eligible, which in an idle log is all of them. Returns false if there is none.
   */
  rot(prng: Prng, isIdle: boolean, corrupt: Corrupt): boolean {
    const victim = this.#victim(prng, isIdle);
    if (victim === undefined) return false;
    this.#damagedBase = baseOf(victim.position);
    if (prng.chance(0.15)) {
      this.#counts.headerRot += 1;
      corrupt(this.#damagedBase + prng.range(0, SEGMENT_HEADER_BYTES), 1 << prng.range(0, 8));
      return true;
    }
    this.#counts.bitRot += 1;
    const checked = SUBMISSION_HEADER_BYTES + ENTRY_HEADER_BYTES + victim.valueBytes;
    const places = prng.chance(0.3) ? SUBMISSION_HEADER_BYTES : checked;
    corrupt(victim.position + prng.range(0, places), 1 << prng.range(0, 8));
    return true;
  }

  /**
   * Returns the wrong position at which the first block of the write at `position` lands, or -1 if the write is not
   * misdirected. It is always in the same segment, so that the gap and the overwritten block are truncated together.
   */
  misdirect(prng: Prng, position: LogPosition): LogPosition {
    if (!this.isMisdirecting) return -1;
    const victim = this.#victim(prng, false, baseOf(position));
    if (victim === undefined) return -1;
    this.isMisdirecting = false;
    this.#counts.misdirectedWrite += 1;
    this.#damagedBase = baseOf(victim.position);
    return victim.position - (victim.position % LOG_BLOCK_BYTES);
  }

  /** Forgets all submissions, because the directory was lost. */
  wipe(): void {
    this.#submissions = [];
    this.#interrupted = [];
    this.#floor = 0;
    this.#damagedBase = -1;
    this.isMisdirecting = false;
  }

  /**
   * Picks a submission whose loss recovery must detect: the newest one half of the time, and otherwise a random one.
   */
  #victim(prng: Prng, isIdle: boolean, base = -1): Submission | undefined {
    const covered = this.#submissions.filter(
      ({ position, bytes, isFloor }) =>
        (position + bytes <= this.#floor || (isIdle && !isFloor)) && (base < 0 || baseOf(position) === base),
    );
    if (covered.length === 0) return undefined;
    if (prng.chance(0.5)) return covered.at(-1);
    return prng.pick(covered);
  }
}

function readSubmission(position: LogPosition, bytes: Uint8Array): Submission {
  const words = new Int32Array(bytes.buffer, bytes.byteOffset, bytes.length >> 2);
  const first = SUBMISSION_HEADER_BYTES >> 2;
  const kind = words[first + ENTRY_KIND_WORD] & 255;
  return {
    position,
    bytes: words[SUBMISSION_SIZE_WORD],
    valueBytes: kindHasValue(kind) ? bytesOfValue(words[first + ENTRY_VALUE_LENGTH_WORD]) : 0,
    isFloor: kind === KIND_FLOOR,
    start: Math.max(0, words[SUBMISSION_START_WORD] - 1) * LOG_SEGMENT_BYTES,
    floor: readPair(words, SUBMISSION_FLOOR_WORD),
  };
}

function baseOf(position: LogPosition): LogPosition {
  return position - (position % LOG_SEGMENT_BYTES);
}
