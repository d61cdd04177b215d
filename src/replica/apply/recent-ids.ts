/**
 * A bounded set of recent 64-bit ids, in which a new id replaces the oldest. The session table uses it to remember the
 * requests that it rejected. Memory is allocated only when the first id is added, because most tables never reject
 * anything.
 * @hot
 */

const NOTHING = new Int32Array(0);

export class RecentIds {
  readonly #capacity: number;
  /** The low and high 32 bits of each id, in pairs. Two zeros mark an empty entry. */
  #words = NOTHING;
  #next = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  add(low: number, high: number): void {
    if (this.#words === NOTHING) this.#words = new Int32Array(2 * this.#capacity);
    this.#words[this.#next] = low;
    this.#words[this.#next + 1] = high;
    this.#next = (this.#next + 2) % this.#words.length;
  }

  has(low: number, high: number): boolean {
    return this.#find(low, high) >= 0;
  }

  delete(low: number, high: number): void {
    const at = this.#find(low, high);
    if (at >= 0) this.#words.fill(0, at, at + 2);
  }

  #find(low: number, high: number): number {
    const words = this.#words;
    for (let at = 0; at < words.length; at += 2) if (words[at] === low && words[at + 1] === high) return at;
    return -1;
  }
}
