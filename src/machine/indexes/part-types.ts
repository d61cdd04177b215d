/**
 * Counts the types that the entries of an index have at each position, so that a query of another type can be refused.
 * @hot
 */
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { PART_TYPES, TYPED_PARTS_MAX, typesOfEntry } from '../kv/protocol/index-format.ts';
import { keyOffset, unpackEntry } from './record.ts';

const parts = new Uint8Array(KEY_BYTES_MAX);
const partsView = new DataView(parts.buffer);

export class PartTypes {
  /** The number of entries for each `typeBit`. */
  readonly #counts = new Int32Array(PART_TYPES.length * TYPED_PARTS_MAX);
  /** Has each `typeBit` that no entry has. */
  absent = -1;

  /** Adds or removes the record at `words[at]`. */
  count(words: Int32Array, at: number, change: 1 | -1): void {
    unpackEntry(words, at, partsView, keyOffset(words, at));
    for (let bits = typesOfEntry(parts); bits !== 0; bits &= bits - 1) {
      const bit = bits & -bits;
      const count = (this.#counts[31 - Math.clz32(bit)] += change);
      this.absent = count === 0 ? this.absent | bit : this.absent & ~bit;
    }
  }
}
