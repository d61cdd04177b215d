/**
 * Counts and walks ranges of an index that is up to date. Both give up if an expired value could affect the result. One
 * of the next slots removes that value, and the caller must then ask again.
 *
 * A rank here counts the entries of the tree and the long ones together.
 */
import type { Reply } from '../../api/state-machine.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import {
  AFTER_PARTS,
  ENTRY_BYTES_MAX,
  NULL,
  PART_TYPES,
  partEnd,
  TYPE_BOUNDS,
  TYPED_PARTS_MAX,
  typeBit,
} from '../../wire/kv/index-format.ts';
import type { KeyRange } from '../../wire/kv/message-format.ts';
import { KV_REPLY_BYTES } from '../../wire/kv/single-key.ts';
import { KeyBuffer, type KvPort } from '../kv-port.ts';
import type { IndexEntries } from './index-entries.ts';
import { bisect, type LongEntry } from './long-entries.ts';
import { draft, makeRecord, packRecord, toDueTime } from './record.ts';
import { BATCH_ENTRIES, ValueBatch } from './value-batch.ts';

/** The result of a count or a walk that must wait for the removal of expired values. */
export const EXPIRING = -1;

export interface Page extends KeyRange {
  readonly offset: number;
  /** It may be infinite. */
  readonly limit: number;
  readonly isReverse: boolean;
}

/** An entry, padded with zeros to whole words. */
export type EntryBuffer = Pick<KeyBuffer, 'bytes' | 'words' | 'length'>;

/**
 * Receives an entry and its encoded value `source.bytes[from, to)`, which begins at a word, and returns false to end the
 * walk. Both are valid only until it returns, and it must use neither the store nor an index.
 */
export type Visitor = (entry: EntryBuffer, source: Reply, from: number, to: number) => boolean;

const bound = makeRecord();
const batch = new ValueBatch();
const longWords = new Int32Array(ENTRY_BYTES_MAX / 4 + 1);
const longEntry: EntryBuffer = { bytes: new Uint8Array(longWords.buffer), words: longWords, length: 0 };
const longKey = new KeyBuffer(new Uint8Array(0));
const NO_ENTRIES: readonly LongEntry[] = [];
/** Entries without parts precede this. */
const FIRST_PART = Uint8Array.of(NULL);
/** After the same parts, the entries that end with one null lie between these. */
const [AT_NULL, AFTER_NULL] = [Uint8Array.of(NULL, 0), Uint8Array.of(NULL, 1)];
/** How the visit of some entries has ended, unless with EXPIRING. */
const [STOPPED, VISITED] = [0, 1];

/** It must not be kept beyond the current query. */
export class RangeReader {
  readonly #entries: IndexEntries;
  readonly #long: readonly LongEntry[];
  readonly #store: KvPort;
  readonly #unsortables: IndexEntries | undefined;

  /** `unsortables` is the tree of unsortable-values.ts. */
  constructor(entries: IndexEntries, store: KvPort, unsortables?: IndexEntries) {
    this.#unsortables = unsortables;
    this.#entries = entries;
    this.#long = entries.long?.all ?? NO_ENTRIES;
    this.#store = store;
  }

  /**
   * Returns the argument of `checkPartTypes` for this shard. The query's parts are those with which both ends of its range
   * begin, and its bounds follow them. With `isOrdered`, the result covers that position even without a bound. `total` is the
   * number of entries in the range.
   */
  absentTypes({ from, to }: KeyRange, isOrdered: boolean, total = this.#rank(to) - this.#rank(from)): number {
    let absent = 0;
    for (let position = 0, at = 0; position < TYPED_PARTS_MAX && at <= ENTRY_BYTES_MAX; position++) {
      const end = sharedPartEnd(from, to, at);
      if (end < 0) {
        const hasBound = from.length > at || to.length !== at + AFTER_PARTS.length || to[at + 1] !== AFTER_PARTS[1];
        return hasBound || isOrdered ? absent | this.#absentAfter(from, at, position) : absent;
      }
      // An entry in the range has all of the query's parts.
      if (total <= 0) absent |= this.#absentAfter(from, at, position);
      at = end;
    }
    return absent;
  }

  /** Counts the entries in which the first unsortable part is the one that follows the query's parts. */
  countUnsortable({ from, to }: KeyRange): number {
    if (this.#unsortables === undefined) return 0;
    let at = 0;
    for (let end = 0; end >= 0; end = sharedPartEnd(from, to, at)) at = end;
    return new RangeReader(this.#unsortables, this.#store).#countBetween(from, at, AT_NULL, AFTER_NULL);
  }

  /** Counts the values that the index has left out for a fault. */
  countLeftOut(): number {
    return this.#unsortables === undefined ? 0 : new RangeReader(this.#unsortables, this.#store).#rank(FIRST_PART);
  }

  #countBetween(parts: Uint8Array, length: number, from: Uint8Array, to: Uint8Array): number {
    return this.#rank(parts, length, to) - this.#rank(parts, length, from);
  }

  /** Returns the number of entries in a range, or EXPIRING. */
  count({ from, to }: KeyRange, logTimeMs: number): number {
    const first = this.#rank(from);
    const total = Math.max(0, this.#rank(to) - first);
    return total > 0 && this.#mayHaveExpired(first, total, logTimeMs) ? EXPIRING : total;
  }

  /**
   * Visits the entries of a page in order. Returns the number of entries in its whole range, which may include expired
   * ones beyond the page. If it returns EXPIRING, the caller must discard what it has received.
   */
  walk({ from, to, offset, limit, isReverse }: Page, logTimeMs: number, visit: Visitor): number {
    const first = this.#rank(from);
    const total = Math.max(0, this.#rank(to) - first);
    const wanted = Math.min(limit, total - offset);
    if (wanted <= 0) return total;
    const firstSkipped = isReverse ? first + total - offset : first;
    if (offset > 0 && this.#mayHaveExpired(firstSkipped, offset, logTimeMs)) return EXPIRING;
    const step = isReverse ? -1 : 1;
    let rank = first + (isReverse ? total - 1 - offset : offset);
    // The number of long entries that precede the next entry of the tree.
    let passed = this.#longBefore(isReverse ? rank + 1 : rank);
    for (let left = wanted; left > 0;) {
      const next = isReverse ? passed - 1 : passed;
      const run =
        next < 0 || next === this.#long.length ? left : Math.min(left, step * (this.#rankOfLong(next) - rank));
      const outcome =
        run > 0
          ? this.#visitTree(rank - passed, run, isReverse, logTimeMs, visit)
          : this.#visitLong(this.#long[next], logTimeMs, visit);
      if (outcome !== VISITED) return outcome === EXPIRING ? EXPIRING : total;
      if (run === 0) passed += step;
      rank += step * (run || 1);
      left -= run || 1;
    }
    return total;
  }

  /** Visits `wanted` entries of the tree, from its own rank `first` on. */
  #visitTree(first: number, wanted: number, isReverse: boolean, logTimeMs: number, visit: Visitor): number {
    const store = this.#store;
    this.#entries.seek(first, isReverse);
    for (let left = wanted; left > 0; left -= BATCH_ENTRIES) {
      const count = Math.min(left, BATCH_ENTRIES);
      this.#entries.read(batch, count, isReverse);
      batch.load(store, count);
      for (let i = 0; i < count; i++) {
        const size = batch.read(store, i, logTimeMs);
        if (size < 0) return EXPIRING;
        if (!visit(batch.entries[i], store.buffers.reply, batch.valueAt, batch.valueAt + size)) return STOPPED;
      }
    }
    return VISITED;
  }

  #visitLong({ bytes, keyAt }: LongEntry, logTimeMs: number, visit: Visitor): number {
    longKey.set(bytes.subarray(keyAt));
    const size = this.#store.read(longKey, logTimeMs);
    if (size < 0) return EXPIRING;
    longWords[bytes.length >> 2] = 0;
    longEntry.bytes.set(bytes);
    longEntry.length = bytes.length;
    return visit(longEntry, this.#store.buffers.reply, KV_REPLY_BYTES, KV_REPLY_BYTES + size) ? VISITED : STOPPED;
  }

  #rankOfLong(position: number): number {
    const { bytes } = this.#long[position];
    draft.set(bytes);
    return position + this.#rankInTree(bytes.length);
  }

  /** Returns the number of long entries with a lower rank. */
  #longBefore(rank: number): number {
    return bisect(this.#long.length, (position) => this.#rankOfLong(position) < rank);
  }

  /** Returns the `typeBit` of each type that follows the parts `bytes[0, length)` in no entry. */
  #absentAfter(bytes: Uint8Array, length: number, position: number): number {
    let absent = 0;
    let first = this.#rank(bytes, length, TYPE_BOUNDS[0]);
    for (let type = 0; type < PART_TYPES.length; type++) {
      const end = this.#rank(bytes, length, TYPE_BOUNDS[type + 1]);
      if (end === first) absent |= typeBit(position, type);
      first = end;
    }
    return absent;
  }

  /** Ranks the first `kept` bytes, followed by `tail`. */
  #rank(bytes: Uint8Array, kept = bytes.length, tail?: Uint8Array): number {
    const length = kept + (tail?.length ?? 0);
    draft.set(bytes);
    if (tail !== undefined) draft.set(tail, kept);
    return (this.#entries.long?.rank(draft.subarray(0, length)) ?? 0) + this.#rankInTree(length);
  }

  /** Ranks `draft[0, length)`. No entry of the tree is long enough to be compared with its end. */
  #rankInTree(length: number): number {
    packRecord(bound, 0, Math.min(length, KEY_BYTES_MAX));
    return this.#entries.rank(bound);
  }

  /** Checks the values of `count` entries, from the rank `first` on. */
  #mayHaveExpired(first: number, count: number, logTimeMs: number): boolean {
    const hasExpired = (this.#store.kv.dueMs?.() as number) <= logTimeMs;
    if (!hasExpired) return false;
    const now = toDueTime(logTimeMs + this.#store.downMs);
    const [longFirst, longEnd] = [this.#longBefore(first), this.#longBefore(first + count)];
    for (let position = longFirst; position < longEnd; position++) if (this.#long[position].due <= now) return true;
    return this.#entries.hasDue(first - longFirst, first + count - longEnd, now);
  }
}

/** Returns the offset after the part that both bounds have at `at`, or -1 if they differ there. */
export function sharedPartEnd(from: Uint8Array, to: Uint8Array, at: number): number {
  const end = partEnd(from, at);
  for (let i = at; i < end; i++) if (from[i] !== to[i]) return -1;
  return end === partEnd(to, at) ? end : -1;
}
