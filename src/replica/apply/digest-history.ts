/**
 * Remembers the digest of a group's state machine replies after each recently applied slot, for comparison with other
 * replicas. The history grows on demand, because a worker may host thousands of groups that apply almost nothing.
 * @hot
 */
import { doubled } from '../../base/bits.ts';
import type { Slot } from '../../base/types.ts';

const WATERMARKS_FIRST = 16;
const WATERMARKS_MAX = 4096;

export class DigestHistory {
  /** A ring buffer of reply digests. The digest for watermark `w` is at index `(w - #first) % length`. */
  #digests = new Int32Array(WATERMARKS_FIRST);
  /**
   * A digest was recorded for every applied watermark in [#first, #end). Initially the range holds only watermark 0,
   * whose digest is 0.
   */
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

  /** Returns the reply digest at `watermark`. The result is valid only if `has(watermark)` is true. */
  get(watermark: Slot): number {
    return this.#digests[(watermark - this.#first) % this.#digests.length];
  }
}
