/**
 * The children of a node in an index's tree, in order. The words in which their lower bounds differ are adjacent, so
 * that a search reads few cache lines and seldom visits a child.
 *
 *   words   the leading words that all bounds share │ for each child, the next `width` words of its bound
 * @hot
 */
import { compareRecords, firstDifference, HEAD_WORDS, paddedWord, recordWords } from './record.ts';

const WIDTH_MAX = 8;

export class Children<Child extends { readonly low: Int32Array }> {
  readonly all: Child[] = [];
  #words = new Int32Array(0);
  /** The shared words end here, both in a record and in `#words`. */
  #shared = HEAD_WORDS;
  #width = 0;

  /** Returns the last child whose `low` does not follow `record`, or else the first. */
  find(record: Int32Array): Child {
    const words = this.#words;
    const shared = this.#shared;
    const width = this.#width;
    let low = 0;
    let high = this.all.length - 1;
    for (let i = HEAD_WORDS; i < shared; i++) {
      const word = paddedWord(record, i);
      if (word !== words[i]) return this.all[word >>> 0 < words[i] >>> 0 ? low : high];
    }
    const end = Math.min(shared + width, recordWords(record, 0));
    while (low < high) {
      const middle = (low + high + 1) >> 1;
      const at = middle * width;
      let i = shared;
      while (i < end && words[at + i] === record[i]) i++;
      const follows =
        i < end ? words[at + i] >>> 0 > record[i] >>> 0 : compareRecords(this.all[middle].low, 0, record, 0) > 0;
      if (follows) high = middle - 1;
      else low = middle;
    }
    return this.all[low];
  }

  insert(position: number, child: Child): void {
    const end = this.#offsetOf(this.all.length);
    this.all.splice(position, 0, child);
    if (end + this.#width <= this.#words.length && this.#fitsLayout(position) && this.#fitsLayout(position + 1)) {
      this.#words.copyWithin(this.#offsetOf(position + 1), this.#offsetOf(position), end);
      this.#write(position);
    } else this.#layOut();
  }

  /** Returns the position that the child had. */
  remove(child: Child): number {
    const position = this.all.indexOf(child);
    this.#words.copyWithin(this.#offsetOf(position), this.#offsetOf(position + 1), this.#offsetOf(this.all.length));
    this.all.splice(position, 1);
    return position;
  }

  /** Removes and returns the children from `position` on. */
  removeFrom(position: number): Child[] {
    const removed = this.all.splice(position);
    this.#layOut();
    return removed;
  }

  #offsetOf(position: number): number {
    return this.#shared + position * this.#width;
  }

  /** Is false if the child at `position` and the one before it need another `#shared` or `#width`. */
  #fitsLayout(position: number): boolean {
    const { all } = this;
    if (position === 0 || position === all.length) return all.length > 1;
    const at = firstDifference(all[position - 1].low, all[position].low) - this.#shared;
    return at >= 0 && (at < this.#width || this.#width === WIDTH_MAX);
  }

  #layOut(): void {
    const { all } = this;
    const first = all[0].low;
    const shared = firstDifference(first, all[all.length - 1].low);
    let last = shared;
    for (let i = 1; i < all.length; i++) last = Math.max(last, firstDifference(all[i - 1].low, all[i].low));
    this.#shared = shared;
    this.#width = Math.min(last - shared + 1, WIDTH_MAX);
    this.#words = new Int32Array(this.#offsetOf(2 * all.length));
    for (let i = HEAD_WORDS; i < shared; i++) this.#words[i] = paddedWord(first, i);
    for (let i = 0; i < all.length; i++) this.#write(i);
  }

  #write(position: number): void {
    const at = this.#offsetOf(position);
    for (let i = 0; i < this.#width; i++) this.#words[at + i] = paddedWord(this.all[position].low, this.#shared + i);
  }
}
