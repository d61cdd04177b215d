/**
 * The children of a node in an index's tree, in order. The first words of their lower bounds are adjacent, so that
 * a search seldom visits a child.
 * @hot
 */
import { compareRecords, entryWords, HEAD_WORDS } from './record.ts';

const PREFIX_WORDS = 8;

export class Children<Child extends { readonly low: Int32Array }> {
  readonly all: Child[] = [];
  #prefixes = new Int32Array(PREFIX_WORDS);

  /** Returns the last child whose `low` does not follow `record`. */
  find(record: Int32Array): Child {
    const prefixes = this.#prefixes;
    const count = Math.min(PREFIX_WORDS, entryWords(record, 0));
    let low = 0;
    for (let high = this.all.length - 1; low < high;) {
      const middle = (low + high + 1) >> 1;
      const at = middle * PREFIX_WORDS;
      let i = 0;
      while (i < count && prefixes[at + i] === record[HEAD_WORDS + i]) i++;
      const follows =
        i < count
          ? prefixes[at + i] >>> 0 > record[HEAD_WORDS + i] >>> 0
          : compareRecords(this.all[middle].low, 0, record, 0) > 0;
      if (follows) high = middle - 1;
      else low = middle;
    }
    return this.all[low];
  }

  insert(position: number, child: Child): void {
    const at = position * PREFIX_WORDS;
    const end = this.all.length * PREFIX_WORDS;
    if (end === this.#prefixes.length) {
      const grown = new Int32Array(2 * end);
      grown.set(this.#prefixes);
      this.#prefixes = grown;
    }
    const { low } = child;
    this.#prefixes.copyWithin(at + PREFIX_WORDS, at, end);
    for (let i = 0; i < PREFIX_WORDS; i++) this.#prefixes[at + i] = i < entryWords(low, 0) ? low[HEAD_WORDS + i] : 0;
    this.all.splice(position, 0, child);
  }

  /** Returns the position that the child had. */
  remove(child: Child): number {
    const position = this.all.indexOf(child);
    this.#prefixes.copyWithin(position * PREFIX_WORDS, (position + 1) * PREFIX_WORDS, this.all.length * PREFIX_WORDS);
    this.all.splice(position, 1);
    return position;
  }
}
