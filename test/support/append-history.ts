/**
 * Checks that concurrent read-modify-write calls on one key are linearizable. Each call appends a unique item to the
 * value, so every result shows the order of all calls before it, and the check needs no search.
 */
import type { Store } from '../../src/store/types.ts';

/** What a call has stored. A transaction does not report its revision. */
export interface Result {
  value: string;
  revision?: number;
}

interface Append {
  invokedAt: number;
  respondedAt: number;
  result?: Result;
  isRefused?: boolean;
}

export function appendByUpdate(store: Store, key: string, item: string, options?: object): Promise<Result> {
  return store.update(key, (old = '') => `${old}${item},`, options);
}

export function appendByTransaction(store: Store, key: string, item: string, options?: object): Promise<Result> {
  return store.transaction(async (tx) => {
    const value = `${(await tx.get(key))?.value ?? ''}${item},`;
    tx.put(key, value);
    return { value };
  }, options);
}

export class AppendHistory {
  readonly #appends = new Map<string, Append>();
  #clock = 0;

  get size(): number {
    return this.#appends.size;
  }

  /** A call that is neither acknowledged nor refused may take effect at any later time, or never. */
  begin(item: string): void {
    this.#appends.set(item, { invokedAt: ++this.#clock, respondedAt: Number.POSITIVE_INFINITY });
  }

  acknowledge(item: string, result: Result): void {
    Object.assign(this.#appends.get(item) as Append, { result, respondedAt: ++this.#clock });
  }

  /** Records an error which promises that nothing was written. */
  refuse(item: string): void {
    (this.#appends.get(item) as Append).isRefused = true;
  }

  /** Describes the first violation. `stored` was read after all responses, and defaults to the longest result. */
  violation(stored = this.#longest()): string | undefined {
    for (const [item, { result }] of this.#appends)
      if (result !== undefined && !(stored.startsWith(result.value) && `,${result.value}`.endsWith(`,${item},`)))
        return `${item} was acknowledged with ${result.value} but the key has ${stored}`;
    const seen = new Set<string>();
    let [invokedAt, revision] = [0, 0];
    for (const item of stored.split(',').slice(0, -1)) {
      const append = this.#appends.get(item);
      if (append === undefined || append.isRefused) return `${item} was applied although it was refused or never sent`;
      if (seen.has(item)) return `${item} was applied twice`;
      if (append.respondedAt < invokedAt) return `${item} follows a call that began after its response`;
      if ((append.result?.revision ?? Number.POSITIVE_INFINITY) <= revision)
        return `the revision of ${item} is too low`;
      seen.add(item);
      invokedAt = Math.max(invokedAt, append.invokedAt);
      revision = append.result?.revision ?? revision;
    }
    return undefined;
  }

  #longest(): string {
    const values = [...this.#appends.values()].map(({ result }) => result?.value ?? '');
    return values.reduce((longest, value) => (value.length > longest.length ? value : longest), '');
  }
}
