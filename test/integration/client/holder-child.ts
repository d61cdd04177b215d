/**
 * A child process that acquires one hold of each kind through a client and prints its tokens. After it has lost them,
 * it keeps acting as the holder.
 */
import { once } from 'node:events';
import { kv, openClient } from '../../../src/client/index.ts';
import { barrier, election, lock, queue } from '../../../src/client/recipes/index.ts';
import { codeOf } from '../../support/code-of.ts';

const client = openClient({ url: process.argv[2], timeoutMs: 60_000 });
const ttlMs = Number(process.argv[3]);
const store = kv(client);
process.on('disconnect', () => process.exit());

const passed = barrier(client, 'start', { parties: 2, ttlMs });
const [lease, ...locks] = await Promise.all([
  store.lease({ ttlMs }),
  lock(client, 'lock', { ttlMs }),
  lock(client, 'shared', { ttlMs, mode: 'shared' }),
  election(client, 'election', { ttlMs }).campaign('child'),
]);
await store.put('alive', 'child', { lease });
const working = new AbortController();
await queue(client, 'jobs').process(
  async (job) => {
    working.abort();
    process.send?.([...locks, job].map(({ token }) => token));
    await Promise.all([lease, job, ...locks].map(({ signal }) => signal.aborted || once(signal, 'abort')));
  },
  { ttlMs, signal: working.signal },
);
await passed;
const codes = await Promise.all(locks.map((held) => codeOf(store.put(held.name, 'late', { held }))));
await Promise.all([lease, ...locks].map((held) => held.release()));
process.send?.(codes);
