/** Tests how a hold is renewed, lost and released. */
import { setImmediate as turn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { isUrgent, type Sender, senderOf } from '../../../src/api/calls.ts';
import { KeepAlive } from '../../../src/store/keep-alive.ts';
import { KvCalls } from '../../../src/store/kv-calls.ts';
import { kv } from '../../../src/store/open.ts';
import { lock } from '../../../src/store/recipes/lock.ts';
import { queue } from '../../../src/store/recipes/queue.ts';
import type { TakenJob } from '../../../src/store/recipes/queue-workers.ts';
import type { Lock } from '../../../src/store/types.ts';
import { item } from '../../../src/wire/kv/encode.ts';
import { KV_ATOMIC } from '../../../src/wire/kv/layout.ts';
import { KvCluster, type KvProcess } from '../../support/kv-cluster.ts';
import { until } from '../../support/until.ts';
import { bytes } from '../../support/upgraded-kv.ts';
import { VirtualTimers } from '../../support/virtual-timers.ts';

const KEY = bytes('key');

async function take(host: KvProcess, ttlMs: number): Promise<KeepAlive> {
  const calls = KvCalls.of(host);
  const since = performance.now();
  const { revision } = await calls.atomic('a', { operations: [item.put(KEY, KEY, ttlMs)] });
  return new KeepAlive(calls, 'a', { route: 'a', key: KEY, revision }, ttlMs, since);
}

const isThere = async (cluster: KvCluster): Promise<boolean> => {
  const { results } = await KvCalls.of(cluster.process()).atomic('a', { operations: [item.get(KEY)] });
  return results[0]?.status === 0;
};

const test = suite('store/keep-alive');

test('a hold survives work that repeatedly blocks the event loop for half of ttlMs', async () => {
  using loop = new VirtualTimers(performance.now());
  for (const freeMs of [0, 1, 1000, 1999, 2000]) {
    const cluster = new KvCluster();
    const host = cluster.process();
    // Other threads apply a command at once, but its reply waits for the event loop.
    host.propose = async (key, command) => {
      const reply = cluster.apply(key, command);
      await turn();
      return reply;
    };
    const hold = await take(host, 6000);
    for (let round = 0; round < 5; round++) {
      loop.block(freeMs);
      await turn();
      loop.block(3000);
      loop.block(1);
      await turn();
      await turn();
    }
    assert.ok(!hold.signal.aborted && (await isThere(cluster)), `free for ${freeMs} ms`);
    await hold.release();
  }
});

test('a hold renews its key, and release deletes it', async () => {
  const cluster = new KvCluster();
  const hold = await take(cluster.process(), 1500);
  const before = cluster.commands;
  await until(() => cluster.commands >= before + 2);
  assert.ok(!hold.signal.aborted && (await isThere(cluster)));
  await hold.release();
  await hold.release();
  assert.not(await isThere(cluster));
  assert.not(hold.signal.aborted, 'released is not lost');
});

test('a holder that is cut off declares the hold lost by its own clock', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const hold = await take(host, 150);
  host.isCut = true;
  await until(() => hold.signal.aborted);
  assert.is(hold.signal.reason.code, 'ERR_SYNOD_LOST');
  await hold.release();
});

test('a holder whose key was replaced notices at the next renewal, and leaves the new key alone', async () => {
  const cluster = new KvCluster();
  const hold = await take(cluster.process(), 3000);
  cluster.advance(4000);
  const other = await take(cluster.process(), 10_000);
  await until(() => hold.signal.aborted);
  assert.match(hold.signal.reason.message, /its key is gone/);
  await hold.release();
  assert.ok((await isThere(cluster)) && other.token > hold.token);
  await other.release();
});

test('release does nothing after the hold was settled', async () => {
  const cluster = new KvCluster();
  const hold = await take(cluster.process(), 10_000);
  hold.settle();
  const { commands } = cluster;
  await hold.release();
  assert.is(cluster.commands, commands);
});

test('update and increment by the holder leave a key with its lease', async () => {
  const store = kv(new KvCluster(4).process());
  const lease = await store.lease({ ttlMs: 600_000 });
  for (const key of ['a', 'b', 'c']) await store.put(key, '1', { lease });
  await store.update('a', () => '5');
  assert.is(await store.increment('b'), 2);
  await store.put('c', '7');
  await store.increment('c');
  await lease.release();
  assert.equal(
    (await store.list('').toArray()).map(({ value }) => value),
    ['8'],
  );
});

test('a lease keeps keys that are put again during a renewal, and renews them in bulk', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const store = kv(host);
  using loop = new VirtualTimers(performance.now());
  const lease = await store.lease({ ttlMs: 6000 });
  const putAll = () => Promise.all(Array.from({ length: 1000 }, (_, i) => store.put(`${i}`, 'up', { lease })));
  const renew = async (): Promise<void> => {
    loop.block(2000);
    do await turn();
    while (host.travelling > 0);
  };
  await putAll();
  await Promise.all([putAll(), renew()]);
  const { commands } = cluster;
  for (let round = 0; round < 5; round++) await renew();
  assert.ok(cluster.commands - commands <= 5 * 1);
  assert.equal([await store.count(''), lease.signal.aborted], [1000, false]);
  await lease.release();
});

/** A process whose next command is applied only after the hold's time has run out by the process's own clock. */
function delayedOnce(cluster: KvCluster, loop: VirtualTimers, expires: boolean): KvProcess {
  const host = cluster.process();
  const apply = cluster.apply.bind(cluster);
  cluster.apply = (key, command) => {
    if (command[0] !== KV_ATOMIC) return apply(key, command);
    cluster.apply = apply;
    if (!expires) loop.block(9500);
    const reply = apply(key, command);
    if (expires) loop.block(10_500);
    return reply;
  };
  return host;
}

for (const expires of [false, true])
  test(`a lock and a claim are valid when they are handed out after a slow ${expires ? 'reply' : 'command'}`, async () => {
    using loop = new VirtualTimers(performance.now());
    const cluster = new KvCluster();
    const held = await lock(delayedOnce(cluster, loop, expires), 'report');
    loop.block(4000);
    assert.not(held.signal.aborted);
    assert.is(await lock(cluster.process(), 'report', { ifAvailable: true }), undefined);
    await held.release();
    await ((await lock(cluster.process(), 'report', { ifAvailable: true })) as Lock).release();

    await queue(cluster.process(), 'jobs').add('job');
    const stop = new AbortController();
    const seen: unknown[] = [];
    const work = async ({ attempt, signal }: TakenJob<unknown>): Promise<void> => {
      loop.block(4000);
      seen.push(attempt, signal.aborted);
      stop.abort();
    };
    const jobs = queue(delayedOnce(cluster, loop, expires), 'jobs');
    await jobs.process(work, { signal: stop.signal });
    assert.equal(seen, [expires ? 2 : 1, false]);
  });

test('a job does not start with a claim that expired while an earlier job blocked the thread', async () => {
  using loop = new VirtualTimers(performance.now());
  const jobs = queue<string>(new KvCluster().process(), 'jobs');
  for (const name of ['a', 'b']) await jobs.add(name);
  const stop = new AbortController();
  const started: string[] = [];
  const work = async ({ value, attempt }: TakenJob<string>): Promise<void> => {
    if (started.push(`${value}${attempt}`) === 1) loop.block(25_000);
    if (value === 'b') stop.abort();
  };
  await jobs.process(work, { concurrency: 3, signal: stop.signal });
  assert.equal(started, ['a1', 'a2', 'b2']);
});

test('releasing a hold that counts as lost frees its key', async () => {
  using loop = new VirtualTimers(performance.now());
  const cluster = new KvCluster();
  const hold = await take(cluster.process(), 10_000);
  loop.block(9500);
  assert.ok(hold.signal.aborted && (await isThere(cluster)));
  await hold.release();
  await turn();
  await turn();
  assert.not(await isThere(cluster));
});

test('the store accepts a lock from a second copy of the module', async () => {
  const second = await import(new URL('../../../src/store/keep-alive.js?copy', import.meta.url).href);
  const host = new KvCluster().process();
  await using first = await take(host, 60_000);
  await using held = new second.KeepAlive(KvCalls.of(host), 'a', first.heldKey, 60_000, performance.now());
  assert.not(held instanceof KeepAlive);
  assert.type(await kv(host).put('a', 'x', { held }), 'number');
});

test('a hold is not confirmed if the reply to each renewal arrives after the renewed time', async () => {
  using loop = new VirtualTimers(performance.now());
  const cluster = new KvCluster();
  const host = cluster.process();
  let delayMs = 0;
  host.propose = async (key, command) => {
    const reply = cluster.apply(key, command);
    loop.nowMs += delayMs;
    return reply;
  };
  const hold = await take(host, 6000);
  assert.ok(await hold.confirm(() => undefined));
  // The key survives each renewal, but its holder may rely on it only for a part of its ttl.
  delayMs = 5900;
  loop.nowMs += delayMs;
  assert.not(await hold.confirm(() => undefined));
  assert.match(hold.signal.reason.message, 'the cluster answers too slowly');
});

test('a renewal may overtake the calls of its holder, but a release may not', async () => {
  const host = new KvCluster().process();
  const sender = senderOf(host);
  const urgent: boolean[] = [];
  const sendCommand: Sender['sendCommand'] = (key, command, to, context, options) => {
    urgent.push(isUrgent(options));
    sender.sendCommand(key, command, to, context, options);
  };
  const hold = await take(Object.assign(host, { ...sender, sendCommand }), 3000);
  urgent.length = 0;
  const due = new KeepAlive(KvCalls.of(host), 'a', hold.heldKey, 3000, performance.now() - 1000);
  hold.settle();
  await until(() => urgent.length > 0);
  await due.release();
  assert.equal(urgent, [true, false]);
});

test.run();
