/** The entries of an index that do not fit a page of its tree, in one sorted array. Few indexes have any. */
import { binaryText } from '../../base/binary-text.ts';

export interface LongEntry {
  readonly bytes: Uint8Array;
  readonly keyAt: number;
  /** A due time, as in record.ts. */
  readonly due: number;
}

/** Returns the first position below `length` that `precedes` is false for, or `length`. */
export function bisect(length: number, precedes: (position: number) => boolean): number {
  let low = 0;
  for (let high = length; low < high;) {
    const middle = (low + high) >> 1;
    if (precedes(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}

export class LongEntries {
  readonly all: LongEntry[] = [];
  readonly #byKey = new Map<string, LongEntry>();

  /** Returns the number of entries that precede `bytes`. */
  rank(bytes: Uint8Array): number {
    return bisect(this.all.length, (position) => Buffer.compare(this.all[position].bytes, bytes) < 0);
  }

  /** Gives the stored key this entry, or none. Returns the one that it had. */
  replace(storedKey: Uint8Array, entry: LongEntry | undefined): LongEntry | undefined {
    const key = binaryText(storedKey);
    const old = this.#byKey.get(key);
    if (old !== undefined) this.all.splice(this.rank(old.bytes), 1);
    if (entry === undefined) this.#byKey.delete(key);
    else {
      this.all.splice(this.rank(entry.bytes), 0, entry);
      this.#byKey.set(key, entry);
    }
    return old;
  }
}
