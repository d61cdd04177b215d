/** The floor of the store: a Map of encoded values behind promises. Its keys stay in the order of their first writes. */
import type { Store } from '../../../src/index.ts';
import type { Form } from './inputs.ts';

export type AnyStore = Store<Record<string, unknown>>;

/** It has only the methods and options that store-features.ts uses. */
export function mapStore({ encode, decode }: Form): AnyStore {
  const map = new Map<string, Buffer>();
  const get = (key: string) => {
    const stored = map.get(key);
    return stored && { key, value: decode(stored), revision: 1 };
  };
  const put = (key: string, value: unknown): number => map.set(key, encode(value)).size;
  const entries = (keysOnly: boolean, limit?: number): unknown[] => {
    const found: unknown[] = [];
    for (const key of map.keys()) if (found.push(keysOnly ? { key } : get(key)) === limit) break;
    return found;
  };
  const store = {
    get: async (key: string) => get(key),
    put: async (key: string, value: unknown) => put(key, value),
    delete: async (key: string) => map.delete(key),
    touch: async (key: string) => map.has(key),
    increment: async (key: string) => put(key, '1'),
    getMany: async (keys: string[]) => keys.map(get),
    putMany: async (pairs: [string, unknown][]) => pairs.map(([key, value]) => put(key, value)),
    async update(key: string, change: (value: unknown) => unknown) {
      const value = change(get(key)?.value);
      return { value, revision: put(key, value) };
    },
    transaction: async (work: (calls: object) => unknown): Promise<unknown> => work({ get: store.get, put }),
    list: (_: string, { keysOnly = false, limit }: { keysOnly?: boolean; limit?: number } = {}) => ({
      toArray: async () => entries(keysOnly, limit),
      async *[Symbol.asyncIterator]() {
        for (const key of map.keys()) yield get(key);
      },
    }),
    count: async () => entries(true).length,
    clear: async () => [...map.keys()].filter((key) => map.delete(key)).length,
    lease: async () => ({ release: async () => {} }),
  };
  return store as unknown as AnyStore;
}
