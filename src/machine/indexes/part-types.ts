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
  /** The types of the first entry, which most indexes have throughout, and the number of entries that have just those. */
  #usualTypes = 0;
  #usual = 0;
  /** The number of the other entries, in all and for each `typeBit`. */
  #others = 0;
  readonly #counts = new Int32Array(PART_TYPES.length * TYPED_PARTS_MAX);

  /** Has each `typeBit` that no entry has. */
  get absent(): number {
    let present = this.#usual > 0 ? this.#usualTypes : 0;
    for (let i = 0; i < this.#counts.length; i++) if (this.#counts[i] > 0) present |= 1 << i;
    return ~present;
  }

  /** Adds or removes the record at `words[at]`. */
  count(words: Int32Array, at: number, change: 1 | -1): void {
    const types = change < 0 && this.#others === 0 ? this.#usualTypes : typesOf(words, at);
    if (this.#usual + this.#others === 0) this.#usualTypes = types;
    if (types === this.#usualTypes) this.#usual += change;
    else {
      this.#others += change;
      for (let bits = types; bits !== 0; bits &= bits - 1) this.#counts[31 - Math.clz32(bits & -bits)] += change;
    }
  }
}

function typesOf(words: Int32Array, at: number): number {
  unpackEntry(words, at, partsView, keyOffset(words, at));
  return typesOfEntry(parts);
}
