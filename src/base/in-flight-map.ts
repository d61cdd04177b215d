/**
 * A map for short-lived entries, such as open requests. Once a `Map` has reached V8's old generation, so do the tables
 * that replace its own after deletions. The discarded tables keep their entries alive until a major collection, so every
 * request would be copied twice and promoted. This class therefore moves to a new `Map` regularly.
 */

/** The map is replaced after this many deletions, plus a multiple of its size that pays for the copy. */
const DELETIONS_MIN = 256;
const DELETIONS_PER_ENTRY = 8;

export class InFlightMap<Key, Value> {
  #map = new Map<Key, Value>();
  #deletions = 0;

  get size(): number {
    return this.#map.size;
  }

  get(key: Key): Value | undefined {
    return this.#map.get(key);
  }

  set(key: Key, value: Value): void {
    this.#map.set(key, value);
  }

  delete(key: Key): void {
    if (!this.#map.delete(key) || ++this.#deletions < DELETIONS_MIN + DELETIONS_PER_ENTRY * this.#map.size) return;
    this.#map = new Map(this.#map);
    this.#deletions = 0;
  }

  /** Returns a copy of the entries, oldest first. */
  entries(): [Key, Value][] {
    return [...this.#map];
  }

  /** Returns a copy of the values, oldest first. */
  values(): Value[] {
    return [...this.#map.values()];
  }
}
