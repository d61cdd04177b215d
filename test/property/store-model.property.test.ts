/** Random store calls with conditions, times to live and a lease, against a map: directly and through the HTTP client. */
import fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../src/client/http/client.ts';
import { kv } from '../../src/client/store/open.ts';
import type { Store } from '../../src/client/store/types.ts';
import { effort } from '../support/effort.ts';
import { KvCluster } from '../support/kv-cluster.ts';
import { serve } from '../support/kv-endpoint.ts';

const SEED = 28;
const HOUR_MS = 3_600_000;

const step = fc.record({
  call: fc.constantFrom('put', 'put', 'delete', 'increment', 'touch', 'update', 'clear', 'advance', 'release'),
  key: fc.constantFrom('a', 'ab', 'b', 'c'),
  number: fc.nat(3),
  condition: fc.constantFrom(undefined, 'absent' as const, 'present' as const, { value: '1' }),
  expiry: fc.constantFrom('none', 'ttl', 'lease'),
  hasId: fc.boolean(),
});
type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never;

/** A time to live is an hour and a half, and time advances by hours, so the test's own duration does not matter. */
const ttlMs = 1.5 * HOUR_MS;

async function check(cluster: KvCluster, store: Store, steps: readonly Step[]): Promise<void> {
  const model = new Map<string, { value: string; expiry: number | 'lease' }>();
  const drop = (isGone: (key: string, expiry: number | 'lease') => boolean): number =>
    [...model].filter(([key, { expiry }]) => isGone(key, expiry) && model.delete(key)).length;
  let lease = await store.lease({ ttlMs: 500 * HOUR_MS });
  let now = 0;
  for (const { call, key, number, condition, expiry, hasId } of steps) {
    const old = model.get(key);
    const holds = typeof condition === 'object' ? old?.value === '1' : condition !== (old ? 'absent' : 'present');
    const options = { if: condition as never, ...(hasId ? { id: crypto.randomUUID() } : {}) };
    const expiring = expiry === 'ttl' ? { ttlMs } : expiry === 'lease' ? { lease } : {};
    const given = expiry === 'ttl' ? now + ttlMs : expiry === 'lease' ? 'lease' : undefined;
    const sum = Number(old?.value ?? 0) + number;
    if (call === 'put') {
      assert.is((await store.put(key, `${number}`, { ...options, ...expiring })) !== undefined, holds);
      if (holds) model.set(key, { value: `${number}`, expiry: given ?? Infinity });
    } else if (call === 'delete') assert.is(await store.delete(key, options), holds && model.delete(key));
    else if (call === 'increment') {
      assert.is(await store.increment(key, number, { ...options, ttlMs }), holds ? sum : undefined);
      if (holds) model.set(key, { value: `${sum}`, expiry: old?.expiry ?? now + ttlMs });
    } else if (call === 'touch' && old?.expiry !== 'lease') {
      assert.is(await store.touch(key, { ...options, ttlMs }), holds && old !== undefined);
      if (holds && old) old.expiry = now + ttlMs;
    } else if (call === 'update') {
      await store.update(key, (value) => `${Number(value ?? 0) + number}`, expiring);
      model.set(key, { value: `${sum}`, expiry: given ?? old?.expiry ?? Infinity });
    } else if (call === 'clear')
      assert.is(
        await store.clear(key),
        drop((name) => name.startsWith(key)),
      );
    else if (call === 'advance') {
      now += HOUR_MS;
      cluster.advance(HOUR_MS);
      drop((_, at) => at !== 'lease' && at <= now);
    } else if (call === 'release') {
      await lease.release();
      drop((_, at) => at === 'lease');
      lease = await store.lease({ ttlMs: 500 * HOUR_MS });
    }
    const listed = (await store.list('').toArray()).map((entry) => `${entry.key}=${entry.value}`);
    assert.equal(
      listed,
      [...model.keys()].sort().map((name) => `${name}=${model.get(name)?.value}`),
    );
  }
  await lease.release();
}

const steps = fc.array(step, { minLength: 20, maxLength: 40 });
const test = suite('store model');

test('the store agrees with the model', async () => {
  const property = fc.asyncProperty(steps, (all) => {
    const cluster = new KvCluster(2);
    return check(cluster, kv(cluster.process()), all);
  });
  await fc.assert(property, { seed: SEED, numRuns: effort(60, 600) });
});

test('the store agrees with the model through the client', async () => {
  const { cluster, endpoint, url } = await serve();
  const client = openClient({ url });
  try {
    const property = fc.asyncProperty(steps, (all) => check(cluster, kv(client, { prefix: crypto.randomUUID() }), all));
    await fc.assert(property, { seed: SEED, numRuns: effort(5, 50) });
  } finally {
    await client.close();
    await endpoint.close(10);
  }
});

test.run();
