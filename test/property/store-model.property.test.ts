/** Random store calls with conditions, times to live and a lease, against a map: embedded and remote, with leader changes. */
import fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../src/client/http/client.ts';
import { kv } from '../../src/client/store/open.ts';
import type { Store } from '../../src/client/store/types.ts';
import { HttpServer } from '../../src/server/http/server.ts';
import { openTestCluster } from '../../src/testing/test-cluster.ts';
import { effort } from '../support/effort.ts';
import { KvCluster } from '../support/kv-cluster.ts';
import { until } from '../support/until.ts';

const SEED = 28;
const HOUR_MS = 3_600_000;

const step = fc.record({
  call: fc.constantFrom(
    'put',
    'put',
    'delete',
    'increment',
    'touch',
    'update',
    'clear',
    'advance',
    'release',
    'failover',
  ),
  key: fc.constantFrom('a', 'ab', 'b', 'c'),
  number: fc.nat(3),
  condition: fc.constantFrom(undefined, 'absent' as const, 'present' as const, { value: '1' }),
  expiry: fc.constantFrom('none', 'ttl', 'lease'),
  hasId: fc.boolean(),
});
type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never;

/** A time to live is an hour and a half, and time advances by hours, so the test's own duration does not matter. */
const ttlMs = 1.5 * HOUR_MS;

interface World {
  advance(ms: number): unknown;
  failOver?(): Promise<void>;
}

async function check(cluster: World, store: Store, steps: readonly Step[]): Promise<void> {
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
      await cluster.advance(HOUR_MS);
      drop((_, at) => at !== 'lease' && at <= now);
    } else if (call === 'failover') await cluster.failOver?.();
    else if (call === 'release') {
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

test('the store agrees with the model at kv version 2', async () => {
  const property = fc.asyncProperty(steps, (all) => {
    const cluster = new KvCluster(2);
    return check(cluster, kv(cluster.process()), all);
  });
  await fc.assert(property, { seed: SEED, numRuns: effort(60, 600) });
});

for (const isRemote of [false, true])
  test(`the store agrees with the model across leader changes, ${isRemote ? 'remote' : 'embedded'}`, async () => {
    await using cluster = await openTestCluster({ replicas: 3, shards: 1, spinUs: 0 });
    const listen = { host: '127.0.0.1', port: 0 };
    const endpoint = await HttpServer.open({ target: cluster, listen, payloadBytesMax: 1 << 16, timeoutMs: 60_000 });
    const client = openClient({ url: endpoint.url, timeout: 60_000 });
    const leader = (): number => cluster.status().shards[0].leader ?? -1;
    async function failOver(): Promise<void> {
      const former = leader();
      await cluster.transferLeadership(0, (former + 1) % 3);
      await until(() => leader() !== former);
    }
    const world = { advance: cluster.advance, failOver };
    const open = (): Store => kv(isRemote ? client : cluster, { prefix: crypto.randomUUID() });
    try {
      await fc.assert(
        fc.asyncProperty(steps, (all) => check(world, open(), all)),
        { seed: SEED, numRuns: effort(4, 30), endOnFailure: true },
      );
    } finally {
      await client.close();
      await endpoint.close(10);
    }
  });

test.run();
