/** The keys that a store has changed since resharding began to build from it. */

/** What a key costs besides its bytes. */
const ENTRY_BYTES = 80;
/** A Set holds no more than 2^24 entries, and these live on the worker's heap. */
const BYTES_MAX = 2 ** 28;

export class TouchedKeys {
  readonly #keys = new Set<string>();
  #bytesLeft: number;

  constructor(bytesMax: number) {
    this.#bytesLeft = Math.min(bytesMax, BYTES_MAX);
  }

  /** Returns false once the keys need more than their memory. */
  add(words: Int32Array, at: number, length: number): boolean {
    const { size } = this.#keys;
    this.#keys.add(Buffer.from(words.buffer, words.byteOffset + 4 * at, length).toString('latin1'));
    if (this.#keys.size > size) this.#bytesLeft -= ENTRY_BYTES + length;
    return this.#bytesLeft >= 0;
  }

  /** Returns the keys in their order, with one character for each byte. */
  sorted(): string[] {
    return [...this.#keys].sort();
  }
}
