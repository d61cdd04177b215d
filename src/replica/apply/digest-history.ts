/**
 * The digests of a group's replies at its last watermarks, for comparison with those of other replicas.
 * The book grows with the slots applied, because a worker may host thousands of groups that apply next to none.
 * @hot
 */
import { doubled } from '../../base/bits.ts';
import type { Slot } from '../../base/types.ts';

const WATERMARKS_FIRST = 16;
const WATERMARKS_MAX = 4096;

export class DigestHistory {
  /** A ring; its index 0 was first that of the watermark `#first`. */
  #digests = new Int32Array(WATERMARKS_FIRST);
  /** Watermarks were noted without a gap from the first one to below the end. Nothing was applied at 0, whose digest is 0. */
  #first: Slot = 0;
  #end: Slot = 1;

  note(watermark: Slot, digest: number): void {
    if (watermark !== this.#end) this.#first = watermark;
    const count = watermark - this.#first;
    if (count === this.#digests.length && count < WATERMARKS_MAX) this.#digests = doubled(this.#digests);
    this.#digests[count % this.#digests.length] = digest;
    this.#end = watermark + 1;
  }

  clear(): void {
    this.#first = this.#end;
  }

  has(watermark: Slot): boolean {
    return watermark >= this.#first && watermark < this.#end && this.#end - watermark <= this.#digests.length;
  }

  /** Only of a watermark that the book has. */
  get(watermark: Slot): number {
    return this.#digests[(watermark - this.#first) % this.#digests.length];
  }
}
