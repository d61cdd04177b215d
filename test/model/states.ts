/** Stores all states that a search has found in one array, with a hash table of their indexes. */

export type State = Int32Array;

export class States {
  readonly width: number;
  data: Int32Array;
  parents = new Int32Array(1 << 16);
  #table = new Int32Array(1 << 18).fill(-1);
  count = 0;

  constructor(width: number) {
    this.width = width;
    this.data = new Int32Array(width << 16);
  }

  at(n: number): State {
    return this.data.subarray(n * this.width, (n + 1) * this.width);
  }

  #hash(s: State, at: number): number {
    let h = 0x9e3779b9;
    for (let i = 0; i < this.width; i++) {
      h = Math.imul(h ^ s[at + i], 0x85ebca6b);
      h ^= h >>> 15;
    }
    return h >>> 0;
  }

  /** Adds a state. Returns false if it was already stored. */
  add(s: State, parent: number): boolean {
    const { width } = this;
    let place = this.#hash(s, 0) & (this.#table.length - 1);
    for (; this.#table[place] >= 0; place = (place + 1) & (this.#table.length - 1)) {
      const at = this.#table[place] * width;
      let i = 0;
      while (i < width && this.data[at + i] === s[i]) i++;
      if (i === width) return false;
    }
    if ((this.count + 1) * width > this.data.length) this.#grow();
    for (let i = 0; i < width; i++) this.data[this.count * width + i] = s[i];
    this.parents[this.count] = parent;
    this.#table[place] = this.count++;
    if (this.count * 2 > this.#table.length) this.#rehash();
    return true;
  }

  #grow(): void {
    const [data, parents] = [this.data, this.parents];
    this.data = new Int32Array(2 * data.length);
    this.data.set(data);
    this.parents = new Int32Array(2 * parents.length);
    this.parents.set(parents);
  }

  #rehash(): void {
    this.#table = new Int32Array(2 * this.#table.length).fill(-1);
    for (let n = 0; n < this.count; n++) {
      let place = this.#hash(this.data, n * this.width) & (this.#table.length - 1);
      while (this.#table[place] >= 0) place = (place + 1) & (this.#table.length - 1);
      this.#table[place] = n;
    }
  }
}
