/** Tests the wait queue of locks: its order, its cost, and the removal of abandoned tickets. */
import { getEventListeners } from 'node:events';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { recipeStore } from '../../../../src/store/recipes/namespace.ts';
import { enter, type QueueTicket } from '../../../../src/store/recipes/wait-queue.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster, type KvProcess } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const line = (host: KvProcess) => recipeStore<QueueTicket>(host, 'lock', 'a');
const come = (host: KvProcess, options = {}) => enter(line(host), { mode: 'exclusive' }, options);

/** Resolves when the queue has `count` tickets. */
const standing = (cluster: KvCluster, count: number): Promise<void> =>
  until(async () => (await line(cluster.process()).store.count('')) === count);

const test = suite('store/recipes/wait-queue');

test('waiters get the lock in the order of arrival', async () => {
  const cluster = new KvCluster();
  const order: number[] = [];
  const first = await come(cluster.process());
  const others = Array.from({ length: 3 }, async () => {
    const hold = await come(cluster.process());
    order.push(hold?.token ?? 0);
    await hold?.release();
  });
  await standing(cluster, 4);
  await first?.release();
  await Promise.all(others);
  assert.equal(
    order,
    [...order].sort((a, b) => a - b),
  );
  await standing(cluster, 0);
});

test('a waiter that was cut off for longer than ttlMs rejoins at the end of the queue', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const first = await come(cluster.process(), { ttlMs: 100_000 });
  const waiting = come(host, { ttlMs: 700 });
  await standing(cluster, 2);
  host.isCut = true;
  await standing(cluster, 1);
  host.isCut = false;
  await standing(cluster, 2);
  await first?.release();
  assert.not((await waiting)?.signal.aborted);
  await (await waiting)?.release();
});

test('a hand-over takes as many calls with 200 waiters as with 10', async () => {
  const callsPerHandOver = async (count: number): Promise<number> => {
    const cluster = new KvCluster();
    const host = cluster.process();
    const first = await come(host, { ttlMs: 600_000 });
    const waiters = Array.from({ length: count }, async () => (await come(host, { ttlMs: 600_000 }))?.release());
    await standing(cluster, count + 1);
    const before = cluster.commands + cluster.queries;
    await Promise.all([first?.release(), ...waiters]);
    return (cluster.commands + cluster.queries - before) / count;
  };
  assert.ok((await callsPerHandOver(200)) < 2 * (await callsPerHandOver(10)));
});

test('a waiter keeps its place when the history of its shard is lost', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const first = await come(cluster.process());
  const waiting = come(host);
  await standing(cluster, 2);
  await until(async () => (await line(host).store.count('')) === 2);
  for (let i = 0; i < 100; i++) cluster.apply('a', kv.put('blob', new Uint8Array(50_000)));
  await first?.release();
  const hold = await waiting;
  assert.is(hold?.token, (first?.token ?? 0) + 1);
  await hold?.release();
});

test('a failing try does not make another try fail, and a timeout ends the wait', async () => {
  const host = new KvCluster().process();
  const { signal } = new AbortController();
  await using _reader = await enter(line(host), { mode: 'shared' }, { signal });
  const modes = ['exclusive', 'shared'] as const;
  const [writer, second] = await Promise.all(modes.map((mode) => enter(line(host), { mode }, { ifAvailable: true })));
  assert.equal([writer, second?.signal.aborted], [undefined, false]);
  assert.is(await codeOf(come(host, { timeout: 20 })), 'ERR_SYNOD_TIMEOUT');
  assert.is(getEventListeners(signal, 'abort').length, 0);
  await second?.release();
});

test('a lost reply leaves no ticket in the queue', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  await line(host).store.put('x', { mode: 'shared' });
  await line(host).store.delete('x');
  host.lostAnswers = 1;
  const held = await come(host);
  await standing(cluster, 1);
  await held?.release();
  await standing(cluster, 0);
  host.lostAnswers = 1;
  assert.is(await codeOf(come(host, { ifAvailable: true })), 'ERR_SYNOD_OUTCOME_UNKNOWN');
  await standing(cluster, 0);
});

test('an aborted waiter leaves the queue', async () => {
  const cluster = new KvCluster();
  const first = await come(cluster.process());
  const controller = new AbortController();
  const waiting = codeOf(come(cluster.process(), { signal: controller.signal }));
  await standing(cluster, 2);
  controller.abort();
  assert.is(await waiting, 'ERR_SYNOD_ABORTED');
  assert.is(await codeOf(come(cluster.process(), { signal: AbortSignal.abort() })), 'ERR_SYNOD_ABORTED');
  await standing(cluster, 1);
  await first?.release();
});

test.run();
