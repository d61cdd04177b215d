/** The workloads' operations through Synod's public calls, with their default options. */
import type { Cluster } from '../../../src/index.ts';
import { DEPOSIT, walletFor } from '../../loads/wallet.ts';
import type { Closers, Version } from '../calls/setup.ts';
import { type Backend, modified } from './backend.ts';

type Recipes = typeof import('../../../src/client/recipes/index.ts');

/** @param open Opens a new cluster that runs `machine`, and returns a handle of it. */
export function synodBackend(
  { build, dist }: Version,
  open: (machine: string) => Promise<Cluster>,
  stack: Closers,
): Backend {
  return {
    async records() {
      const store = build.kv(await open('kv'));
      const change = (record: string | undefined): string => modified(record as string);
      return {
        read: async (key) => (await store.get(key))?.value,
        write: (key, value) => store.put(key, value),
        insert: (key, value) => store.put(key, value),
        scan: async (from, limit) => (await store.list({ from }, { limit }).toArray()).map(({ value }) => value),
        modify: (key) => store.update(key, change),
      };
    },
    async sessions() {
      const store = build.kv(await open('kv'));
      return { write: (key, value, ttlMs) => store.put(key, value, { ttlMs }) };
    },
    async wallets() {
      const wallets = (await open(walletFor(dist))) as unknown as {
        propose(key: string, command: typeof DEPOSIT, options: { id: string }): Promise<number>;
      };
      return { deposit: (wallet, id) => wallets.propose(wallet, DEPOSIT, { id }) };
    },
    async jobs(work, concurrency) {
      const { queue }: Recipes = await import(new URL('src/client/recipes/index.js', dist).href);
      const jobs = queue<number>(await open('kv'), 'jobs');
      const stop = new AbortController();
      const worker = jobs.process(async ({ value }) => work(value), { concurrency, signal: stop.signal });
      // A failure of the worker is thrown when the step closes.
      worker.catch(() => {});
      stack.push(() => {
        stop.abort();
        return worker;
      });
      return { add: (job) => jobs.add(job) };
    },
  };
}
