/** The data that the reshard suite moves. */
import { type Cluster, kv, type Node } from '../../../src/index.ts';

export const OLD_SHARDS = 4;
export const NEW_SHARDS = 7;
const BATCH = 4096;
const VALUE = 'v'.repeat(64);

/** `storeOf` must come from the build that opened `handle`. */
export async function fill(handle: Cluster | Node, keys: number, storeOf = kv): Promise<void> {
  const store = storeOf(handle);
  const keyOf = (n: number): string => `key-${String(n).padStart(12, '0')}`;
  for (let first = 0; first < keys; first += BATCH) {
    const length = Math.min(BATCH, keys - first);
    await Promise.all(Array.from({ length }, (_, i) => store.put(keyOf(first + i), VALUE)));
  }
}
