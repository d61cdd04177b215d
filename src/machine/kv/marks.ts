/**
 * How the index by key refers to records that are only on disk. The cold records of a leaf form one run in the scratch
 * file (machine/paging). The leaf keeps a mark in the place of each address, so its counts stay right, a new key needs no
 * read, and an absent key seldom does.
 *
 *   leaf   | sorted: address, mark, mark, … | addresses in order of arrival |
 *   mark   | 1 | 24 bits of the key's hash | the record's number in the run, 7 bits |
 *
 * A record is a block or a mark, never both, and marks lie only in a leaf's sorted part.
 * @hot
 */
import { RESERVED_BYTES } from '../../wire/kv/layout.ts';
import { isRecordKey, keepsLogTime } from '../../wire/kv/reserved-keys.ts';
import { RESERVED_PIECE } from '../../wire/kv/reserved-kinds.ts';
import { byteAt } from './block.ts';
import { LEAF_WORDS } from './block-order.ts';

export const NUMBER_MASK = LEAF_WORDS - 1;

/** Returns the mark of a key with this hash, without the record's number. */
export const markOf = (hash: number): number => (hash | (1 << 31)) & ~NUMBER_MASK;

/**
 * True for the keys of the engine and of recipes, such as timers, messages and jobs. Commands reach them in ways that
 * cannot be loaded in advance. Only the pieces of a partition's restore, which may exceed the memory, can leave.
 */
export function staysInMemory(words: Int32Array, at: number, length: number): boolean {
  if (!keepsLogTime(words, at, length)) return false;
  return !isRecordKey(words, at, length) || byteAt(words, at, RESERVED_BYTES - 1) !== RESERVED_PIECE;
}

/** The cold records of one store. `page[at]` is the start of the leaf at the address `leaf`. */
export interface ColdRecords {
  readonly count: number;
  /** About the memory that they would take, and the memory that describes them. */
  readonly bytes: number;
  readonly tableBytes: number;
  /** Counts the runs that have been viewed. */
  readonly views: number;
  /** True if the running call has waited too long for the disk. */
  readonly isOverdue: boolean;
  /** The result of `enter`. */
  readonly blocks: Int32Array;
  hasRun(leaf: number): boolean;
  /** Makes the record of the mark at `page[markAt]` a block, and returns its address. */
  promote(leaf: number, page: Int32Array, markAt: number): number;
  /** Makes all records of a leaf blocks. */
  load(leaf: number, page: Int32Array, at: number): void;
  /** Frees the run of a leaf without marks. */
  drop(leaf: number): void;
  /** Loads a leaf for the cursor and returns -1, or views it and returns the number of its entries in `blocks`. */
  enter(leaf: number, page: Int32Array, at: number, count: number): number;
  /**
   * Until `endViews`, the cursor may view cold records instead of loading them. A viewed block must not be changed, and is
   * valid only until the cursor leaves its leaf. Cold records may be left out unless their revision is in (after, upTo],
   * and the cursor's rank is then meaningless. A scan that will not return soon passes `isPassing`. It loads nothing,
   * and is never interrupted.
   */
  beginViews(after?: number, upTo?: number, isPassing?: boolean): void;
  endViews(): void;
  /** Frees all runs. The store must not be used again. */
  close(): void;
}
