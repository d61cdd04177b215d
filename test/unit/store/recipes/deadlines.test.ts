/** Every call that waits for the cluster ends at its timeout and at its signal, wherever they were passed. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { limitsOf, waitWithin } from '../../../../src/api/deadline.ts';
import type { CallOptions } from '../../../../src/api/options.ts';
import { SynodError } from '../../../../src/base/errors.ts';
import type { ByteHost } from '../../../../src/store/kv-calls.ts';
import { kv } from '../../../../src/store/open.ts';
import { barrier } from '../../../../src/store/recipes/barrier.ts';
import { election } from '../../../../src/store/recipes/election.ts';
import { liveConfig } from '../../../../src/store/recipes/live-config.ts';
import { lock } from '../../../../src/store/recipes/lock.ts';
import { queue } from '../../../../src/store/recipes/queue.ts';
import { rateLimiter } from '../../../../src/store/recipes/rate-limiter.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';

const test = suite('client/recipes/deadlines');

const never = new Promise<never>(() => {});
const unanswered = (_key: string, _bytes: Uint8Array, options?: CallOptions) =>
  waitWithin(never, limitsOf(options, Infinity));
/** Handles without a default timeout: one that gets no answer, and a new node that has not met its peers. */
const HOSTS = [{ shards: 2, byTag: true }, never].map(
  (routing) => (): ByteHost => ({ routing, propose: unanswered, read: unanswered }),
);
const RATE = { limit: 5, perMs: 1000 };

const CALLS: Record<string, (host: ByteHost, options: CallOptions) => Promise<unknown>> = {
  get: (host, options) => kv(host).get('k', options),
  ttl: (host, options) => kv(host).ttl('k', options),
  put: (host, options) => kv(host).put('k', 'v', options),
  putMany: (host, options) => kv(host).putMany([['k', 'v']], options),
  update: (host, options) => kv(host).update('k', () => 'v', options),
  list: (host, options) => kv(host).list('', options).toArray(),
  count: (host, options) => kv(host).count('', options),
  clear: (host, options) => kv(host).clear('', options),
  atomic: (host, options) => kv(host).atomic().get('k').put('k', 'v').commit(options),
  lease: (host, options) => kv(host).lease({ ttlMs: 1000, ...options }),
  transaction: (host, options) => kv(host).transaction((tx) => tx.get('k'), options),
  'tx.get': (host, options) => kv(host).transaction((tx) => tx.get('k', options)),
  'kv, then get': (host, options) => kv(host, options).get('k'),
  'kv, then put': (host, options) => kv(host, options).put('k', 'v', { ttlMs: 1000 }),
  'kv, then atomic': (host, options) => kv(host, options).atomic().put('k', 'v').commit(),
  lock: (host, options) => lock(host, 'l', options),
  barrier: (host, options) => barrier(host, 'b', { parties: 2, ...options }),
  'election, then leader': (host, options) => election(host, 'e', options).leader(),
  'election, then campaign': (host, options) => election(host, 'e', options).campaign(),
  liveConfig: (host, options) => liveConfig(host, 'c', { defaults: {}, ...options }),
  'queue, then add': (host, options) => queue(host, 'q', options).add('job'),
  'queue, then status': (host, options) => queue(host, 'q', options).status(),
  'queue, then retry': (host, options) => queue(host, 'q', options).retry('id'),
  take: (host, options) => rateLimiter(host, 'r', RATE).take('ann', 1, options),
  'rateLimiter, then take': (host, options) => rateLimiter(host, 'r', { ...RATE, ...options }).take('ann'),
};

for (const [limit, code] of [
  [5, 'TIMEOUT'],
  [0, 'TIMEOUT'],
  [-5, 'TIMEOUT'],
  ['signal', 'ABORTED'],
] as const)
  test(`every call ends with ERR_SYNOD_${code} for the limit ${limit}`, async () => {
    const stop = new AbortController();
    const options = limit === 'signal' ? { signal: stop.signal } : { timeout: limit };
    const outcomes = Object.entries(CALLS).flatMap(([name, call]) =>
      HOSTS.map(async (open) => assert.is(await codeOf(call(open(), options)), `ERR_SYNOD_${code}`, name)),
    );
    setImmediate(() => stop.abort());
    await Promise.all(outcomes);
  });

test('idle workers end after their signal although their claim is never answered', async () => {
  const stop = new AbortController();
  const working = queue(HOSTS[0](), 'q').process(async () => {}, { signal: stop.signal });
  stop.abort();
  assert.is(await codeOf(working), 'none');
});

test('a timeout covers all steps of a call, but not the function of a transaction', async () => {
  const host = new KvCluster().process();
  const store = kv(host);
  await store.put('k', 'v');
  const [now, read, propose] = [performance.now, host.read.bind(host), host.propose.bind(host)];
  let nowMs = performance.now();
  const timeouts: unknown[] = [];
  const slow =
    (send: typeof read): typeof read =>
    (key, bytes, options) => {
      timeouts.push(Math.round((options?.timeout ?? 0) / 1000));
      nowMs += 20_000;
      return send(key, bytes, options);
    };
  Object.assign(host, { read: slow(read), propose: slow(propose) });
  performance.now = () => nowMs;
  try {
    await store.transaction(
      async (tx) => {
        await tx.get('k');
        nowMs += 3_600_000;
        tx.put('k', 'new');
      },
      { timeout: 50_000 },
    );
    assert.equal(timeouts, [50, 30]);
    assert.is(await codeOf(store.update('k', () => 'late', { timeout: 10_000 })), 'ERR_SYNOD_TIMEOUT');
  } finally {
    performance.now = now;
  }
  assert.is((await store.get('k'))?.value, 'new');
});

test('a clear that fails after it has deleted keys does not claim that nothing was done', async () => {
  const cluster = new KvCluster();
  const store = kv(cluster.process());
  await store.putMany(Array.from({ length: 1500 }, (_, i) => [`${i}`, 'x']));
  const stop = new AbortController();
  const apply = cluster.apply.bind(cluster);
  cluster.apply = (key, command) => {
    stop.abort();
    return apply(key, command);
  };
  assert.is(await codeOf(store.clear('', { signal: stop.signal })), 'ERR_SYNOD_OUTCOME_UNKNOWN');
  assert.is(await store.count(''), 500);
});

test('a wait on a client that has never reached a node ends with its error, unless it has its own timeout', async () => {
  const fail = () => Promise.reject(new SynodError('ERR_SYNOD_UNREACHABLE', 'No node answers.'));
  const open = (): ByteHost => ({ routing: never, routingWithin: fail, propose: fail, read: fail, moved: () => never });
  const waits = ['lock', 'barrier', 'election, then campaign', 'liveConfig'].map((name) => CALLS[name]);
  waits.push((host, options) => lock(host, 'l', { ...options, ifAvailable: true }));
  const outcomes = waits.map(async (call) => {
    assert.is(await codeOf(call(open(), { signal: AbortSignal.timeout(10_000) })), 'ERR_SYNOD_UNREACHABLE');
    assert.is(await codeOf(call(open(), { timeout: 20 })), 'ERR_SYNOD_TIMEOUT');
  });
  await Promise.all(outcomes);
});

test('locks, elections and barriers outlast calls that fail during an outage, unless they must not wait', async () => {
  const waits = ['lock', 'barrier', 'election, then campaign'].map((name) => CALLS[name]);
  const tryLock = (host: ByteHost) => lock(host, 'l', { ifAvailable: true });
  const codes = [...waits, tryLock].map(async (call) => {
    const host = new KvCluster().process();
    await kv(host).put('warm', '');
    const propose = host.propose.bind(host);
    let failures = 1;
    host.propose = (...sent) =>
      failures-- > 0 ? Promise.reject(new SynodError('ERR_SYNOD_NO_LEADER', 'No leader.')) : propose(...sent);
    return codeOf(call(host, (call === CALLS['barrier'] ? { parties: 1 } : {}) as CallOptions));
  });
  assert.equal(await Promise.all(codes), ['none', 'none', 'none', 'ERR_SYNOD_NO_LEADER']);
});

test('an undefined timeout does not replace the default of an election', async () => {
  const campaign = election(HOSTS[0](), 'e', { timeout: 5 }).campaign('', { timeout: undefined } as never);
  assert.is(await codeOf(campaign), 'ERR_SYNOD_TIMEOUT');
});

test.run();
