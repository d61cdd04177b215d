/** Every pair of a call and an option: the option either has its effect, or the call is rejected before it writes. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../src/api/codecs/codecs.ts';
import { openIndex } from '../../../src/machine-calls/index-reader.ts';
import { CALL_OPTIONS, type CallName } from '../../../src/store/check-options.ts';
import { kv } from '../../../src/store/open.ts';
import { barrier } from '../../../src/store/recipes/barrier.ts';
import { election } from '../../../src/store/recipes/election.ts';
import { liveConfig } from '../../../src/store/recipes/live-config.ts';
import { lock } from '../../../src/store/recipes/lock.ts';
import { queue } from '../../../src/store/recipes/queue.ts';
import { rateLimiter } from '../../../src/store/recipes/rate-limiter.ts';
import { schedule } from '../../../src/store/recipes/schedule.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

const test = suite('store/check-options');

/** A store in which `k` is '1', and a way to make each call with further options. */
async function setUp() {
  const cluster = new KvCluster();
  const host = cluster.process();
  const store = kv(host);
  await store.put('k', '1');
  const stopped = AbortSignal.abort();
  const calls: Record<CallName, (options: never) => unknown> = {
    kv: (options) => kv(host, options),
    get: (options) => store.get('k', options),
    ttl: (options) => store.ttl('k', options),
    put: (options) => store.put('k', '2', options),
    delete: (options) => store.delete('k', options),
    increment: (options) => store.increment('k', 1, options),
    touch: (options: object) => store.touch('k', { ttlMs: 1000, ...options }),
    getMany: (options) => store.getMany(['k'], options),
    putMany: (options) => store.putMany([['k', '2']], options),
    deleteMany: (options) => store.deleteMany(['k'], options),
    update: (options) => store.update('k', () => '2', options),
    list: (options) => store.list('', options),
    count: (options) => store.count('', options),
    clear: (options) => store.clear('', options),
    watch: (options) => store.watch('', options),
    lease: (options) => store.lease(options),
    transaction: (options) => store.transaction((tx) => tx.put('k', '2'), options),
    'tx.get': (options) => store.transaction((tx) => Reflect.apply(tx.get, tx, ['k', options])),
    'tx.put': (options) => store.transaction((tx) => tx.put('k', '2', options)),
    'tx.delete': (options) => store.transaction((tx) => Reflect.apply(tx.delete, tx, ['k', options])),
    'atomic.get': (options) => Reflect.apply(store.atomic().get, store.atomic(), ['k', options]),
    'atomic.put': (options) => store.atomic().put('k', '2', options).commit(),
    'atomic.delete': (options) => Reflect.apply(store.atomic().delete, store.atomic(), ['k', options]),
    'atomic.increment': (options) => store.atomic().increment('k', 1, options).commit(),
    'atomic.commit': (options) => store.atomic().increment('k').commit(options),
    'index.list': (options) => openIndex(host, 'all', async () => ({ codec: json })).list([], options),
    'index.count': (options) => openIndex(host, 'all', async () => ({ codec: json })).count([], options),
    lock: (options) => lock(host, 'job', options),
    barrier: (options) => barrier(host, 'start', options),
    election: (options) => election(host, 'boss', options),
    'election.campaign': (options) => election(host, 'boss').campaign('me', options),
    'election.leader': (options) => election(host, 'boss').leader(options),
    'election.watch': (options) => election(host, 'boss').watch(options),
    liveConfig: (options) => liveConfig(host, 'checkout', options),
    'liveConfig.update': async (options) => {
      await using config = await liveConfig(host, 'checkout', { defaults: { limit: 1 } });
      return await config.update(() => ({ limit: 2 }), options);
    },
    queue: (options) => queue(host, 'jobs', options),
    'queue.add': (options) => queue(host, 'jobs').add('job', options),
    'queue.process': (options: object) => queue(host, 'jobs').process(async () => {}, { signal: stopped, ...options }),
    schedule: (options) => schedule(host, 'nightly', () => {}, options),
    rateLimiter: (options) => rateLimiter(host, 'api', options),
    'rateLimiter.take': (options) => rateLimiter(host, 'api', { limit: 5, perMs: 5 }).take('ann', 1, options),
  };
  const run = (call: CallName, options: unknown): Promise<Error & { code?: string }> =>
    (async () => calls[call](options as never))().then(
      () => new Error('accepted'),
      (error) => error,
    );
  return { cluster, host, store, run, stored: async () => (await store.get('k'))?.value };
}

const CALLS = Object.keys(CALL_OPTIONS) as CallName[];
const takes = (call: CallName, option: string): boolean => (CALL_OPTIONS[call] as readonly string[]).includes(option);
const callsWith = (option: string, ...except: CallName[]): CallName[] =>
  CALLS.filter((call) => takes(call, option) && !except.includes(call));

test('each call rejects every option outside its row, before it writes', async () => {
  const { cluster, run } = await setUp();
  const before = cluster.commands;
  for (const call of CALLS)
    for (const option of new Set([...Object.values(CALL_OPTIONS).flat(), 'ttl', 'constructor'])) {
      if (takes(call, option)) continue;
      const { code, message } = await run(call, { [option]: json });
      assert.is(code, 'ERR_SYNOD_CONFIG', `${call} ${option}`);
      assert.ok(message.startsWith(`${option}: unknown option; ${call} takes `), message);
    }
  assert.is(cluster.commands, before);
});

test('options must be an object, and common options must have their type', async () => {
  const { run, stored } = await setUp();
  const wrong = [5000, 'absent', [], Promise.resolve({}), AbortSignal.abort()];
  for (const options of [...wrong, { timeout: '5s' }, { signal: {} }, { consistency: 'strong' }])
    for (const call of ['get', 'put', 'delete', 'clear', 'watch', 'lock'] as const)
      assert.is((await run(call, options)).code, 'ERR_SYNOD_CONFIG', `${call} ${String(options)}`);
  assert.is((await run('list', { reverse: 'false' })).code, 'ERR_SYNOD_CONFIG');
  assert.is(await stored(), '1');
  for (const options of [null, { ttl: undefined }, { timeout: 500, consistency: 'stale' }])
    assert.is((await run('put', options)).message, 'accepted');
});

test('every call that takes `if` writes only if the condition holds', async () => {
  for (const call of callsWith('if'))
    for (const expected of ['absent', 'present']) {
      const { cluster, run, stored } = await setUp();
      assert.is((await run(call, { if: expected })).message, 'accepted');
      cluster.advance(2000);
      assert.is((await stored()) === '1', expected === 'absent', `${call} if ${expected}`);
    }
});

test('every call that takes `held` is fenced by it', async () => {
  for (const call of callsWith('held')) {
    const { cluster, host, run, stored } = await setUp();
    const held = await lock(host, 'k');
    await held.release();
    assert.is((await run(call, { held })).code, 'ERR_SYNOD_LOST', call);
    cluster.advance(2000);
    assert.is(await stored(), '1', call);
    await using current = await lock(host, 'k');
    assert.is((await run(call, { held: current })).message, 'accepted', call);
  }
});

test('every write that takes `ttlMs` or `lease` makes its key expire', async () => {
  for (const call of callsWith('ttlMs', 'lease', 'lock', 'barrier', 'election', 'queue.process', 'schedule')) {
    const { cluster, store, run, stored } = await setUp();
    if (call.endsWith('increment')) await store.delete('k');
    await run(call, { ttlMs: 60_000 });
    cluster.advance(30_000);
    assert.ok(await stored(), call);
    cluster.advance(30_001);
    assert.is(await stored(), undefined, call);
  }
  for (const call of callsWith('lease')) {
    const { store, run, stored } = await setUp();
    const lease = await store.lease({ ttlMs: 60_000 });
    assert.is((await run(call, { lease, ttlMs: 5 })).code, 'ERR_SYNOD_CONFIG', call);
    await run(call, { lease });
    assert.is(await stored(), '2', call);
    await lease.release();
    assert.is(await stored(), undefined, call);
  }
});

test('every write that takes `id` has no effect when it is repeated', async () => {
  for (const call of callsWith('id', 'queue.add', 'rateLimiter.take')) {
    const { cluster, store, run, stored } = await setUp();
    await run(call, { id: 'request-1' });
    await store.put('k', '7');
    assert.is((await run(call, { id: 'request-1' })).message, 'accepted', call);
    cluster.advance(2000);
    assert.is(await stored(), '7', call);
  }
});

test('only a string or a plain object is a range', async () => {
  const { store, stored } = await setUp();
  const wrong = [/^tmp/, Promise.resolve('tmp'), [], new Map(), new Date(), new (class {})(), new Uint8Array()];
  for (const keys of [...wrong, null, 5, { from: [] }, { to: null }, { key: 'x', to: 'y' }, { prefix: 'x' }])
    for (const call of [store.clear, store.count, (all: never) => store.list(all).toArray(), store.watch]) {
      const error = await (async () => Reflect.apply(call, store, [keys]))().catch((thrown) => thrown);
      assert.is(error.code, 'ERR_SYNOD_KEY', String(keys));
    }
  for (const keys of [{}, { from: '' }, { from: undefined }, { to: '' }, { from: undefined, to: undefined }])
    assert.is(await store.clear(keys as never).catch(({ code }) => code), 'ERR_SYNOD_KEY');
  assert.is(await stored(), '1');
});

test.run();
