/**
 * The entries of one index in one shard, at most one for each stored key. The arguments are records (record.ts). Entries
 * that are too long for a record lie beside the others, and ranks do not count them.
 * @hot
 */
import { SHORT_ENTRY_BYTES } from '../../wire/kv/index-format.ts';
import { LongEntries, type LongEntry } from './long-entries.ts';
import { draft, makeRecord, packRecord } from './record.ts';
import type { ValueBatch } from './value-batch.ts';

/** The memory of a long entry, apart from its bytes and a second copy of its key. */
const LONG_OVERHEAD_BYTES = 320;
const start = makeRecord();

export abstract class IndexEntries {
  count = 0;
  /** The memory in use. */
  bytes = 0;
  /** Gets the old and the new entry of each `set` and `delete`, and an entry that stays only once. */
  onEntry: ((words: Int32Array, at: number) => void) | undefined = undefined;
  long: LongEntries | undefined = undefined;

  /** Makes `record` the entry of its stored key. */
  abstract set(record: Int32Array): void;

  /** Removes the entry that has the stored key of `record`, if there is one. */
  abstract delete(record: Int32Array): void;

  /** Returns the number of entries that precede `record`. */
  abstract rank(record: Int32Array): number;

  /** True if an entry with a rank in `[first, end)` is due at the time `now`. */
  abstract hasDue(first: number, end: number, now: number): boolean;

  /** Makes `read` begin with the entry that `rank` entries precede, which must exist. */
  abstract seek(rank: number, isReverse: boolean): void;

  /** Puts the next `count` entries into `batch`. They must exist. */
  abstract read(batch: ValueBatch, count: number, isReverse: boolean): void;

  /** Frees what the garbage collector would not. The entries must not be used again. */
  close(): void {}

  /** Gives the stored key this long entry, or none. It overwrites `draft`. */
  setLong(storedKey: Uint8Array, entry: LongEntry | undefined): void {
    const long = (this.long ??= new LongEntries());
    this.#countLong(long.replace(storedKey, entry), -1);
    this.#countLong(entry, 1);
    if (long.all.length === 0) this.long = undefined;
  }

  /** `onEntry` gets only the start of the entry. */
  #countLong(entry: LongEntry | undefined, change: number): void {
    if (entry === undefined) return;
    this.count += change;
    this.bytes += change * (2 * entry.bytes.length - entry.keyAt + LONG_OVERHEAD_BYTES);
    if (this.onEntry === undefined) return;
    draft.set(entry.bytes);
    packRecord(start, 0, SHORT_ENTRY_BYTES);
    this.onEntry(start, 0);
  }
}
