/**
 * Describes the run of each leaf of one store. A leaf's cells are found by its address, so the leaves stay as they are in
 * a store without cold records.
 * @hot
 */
import { LEAF_CLASS } from '../kv/block-order.ts';

/** The run's place in the file. BYTES is 0 if the leaf has no run. */
export const UNIT = 0;
export const BYTES = 1;
export const CHECKSUM = 2;
/** The part of BYTES that the leaf's marks stand for. */
export const MARKED_BYTES = 3;
/** How often queries have viewed the run since it was last loaded. */
export const VIEWS = 4;
/** The hold of the last repeated call that has loaded from the leaf. */
export const HOLD = 5;
/** The lowest and the highest revision in the run. They count in doubles, and follow the cells above. */
export const OLDEST = 3;
export const NEWEST = 4;
const DOUBLES = 5;
const CHUNK_BITS = 7;
const CHUNK_LEAVES = 1 << CHUNK_BITS;

const chunkOf = (leaf: number): number => leaf >>> (LEAF_CLASS + CHUNK_BITS);
const startOf = (leaf: number): number => DOUBLES * ((leaf >>> LEAF_CLASS) & (CHUNK_LEAVES - 1));

export class RunTable {
  /** Two views of each chunk. Growth copies nothing. */
  readonly #cells: Int32Array[] = [];
  readonly #revisions: Float64Array[] = [];

  get bytes(): number {
    return 8 * DOUBLES * CHUNK_LEAVES * this.#cells.length;
  }

  /** An upper bound on the addresses of the leaves with a run. */
  get end(): number {
    return this.#cells.length * 2 ** (LEAF_CLASS + CHUNK_BITS);
  }

  get(leaf: number, cell: number): number {
    return chunkOf(leaf) < this.#cells.length ? this.#cells[chunkOf(leaf)][2 * startOf(leaf) + cell] : 0;
  }

  set(leaf: number, cell: number, value: number): void {
    while (this.#cells.length <= chunkOf(leaf)) {
      const doubles = new Float64Array(DOUBLES * CHUNK_LEAVES);
      this.#revisions.push(doubles);
      this.#cells.push(new Int32Array(doubles.buffer));
    }
    this.#cells[chunkOf(leaf)][2 * startOf(leaf) + cell] = value;
  }

  /** The leaf must have a run, here and below. */
  revision(leaf: number, cell: number): number {
    return this.#revisions[chunkOf(leaf)][startOf(leaf) + cell];
  }

  setRevision(leaf: number, cell: number, revision: number): void {
    this.#revisions[chunkOf(leaf)][startOf(leaf) + cell] = revision;
  }
}
