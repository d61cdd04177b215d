/**
 * Maps the hash of a stored key to the leaf that holds its entry, so that a change needs neither the old value nor a
 * second copy of the key. It probes linearly. Keys may share a hash, so the caller compares them.
 * @hot
 */

const WORDS_MIN = 16;
/** Placing this many hashes takes about 0.2 ms. */
const DEFERRED_MAX = 4096;
const NO_WORDS = new Int32Array(0);

export class LeafTable {
  /** Each cell has two words: a hash, and the id of a leaf or 0. */
  #words = new Int32Array(WORDS_MIN);
  #count = 0;
  /** The cells that `defer` has not placed yet. `#count` includes them. */
  #deferred = NO_WORDS;
  #deferredEnd = 0;

  /** Returns the first cell with this hash, or the next one after the cell `after`. Returns -1 if there is none. */
  find(hash: number, after = (hash << 1) - 2): number {
    if (this.#deferredEnd > 0) this.#placeDeferred();
    const words = this.#words;
    const mask = words.length - 1;
    for (let cell = (after + 2) & mask; words[cell + 1] !== 0; cell = (cell + 2) & mask)
      if (words[cell] === hash) return cell;
    return -1;
  }

  leafAt(cell: number): number {
    return this.#words[cell + 1];
  }

  add(hash: number, leaf: number): void {
    this.#grow(0);
    this.#place(hash, leaf);
  }

  /**
   * Like `add`, if about `coming` further hashes follow. They are placed many at a time, so that their cache misses
   * overlap. `endDeferring` must follow the last.
   */
  defer(hash: number, leaf: number, coming: number): void {
    this.#grow(coming);
    if (this.#deferred === NO_WORDS) this.#deferred = new Int32Array(2 * Math.min(coming + 1, DEFERRED_MAX));
    this.#deferred[this.#deferredEnd++] = hash;
    this.#deferred[this.#deferredEnd++] = leaf;
    if (this.#deferredEnd === this.#deferred.length) this.#placeDeferred();
  }

  endDeferring(): void {
    this.#placeDeferred();
    this.#deferred = NO_WORDS;
  }

  #placeDeferred(): void {
    const deferred = this.#deferred;
    for (let at = 0; at < this.#deferredEnd; at += 2) this.#place(deferred[at], deferred[at + 1]);
    this.#deferredEnd = 0;
  }

  /** Counts one more hash. If the table must grow for it, it also makes room for `coming` further ones. */
  #grow(coming: number): void {
    this.#count += 1;
    if (3 * this.#count > this.#words.length) this.#resize(2 ** (32 - Math.clz32(3 * (this.#count + coming) - 1)));
  }

  move(hash: number, from: number, to: number): void {
    let cell = this.find(hash);
    while (this.leafAt(cell) !== from) cell = this.find(hash, cell);
    this.#words[cell + 1] = to;
  }

  /** Later cells move into the gap, because a search ends at the first empty cell. */
  remove(cell: number): void {
    const words = this.#words;
    const mask = words.length - 1;
    let gap = cell;
    for (let at = (gap + 2) & mask; words[at + 1] !== 0; at = (at + 2) & mask) {
      if (((at - (words[at] << 1)) & mask) < ((at - gap) & mask)) continue;
      words[gap] = words[at];
      words[gap + 1] = words[at + 1];
      gap = at;
    }
    words[gap + 1] = 0;
    this.#count -= 1;
    // A load has made room for hashes that are still to come.
    if (this.#deferred !== NO_WORDS) return;
    if (12 * this.#count < words.length && words.length > WORDS_MIN) this.#resize(words.length / 2);
  }

  #place(hash: number, leaf: number): void {
    const words = this.#words;
    const mask = words.length - 1;
    let cell = (hash << 1) & mask;
    while (words[cell + 1] !== 0) cell = (cell + 2) & mask;
    words[cell] = hash;
    words[cell + 1] = leaf;
  }

  #resize(length: number): void {
    const old = this.#words;
    this.#words = new Int32Array(length);
    for (let cell = 0; cell < old.length; cell += 2) if (old[cell + 1] !== 0) this.#place(old[cell], old[cell + 1]);
  }
}
