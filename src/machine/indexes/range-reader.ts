/**
 * Counts and walks ranges of an index that is up to date. Both give up if an expired value could affect the result. One
 * of the next slots removes that value, and the caller must then ask again.
 */
import type { Reply } from '../../api/state-machine.ts';
import {
  AFTER_PARTS,
  ENTRY_BYTES_MAX,
  PART_TYPES,
  partEnd,
  TYPE_BOUNDS,
  TYPED_PARTS_MAX,
  typeBit,
} from '../kv/protocol/index-format.ts';
import type { KeyRange } from '../kv/protocol/message-format.ts';
import type { KeyBuffer, KvPort } from '../kv-port.ts';
import type { EntryTree } from './entry-tree.ts';
import type { Leaf } from './leaf.ts';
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

/**
 * Receives an entry and its encoded value `source.bytes[from, to)`, which begins at a word, and returns false to end the
 * walk. Both are valid only until it returns, and it must use neither the store nor an index.
 */
export type Visitor = (entry: KeyBuffer, source: Reply, from: number, to: number) => boolean;

const bound = makeRecord();
const batch = new ValueBatch();

/** It must not be kept beyond the current query. */
export class RangeReader {
  readonly #entries: EntryTree;
  readonly #store: KvPort;

  constructor(entries: EntryTree, store: KvPort) {
    this.#entries = entries;
    this.#store = store;
  }

  /**
   * Returns the argument of `checkPartTypes` for this shard. The query's parts are those with which both ends of its range
   * begin, and its bounds follow them. `total` is the number of entries in the range.
   */
  absentTypes({ from, to }: KeyRange, total = this.#rank(to) - this.#rank(from)): number {
    let absent = 0;
    for (let position = 0, at = 0; position < TYPED_PARTS_MAX && at <= ENTRY_BYTES_MAX; position++) {
      const end = sharedPartEnd(from, to, at);
      if (end < 0) {
        const hasBound = from.length > at || to.length !== at + AFTER_PARTS.length || to[at + 1] !== AFTER_PARTS[1];
        return hasBound ? absent | this.#absentAfter(from, at, position) : absent;
      }
      // An entry in the range has all of the query's parts.
      if (total <= 0) absent |= this.#absentAfter(from, at, position);
      at = end;
    }
    return absent;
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
    const store = this.#store;
    let { leaf, slot } = this.#entries.select(first + (isReverse ? total - 1 - offset : offset));
    for (let left = wanted; left > 0; left -= BATCH_ENTRIES) {
      const count = Math.min(left, BATCH_ENTRIES);
      for (let i = 0; i < count; i++, slot += isReverse ? -1 : 1) {
        while (slot < 0 || slot === leaf.count) {
          leaf = (isReverse ? leaf.previous : leaf.next) as Leaf;
          leaf.sort();
          slot = isReverse ? leaf.count - 1 : 0;
        }
        batch.set(i, leaf.words, leaf.positionOf(slot));
      }
      batch.load(store, count, logTimeMs);
      for (let i = 0; i < count; i++) {
        const size = batch.read(store, i, logTimeMs);
        if (size < 0) return EXPIRING;
        if (!visit(batch.entries[i], store.buffers.reply, batch.valueAt, batch.valueAt + size)) return total;
      }
    }
    return total;
  }

  /** Returns the `typeBit` of each type that follows the parts `bytes[0, length)` in no entry. */
  #absentAfter(bytes: Uint8Array, length: number, position: number): number {
    let absent = 0;
    draft.set(bytes);
    let first = this.#rank(TYPE_BOUNDS[0], length);
    for (let type = 0; type < PART_TYPES.length; type++) {
      const end = this.#rank(TYPE_BOUNDS[type + 1], length);
      if (end === first) absent |= typeBit(position, type);
      first = end;
    }
    return absent;
  }

  /** Ranks the first `kept` bytes of `draft`, followed by `bytes`. */
  #rank(bytes: Uint8Array, kept = 0): number {
    draft.set(bytes, kept);
    packRecord(bound, 0, kept + bytes.length);
    return this.#entries.rank(bound);
  }

  /** Checks the values of `count` entries, from the rank `first` on. */
  #mayHaveExpired(first: number, count: number, logTimeMs: number): boolean {
    const hasExpired = (this.#store.kv.dueMs?.() as number) <= logTimeMs;
    return hasExpired && this.#entries.hasDue(first, first + count, toDueTime(logTimeMs));
  }
}

/** Returns the offset after the part that both bounds have at `at`, or -1 if they differ there. */
function sharedPartEnd(from: Uint8Array, to: Uint8Array, at: number): number {
  const end = partEnd(from, at);
  for (let i = at; i < end; i++) if (from[i] !== to[i]) return -1;
  return end === partEnd(to, at) ? end : -1;
}
