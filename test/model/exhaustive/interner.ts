/** Assigns a small integer id to each distinct value, so that equal values share one id. */
export class Interner<T> {
  readonly #ids = new Map<string, number>();
  readonly all: T[] = [];

  /** Returns the id for `key`. If the key is new, `make` creates its value. */
  idOf(key: string, make: () => T): number {
    const known = this.#ids.get(key);
    if (known !== undefined) return known;
    const id = this.all.length;
    this.#ids.set(key, id);
    this.all.push(make());
    return id;
  }

  get(id: number): T {
    return this.all[id] as T;
  }

  get size(): number {
    return this.all.length;
  }
}
