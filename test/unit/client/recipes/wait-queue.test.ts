/** Standing in line: in order, out of it when a place is lost, and nobody left behind. */
import { getEventListeners } from 'node:events';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { recipeStore } from '../../../../src/client/recipes/namespace.ts';
import { enter, type QueueTicket } from '../../../../src/client/recipes/wait-queue.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster, type KvProcess } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const line = (host: KvProcess) => recipeStore<QueueTicket>(host, 'lock', 'a');
const come = (host: KvProcess, options = {}) => enter(line(host), 'a', { mode: 'exclusive' }, options);

/** Resolves when so many stand in line. */
const standing = (cluster: KvCluster, count: number): Promise<void> =>
  until(async () => (await line(cluster.process()).store.count('')) === count);

const test = suite('client/recipes/wait-queue');

test('who came first has it first', async () => {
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

test('a waiter that was cut off for longer than its time stands behind again', async () => {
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

test('who has it at once leaves no watch behind', async () => {
  const at = line(new KvCluster().process());
  const signals: AbortSignal[] = [];
  const { store } = at;
  const watch = store.watch.bind(store);
  store.watch = ((keys, options) => {
    signals.push(options?.signal as AbortSignal);
    return watch(keys, options);
  }) as typeof store.watch;
  const controller = new AbortController();
  const hold = await enter(at, 'a', { mode: 'exclusive' }, { signal: controller.signal });
  assert.is(await enter(at, 'a', { mode: 'exclusive' }, { ifAvailable: true }), undefined);
  assert.equal(
    signals.map((signal) => getEventListeners(signal, 'abort').length),
    [0, 0],
  );
  await hold?.release();
});

test('a lost answer leaves nobody in the line', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  await line(host).store.put('x', { mode: 'shared' });
  await line(host).store.delete('x');
  host.lostAnswers = 1;
  assert.is(await codeOf(come(host)), 'ERR_SYNOD_OUTCOME_UNKNOWN');
  await standing(cluster, 0);
});

test('an aborted waiter leaves the line', async () => {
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
