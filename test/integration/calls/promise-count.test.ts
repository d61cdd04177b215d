/** Each call of the store creates one promise, whatever its options. */
import { setImmediate } from 'node:timers/promises';
import { promiseHooks } from 'node:v8';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openCluster } from '../../../src/index.ts';

const CALLS = 200;
const test = suite('integration/calls/promise-count');

test('each single-key call creates one promise', async () => {
  await using cluster = await openCluster({ durability: 'memory', replicas: 1, shards: 1 });
  const store = kv(cluster);
  await using lease = await store.lease({ ttlMs: 600_000 });
  const { signal } = new AbortController();
  const calls = {
    put: (key: string) => store.put(`é${key}`, 'v'),
    ttl: (key: string) => store.put(key, 'v', { ttlMs: 600_000 }),
    condition: (key: string) => store.put(key, 'v', { if: 'absent' }),
    'timeout and signal': (key: string) => store.put(key, 'v', { timeout: 600_000, signal }),
    lease: (key: string) => store.put(key, 'v', { lease }),
    expiresAt: (key: string) => store.put(key, 'v', { expiresAt: new Date(Date.now() + 600_000) }),
    increment: (key: string) => store.increment(`n${key}`),
    get: (key: string) => store.get(key),
    delete: (key: string) => store.delete(key),
  };
  for (const [name, call] of Object.entries(calls)) {
    // The first call of a kind may open a lane or check the shard's version, which holds writes until the next iteration
    // of the event loop.
    await call('first');
    await setImmediate();
    let promises = 0;
    const stop = promiseHooks.onInit(() => promises++);
    const pending = Array.from({ length: CALLS }, (_, i) => call(`${name}/${i}`));
    stop();
    await Promise.all(pending);
    // A few more promises are shared by all calls, for example the one that wakes the worker.
    assert.is(Math.floor(promises / CALLS), 1, `${name}: ${promises} promises`);
  }
});

test.run();
