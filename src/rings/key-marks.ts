/**
 * What the slots that a follower has received may change, for reads under a read grant. A mark is one past the last
 * slot that may change a key. It is never cleared, because it has no effect once that slot is applied. The table follows
 * the group's status block if `readGrants` is on, and also holds the figures of grants.
 *
 *   worker   ACCEPT ─▶ marks ─▶ vote
 *   reader   grant (rings/lane-lease) ─▶ marks ─▶ clock before the grant's end? ─▶ read
 *
 * W6  A slot is marked before this replica votes for it, and every number of the table only rises. A reader that has
 *     seen a valid grant therefore sees the marks of all slots from its floor on that were committed by then.
 * @hot
 */
import { fromWords } from '../base/bits.ts';
import { loadNumber, storeNumber } from './counters.ts';
import { LINE_WORDS, STATUS_WORDS } from './layout.ts';

/** The mark of all received slots, and that of the slots that may change every key. */
export const MARK_ANY = 0;
export const MARK_ALL = 2;
/** The highest log time and the highest calendar time in a received slot. */
export const RECEIVED_LOG_MS = 4;
export const RECEIVED_UNIX_MS = 6;
/** The last applied watermark at which no key had an expiry. */
export const TIMELESS_AT = 8;
/** The last applied watermark at which time could do nothing to a user's key but expire it, and its log time. */
export const ONLY_EXPIRY_AT = 10;
export const ONLY_EXPIRY_LOG_MS = 12;
const HOLDERS_WORD = 14;
const STALLS_WORD = 15;
const HELD_WORD = 16;
/** The readers write the words of the second cache line. */
const USED_WORD = LINE_WORDS;
const READS_WORD = LINE_WORDS + 1;
const KEYS_WORD = 2 * LINE_WORDS;
const HASH_BITS = 11;
export const KEY_MARKS_BYTES = 4 * (KEYS_WORD + (2 << HASH_BITS));

/** Returns the place of a key's mark, which it shares with the keys of the same hash. */
export function markOfKey(bytes: Uint8Array, at: number, length: number): number {
  let hash = length;
  for (let i = 0; i < length; i++) hash = Math.imul(hash ^ bytes[at + i], 0x01000193);
  return KEYS_WORD + 2 * (Math.imul(hash, 0x9e3779b1) >>> (32 - HASH_BITS));
}

export class KeyMarks {
  readonly #words: Int32Array;

  private constructor(status: ArrayBufferLike) {
    this.#words = new Int32Array(status, 4 * STATUS_WORDS);
  }

  /** Returns the table of a status block, or undefined if read grants are off. */
  static of(status: ArrayBufferLike): KeyMarks | undefined {
    return status.byteLength > 4 * STATUS_WORDS ? new KeyMarks(status) : undefined;
  }

  /** `place` is one of the exported constants, or comes from `markOfKey`. */
  load(place: number): number {
    return loadNumber(this.#words, place);
  }

  /** Only the group's worker may call this. */
  raise(place: number, value: number): void {
    if (value > loadNumber(this.#words, place)) storeNumber(this.#words, place, value);
  }

  /** Tells the worker that a read could use a grant. */
  noteUse(): void {
    if (this.#words[USED_WORD] === 0) Atomics.store(this.#words, USED_WORD, 1);
  }

  takeUse(): boolean {
    return Atomics.exchange(this.#words, USED_WORD, 0) === 1;
  }

  /** Counts reads that were answered under a grant. Any thread may call this. */
  countReads(count: number): void {
    const before = Atomics.add(this.#words, READS_WORD, count);
    if (before < 0 && before + count >= 0) Atomics.add(this.#words, READS_WORD + 1, 1);
  }

  setFigures(isHeld: boolean, holders: number, newStalls: number): void {
    Atomics.store(this.#words, HELD_WORD, isHeld ? 1 : 0);
    Atomics.store(this.#words, HOLDERS_WORD, holders);
    Atomics.add(this.#words, STALLS_WORD, newStalls);
  }

  get figures(): { isHeld: boolean; localReads: number; holders: number; stalls: number } {
    const words = this.#words;
    return {
      isHeld: Atomics.load(words, HELD_WORD) === 1,
      localReads: fromWords(Atomics.load(words, READS_WORD), Atomics.load(words, READS_WORD + 1)),
      holders: Atomics.load(words, HOLDERS_WORD),
      stalls: Atomics.load(words, STALLS_WORD),
    };
  }
}
