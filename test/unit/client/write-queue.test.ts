/** A client's writes to one shard apply in call order, whatever happens to the requests that carry them. */
import { setImmediate as turn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BYTES_RECEIVER, callCommand, isUrgent, URGENT } from '../../../src/api/calls.ts';
import { SynodError } from '../../../src/base/errors.ts';
import { openClient } from '../../../src/client/client.ts';
import { kv } from '../../../src/store/open.ts';
import { lock } from '../../../src/store/recipes/lock.ts';
import { queue } from '../../../src/store/recipes/queue.ts';
import { encodeAtomic, item } from '../../../src/wire/kv/encode.ts';
import { KV_RUN, SIDECAR_PREFIX_BYTES } from '../../../src/wire/kv/layout.ts';
import { encodeRequest } from '../../../src/wire/kv/request.ts';
import { codeOf } from '../../support/code-of.ts';
import { effort } from '../../support/effort.ts';
import { KvCluster } from '../../support/kv-cluster.ts';
import { serve } from '../../support/kv-endpoint.ts';
import { until } from '../../support/until.ts';

const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
const noLeader = () => new SynodError('ERR_SYNOD_NO_LEADER', 'No leader.');
const lost = () => new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', 'The reply was lost.');

for (const [protocol, options] of [
  ['pipelined', {}],
  ['HTTP', { upgrade: false }],
] as const) {
  const test = suite(`client/write-queue, ${protocol}`);
  const cleanups: (() => unknown)[] = [];
  const cleanUp = () => Promise.all(cleanups.splice(0).map((cleanup) => cleanup()));
  test.after.each(async () => void (await cleanUp()));

  async function open(cluster: KvCluster) {
    const nodes = [await serve(cluster, options), await serve(cluster, options), await serve(cluster, options)];
    if (cluster.routing.isKvBeside)
      for (const { target } of nodes) target.status = () => ({ shards: [], machine: { kind: 'raw' } });
    const client = openClient({ url: nodes.map(({ url }) => url), timeoutMs: 60_000 });
    cleanups.push(() => Promise.all([client.close(), ...nodes.map(({ endpoint }) => endpoint.close(10))]));
    await kv(client).put('warm', '');
    const intercept = (propose: (key: string, command: Uint8Array, options?: object) => Promise<Uint8Array>): void => {
      for (const { target } of nodes) target.propose = propose;
    };
    return { client, store: kv(client), intercept };
  }

  test('writes of any size and timeout keep their order through delays, rejections and lost replies', async () => {
    const write = fc.record({
      bytes: fc.constantFrom(1, 1, 1, 20_000, 65_495),
      timeout: fc.constantFrom(60_000, 70_000),
    });
    const faults = fc.array(fc.constantFrom('none', 'none', 'delay', 'reject', 'lose'), {
      minLength: 6,
      maxLength: 20,
    });
    const writes = fc.array(write, { minLength: 10, maxLength: 30 });
    const property = fc.property(writes, faults, async (calls, planned) => {
      const cluster = new KvCluster();
      const { store, intercept } = await open(cluster);
      const left = [...planned];
      intercept(async (key, command) => {
        const fault = left.shift();
        if (fault === 'reject') throw noLeader();
        if (fault === 'delay') for (let i = 0; i < 30; i++) await turn();
        const reply = cluster.apply(key, command);
        return fault === 'lose' ? Promise.reject(lost()) : reply;
      });
      const revisions = await Promise.all(
        calls.map(({ bytes, timeout }, i) => store.put(`k${i % 3}`, 'x'.repeat(bytes), { timeout })),
      ).finally(cleanUp);
      assert.ok(
        revisions.every((revision, i) => i === 0 || revision > revisions[i - 1]),
        `${revisions}`,
      );
    });
    await fc.assert(property, { seed: 1, numRuns: effort(8, 60), endOnFailure: true });
  });

  if (protocol === 'pipelined')
    test('runs overlap, and a late one is not overtaken', async () => {
      const cluster = new KvCluster();
      const { store, intercept } = await open(cluster);
      let runs = 0;
      intercept(async (key, command) => {
        if (command[0] === KV_RUN && ++runs === 1) await until(() => runs >= 3);
        return cluster.apply(key, command);
      });
      await store.putMany(range(600).map((i) => ['key', `${i}`]));
      assert.is((await store.get('key'))?.value, '599');
    });

  // Over the pipelined protocol, such a write is sent at once.
  if (protocol === 'HTTP')
    test('a write that waits ends at its own limit and is not sent, like one with a negative timeout', async () => {
      const cluster = new KvCluster();
      const { store, intercept } = await open(cluster);
      let isHeld = true;
      intercept((key, command) => until(() => !isHeld).then(() => cluster.apply(key, command)));
      const [first, controller] = [store.put('first', ''), new AbortController()];
      const aborted = codeOf(store.put('a', '', { signal: controller.signal }));
      assert.is(await codeOf(store.put('b', '', { timeout: 20 })), 'ERR_SYNOD_TIMEOUT');
      controller.abort();
      assert.is(await aborted, 'ERR_SYNOD_ABORTED');
      isHeld = false;
      await first;
      assert.is(await codeOf(store.put('c', '', { timeout: -5 })), 'ERR_SYNOD_TIMEOUT');
      await store.put('last', '');
      assert.equal(await store.getMany(['a', 'b', 'c']), [undefined, undefined, undefined]);
    });

  // The node's `propose` gets the option only over HTTP. overload.test.ts covers the pipelined protocol.
  if (protocol === 'HTTP')
    test('a renewal overtakes a write that is held up, is urgent at the node, and is repeated if its reply is lost', async () => {
      const cluster = new KvCluster();
      const { client, store, intercept } = await open(cluster);
      const held = await lock(client, 'mine', { ttlMs: 900 });
      let renewals = 0;
      intercept(async (key, command, options) => {
        if (isUrgent(options) && ++renewals === 1) throw lost();
        await until(() => renewals >= 2);
        return cluster.apply(key, command);
      });
      await store.put('key', '');
      await held.release();
    });

  if (protocol === 'HTTP')
    test('many renewals at once share their requests, and a later one overtakes again', async () => {
      const cluster = new KvCluster();
      const { client, intercept } = await open(cluster);
      const renewal = encodeAtomic([], [item.touch(Buffer.from('k'), 1000, 1)]);
      const urgencies: boolean[] = [];
      intercept(async (key, command, options) => {
        urgencies.push(isUrgent(options));
        return cluster.apply(key, command);
      });
      const renew = (): Promise<Uint8Array> =>
        callCommand(client, 'k', renewal, BYTES_RECEIVER, { [URGENT]: true } as object);
      await Promise.all(Array.from({ length: 200 }, renew));
      assert.ok(urgencies.length < 20, `${urgencies.length} requests`);
      await renew();
      assert.is(urgencies.at(-1), true);
    });

  test('a large batch adds one listener to its signal', async () => {
    const { store } = await open(new KvCluster());
    const { signal } = new AbortController();
    let [listeners, most] = [0, 0];
    signal.addEventListener = () => void (most = Math.max(most, ++listeners));
    signal.removeEventListener = () => void listeners--;
    await store.putMany(
      range(4000).map((i) => [`k${i}`, '']),
      { signal },
    );
    assert.equal([most, listeners], [1, 0]);
  });

  test("commands of a user's machine keep their order, and only those with an id are repeated", async () => {
    const { client, intercept } = await open(new KvCluster(1, true, true));
    const applied: number[] = [];
    let [rejections, losses] = [0, 0];
    intercept(async (_key, command) => {
      if (rejections-- > 0) throw noLeader();
      applied.push(command[command.length - 1]);
      return losses-- > 0 ? Promise.reject(lost()) : command.slice(-1);
    });
    // Two whole requests are refused.
    rejections = protocol === 'HTTP' ? 2 : 2 * 101;
    const entries = range(100).map((i) => ['k', Uint8Array.of(i)] as const);
    const [replies] = await Promise.all([
      client.proposeMany(entries),
      client.propose('k', Uint8Array.of(100), { timeout: 50_000 }),
    ]);
    assert.equal([replies.map(([byte]) => byte), applied.splice(0)], [range(100), range(101)]);
    losses = 1;
    assert.is(await codeOf(client.propose('k', Uint8Array.of(1))), 'ERR_SYNOD_OUTCOME_UNKNOWN');
    losses = 1;
    await callCommand(
      client,
      'k',
      encodeRequest(new Uint8Array(16), new Uint8Array(8), 1000, Uint8Array.of(2)),
      BYTES_RECEIVER,
    );
    assert.equal(applied, [1, 2, 2]);
  });

  test('a mix keeps its order through a lost reply, and needs no more requests than commands alone', async () => {
    const cluster = new KvCluster(1, true, true);
    const { client, store, intercept } = await open(cluster);
    const arrived: (number | 'run')[] = [];
    intercept(async (key, command) => {
      const isRun = command[SIDECAR_PREFIX_BYTES] === KV_RUN;
      const reply = isRun ? cluster.apply(key, command) : command.slice(-1);
      return arrived.push(isRun ? 'run' : reply[0]) === 5 ? Promise.reject(lost()) : reply;
    });
    const withId = encodeRequest(new Uint8Array(16), new Uint8Array(8), 1000, Uint8Array.of(2));
    const [first, , , , second] = await Promise.all([
      store.increment('n'),
      client.propose('k', Uint8Array.of(1)),
      callCommand(client, 'k', withId, BYTES_RECEIVER),
      client.propose('k', Uint8Array.of(3)),
      store.increment('n'),
    ]);
    assert.equal([first, second, arrived], [1, 2, ['run', 1, 2, 3, 'run', 'run']]);
  });

  test('a command that a silent node holds does not block later ones', async () => {
    const { client, intercept } = await open(new KvCluster(1, true, true));
    let calls = 0;
    intercept(async (_key, command) => (++calls === 1 ? new Promise(() => {}) : command));
    const held = codeOf(client.propose('k', Uint8Array.of(1)));
    await until(() => calls === 1);
    assert.is((await client.propose('k', Uint8Array.of(2)))[0], 2);
    await client.close();
    assert.is(await held, 'ERR_SYNOD_OUTCOME_UNKNOWN');
  });

  if (protocol === 'HTTP')
    test('the commands behind a slow one in its batch are sent in order, and all succeed', async () => {
      const { client, intercept } = await open(new KvCluster(1, true, true));
      const arrived: number[] = [];
      intercept(async (_key, command) => {
        if (arrived.push(command[0]) === 2) await until(() => arrived.length === 10);
        return command;
      });
      const replies = await Promise.all(range(10).map((i) => client.propose('k', Uint8Array.of(i))));
      assert.equal([replies.map(([byte]) => byte), arrived], [range(10), range(10)]);
    });

  if (protocol === 'HTTP')
    test('an aborted batch has an unknown outcome only for the command that was sent', async () => {
      const { client, intercept } = await open(new KvCluster(1, true, true));
      const controller = new AbortController();
      intercept(() => new Promise(() => controller.abort()));
      const calls = range(3).map((i) => client.propose('k', Uint8Array.of(i), { signal: controller.signal }));
      const codes = await Promise.all(calls.map((call) => codeOf(call)));
      assert.equal(codes, ['ERR_SYNOD_OUTCOME_UNKNOWN', 'ERR_SYNOD_ABORTED', 'ERR_SYNOD_ABORTED']);
    });

  if (protocol === 'HTTP')
    test('without a pipeline, the writes that wait share a run, and each keeps its limits and its result', async () => {
      const cluster = new KvCluster();
      const { client, store, intercept } = await open(cluster);
      const controller = new AbortController();
      let runs = 0;
      intercept(async (key, command) => {
        if (command[0] === KV_RUN && ++runs === 2) controller.abort();
        return cluster.apply(key, command);
      });
      const first = store.put('first', '', { timeout: 50_000 });
      const aborted = codeOf(store.put('aborted', '', { signal: controller.signal }));
      const jobs = range(20).map((i) => queue(client, 'jobs').add(i));
      const sums = range(20).map((i) => store.increment('n', 1, { id: `${i}`, signal: new AbortController().signal }));
      await Promise.all([first, ...jobs]);
      assert.equal(
        await Promise.all(sums),
        range(20).map((i) => i + 1),
      );
      assert.equal([await aborted, runs], ['ERR_SYNOD_OUTCOME_UNKNOWN', 2]);
    });

  test.run();
}
