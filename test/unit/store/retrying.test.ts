/** Every recipe follows one retry rule: it outlasts an outage, and ends at an abort, a close or wrong settings. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../src/base/errors.ts';
import { HandshakeError } from '../../../src/client/node-pool.ts';
import { barrier, election, liveConfig, lock, queue, schedule } from '../../../src/client/recipes/index.ts';
import type { ByteHost } from '../../../src/store/kv-calls.ts';
import { kv } from '../../../src/store/open.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster } from '../../support/kv-cluster.ts';
import { until } from '../../support/until.ts';

const OUTAGE = new SynodError('ERR_SYNOD_NO_LEADER', 'No leader.');
const CLOSED = new SynodError('ERR_SYNOD_CLOSED', 'Closed.');
const WRONG_CERTIFICATE = new HandshakeError('Its certificate is not trusted.');
const UNREACHABLE = 'ERR_SYNOD_UNREACHABLE';

/** A handle whose calls all fail with `fault` while that is set. */
function faulty(cluster: KvCluster, fault?: SynodError) {
  const inner = cluster.process();
  const unless =
    (send: ByteHost['read']): ByteHost['read'] =>
    (...call) => {
      if (host.fault === undefined) return send(...call);
      host.failures += 1;
      return Promise.reject(host.fault);
    };
  const calls = { propose: unless(inner.propose.bind(inner)), read: unless(inner.read.bind(inner)) };
  const host: ByteHost & { fault: SynodError | undefined; failures: number } = {
    routing: cluster.routing,
    fault,
    failures: 0,
    ...calls,
  };
  return host;
}

/** Each one settles as soon as it has done its work once. The loops resolve after an abort. */
const RECIPES: Record<string, (host: ByteHost, stop: AbortController) => Promise<unknown>> = {
  lock: async (host, { signal }) => (await lock(host, 'l', { signal })).release(),
  campaign: async (host, { signal }) => (await election(host, 'e').campaign('', { signal })).release(),
  barrier: (host, { signal }) => barrier(host, 'b', { parties: 1, signal }),
  liveConfig: async (host, { signal }) =>
    (await liveConfig(host, 'c', { defaults: {}, signal }))[Symbol.asyncDispose](),
  process: (host, stop) => queue(host, 'q').process(async () => stop.abort(), { signal: stop.signal }),
  schedule: (host, stop) => schedule(host, 's', () => stop.abort(), { everyMs: 2 ** 50, signal: stop.signal }),
};
const LOOPS = ['process', 'schedule'];

const test = suite('store/retrying');

for (const ending of ['recovery', 'abort', 'close', 'wrong certificate'])
  test(`every recipe waits in an outage until the ${ending}`, async () => {
    const runs = Object.entries(RECIPES).map(async ([name, run]) => {
      const cluster = new KvCluster();
      await queue(cluster.process(), 'q').add('job');
      const host = faulty(cluster, OUTAGE);
      const stop = new AbortController();
      const outcome = codeOf(run(host, stop));
      assert.is(await Promise.race([outcome, until(() => host.failures > 4).then(() => 'waits')]), 'waits', name);
      if (ending === 'abort') stop.abort();
      else host.fault = { close: CLOSED, 'wrong certificate': WRONG_CERTIFICATE }[ending];
      const aborted = LOOPS.includes(name) ? 'none' : 'ERR_SYNOD_ABORTED';
      const codes = { recovery: 'none', abort: aborted, close: CLOSED.code, 'wrong certificate': UNREACHABLE };
      assert.is(await outcome, codes[ending as keyof typeof codes], name);
    });
    await Promise.all(runs);
  });

test('every recipe fails on a client that has never reached a node', async () => {
  const never = new Promise<never>(() => {});
  const fail = () => Promise.reject(new SynodError(UNREACHABLE, 'No node answers.'));
  for (const [name, run] of Object.entries(RECIPES)) {
    const host = { routing: never, routingWithin: fail, propose: fail, read: fail, moved: () => never };
    assert.is(await codeOf(run(host, new AbortController())), UNREACHABLE, name);
  }
});

test('a wrong certificate ends an idle worker, but not a watch that has started', async () => {
  const cluster = new KvCluster();
  const host = faulty(cluster);
  await using watch = kv(host).watch('');
  const next = watch[Symbol.asyncIterator]().next();
  const working = codeOf(queue(host, 'q').process(async () => {}));
  await until(() => cluster.queries > 10);
  host.fault = WRONG_CERTIFICATE;
  assert.is(await working, UNREACHABLE);
  host.fault = undefined;
  await kv(host).put('k', 'v');
  assert.is((await next).value.key, 'k');
});

test('a result is reported after an outage that outlasts the time to live', async () => {
  const cluster = new KvCluster();
  // Log time stands still, as it does in an outage.
  Object.defineProperty(cluster, 'logTimeMs', { value: cluster.logTimeMs });
  const host = faulty(cluster);
  const jobs = queue(host, 'q');
  await jobs.add('job');
  const stop = new AbortController();
  const signals: AbortSignal[] = [];
  const work = async ({ signal }: { signal: AbortSignal }): Promise<void> => {
    signals.push(signal);
    host.fault = OUTAGE;
  };
  const working = jobs.process(work, { ttlMs: 500, signal: stop.signal });
  await until(() => signals[0]?.aborted);
  const { failures } = host;
  await until(() => host.failures > failures + 6);
  host.fault = undefined;
  await until(async () => (await jobs.status()).taken === 0);
  stop.abort();
  await working;
  assert.equal([signals.length, await jobs.status()], [1, { waiting: 0, taken: 0, failed: 0 }]);
});

test('a lock that was released in an outage is freed after it', async () => {
  const cluster = new KvCluster();
  const host = faulty(cluster);
  const held = await lock(host, 'l', { ttlMs: 3_600_000 });
  host.fault = OUTAGE;
  await held.release();
  await until(() => host.failures > 2);
  host.fault = undefined;
  await (await lock(cluster.process(), 'l', { timeout: 30_000 })).release();
});

test.run();
