/** Tests the chains that concurrent updates of one key form. */
import { setImmediate as turn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { bytes, json } from '../../../src/api/codecs/codecs.ts';
import { structured } from '../../../src/api/codecs/structured-codec.ts';
import { kv } from '../../../src/store/open.ts';
import { lock } from '../../../src/store/recipes/lock.ts';
import { canReroute } from '../../../src/store/rerouting.ts';
import { OVERDUE_TICKS, TICK_MS, TickClock } from '../../../src/store/tick-clock.ts';
import type { Store } from '../../../src/store/types.ts';
import { tooLarge } from '../../../src/wire/command-size.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster, type KvProcess } from '../../support/kv-cluster.ts';
import { until } from '../../support/until.ts';

type Numbers = Store<{ [key: string]: number }>;

const numbers = (host: KvProcess): Numbers => kv<number>(host, { codec: json });
const add = (n = 0): number => n + 1;
const times = <Result>(length: number, call: (at: number) => Promise<Result>): Promise<Result[]> =>
  Promise.all(Array.from({ length }, (_, at) => call(at)));

/** Runs `before` just before the next command of `host` is applied. */
function beforeNextCommand(host: KvProcess, before: () => unknown): void {
  const propose = host.propose.bind(host);
  let done: Promise<unknown> | undefined;
  host.propose = async (...call) => {
    done ??= Promise.resolve(before());
    await done;
    return propose(...call);
  };
}

const test = suite('store/update');

test('each concurrent update runs once, and has its own command, result, revision and change', async () => {
  const cluster = new KvCluster();
  const store = numbers(cluster.process());
  const after = await store.put('n', 0);
  const before = cluster.commands;
  let runs = 0;
  const entries = await times(200, () => store.update('n', (n) => ++runs && add(n)));
  assert.equal([runs, cluster.commands - before], [200, 200]);
  assert.equal(
    entries,
    Array.from({ length: 200 }, (_, at) => ({ value: at + 1, revision: after + at + 1 })),
  );
  const changes: unknown[] = [];
  for await (const change of store.watch('', { after }))
    if (change.type !== 'put' || changes.push({ value: change.value, revision: change.revision }) === 200) break;
  assert.equal(changes, entries);
});

test('a function that changes its argument in place loses no update', async () => {
  const cluster = new KvCluster();
  const lists = [0, 1].map(() => kv<number[]>(cluster.process(), { codec: json }));
  const pushed = await times(40, (at) => lists[at % 2].update('list', (list = []) => (list.push(at) ? list : [])));
  assert.equal(new Set(pushed.map(({ value }) => value.length)).size, 40);
  const counters = [0, 1].map(() => kv(cluster.process(), { codec: bytes }));
  await times(40, (at) => counters[at % 2].update('byte', (byte = Uint8Array.of(0)) => byte.fill(byte[0] + 1)));
  assert.equal((await counters[0].get('byte'))?.value, Uint8Array.of(40));
});

test('a throw counts only for a value that was stored', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const store = numbers(host);
  await store.put('stock', 2);
  const buy = () =>
    store.update('stock', (left = 0) => {
      if (left === 0) throw new Error('sold out');
      return left - 1;
    });
  beforeNextCommand(host, () => numbers(cluster.process()).put('stock', 4));
  const codes = await times(6, () => codeOf(buy()));
  assert.equal(codes.sort(), ['Error: sold out', 'Error: sold out', 'none', 'none', 'none', 'none']);
});

test('a throw does not count for a value that was replaced before the call began', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const store = numbers(host);
  await store.put('n', 0);
  const propose = host.propose.bind(host);
  let second: Promise<unknown> | undefined;
  host.propose = async (...call) => {
    host.propose = propose;
    const reply = await propose(...call);
    await numbers(cluster.process()).put('n', 7);
    second = store.update('n', (n) => (n === 7 ? 8 : (assert.unreachable('stale') as never)));
    await turn();
    return reply;
  };
  await store.update('n', add);
  await second;
  assert.is((await store.get('n'))?.value, 8);
});

test('each update of a chain has its own signal, lock and expiry', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const store = numbers(host);
  const held = await lock(host, 'n');
  await held.release();
  const stop = new AbortController();
  const calls = [
    store.update('n', add),
    store.update('n', add, { held }),
    store.update('n', (n) => stop.abort() ?? add(n), { signal: stop.signal }),
    store.update('n', add, { ttlMs: 60_000 }),
    store.update('n', add),
  ];
  assert.equal(await Promise.all(calls.map(codeOf)), ['none', 'ERR_SYNOD_LOST', 'ERR_SYNOD_ABORTED', 'none', 'none']);
  assert.is((await store.get('n'))?.value, 3);
  cluster.advance(60_000);
  assert.is(await store.get('n'), undefined);
});

test('an update with an unknown outcome is not repeated, and its successors go on', async () => {
  const host = new KvCluster().process();
  const store = numbers(host);
  await store.put('n', 0);
  host.lostAnswers = 1;
  const codes = await times(3, () => codeOf(store.update('n', add)));
  assert.equal([codes, (await store.get('n'))?.value], [['ERR_SYNOD_OUTCOME_UNKNOWN', 'none', 'none'], 3]);
});

test('values that are too large to be a condition are updated one after another', async () => {
  for (const [length, bytesMax] of [
    [600, 700],
    [100_000, 101_000],
  ]) {
    const host = new KvCluster().process();
    const propose = host.propose.bind(host);
    host.propose = (key, command, options) =>
      command.length > bytesMax ? Promise.reject(tooLarge(command.length, bytesMax)) : propose(key, command, options);
    const store = kv(host);
    let runs = 0;
    await times(30, () => store.update('k', (text = '0') => `${++runs && Number(text) + 1}`.padEnd(length)));
    assert.is(Number((await store.get('k'))?.value), 30);
    assert.ok(runs <= 60, `${runs} runs`);
    assert.is(await codeOf(store.update('k', () => 'x'.repeat(bytesMax))), 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
  }
});

test('an unchanged value keeps bytes that are not valid UTF-8, and a successor sees what was stored', async () => {
  const host = new KvCluster().process();
  const raw = kv(host, { codec: bytes });
  await raw.put('k', Uint8Array.of(0xff));
  await times(2, () => kv(host).update('k', (text = '') => text));
  assert.equal((await raw.get('k'))?.value, Uint8Array.of(0xff));
});

test('every write refuses a string that the default codec would change, and json keeps it', async () => {
  const host = new KvCluster().process();
  const store = kv(host);
  const half = 'ok 😀'.slice(0, -1);
  for (const write of [
    () => store.put('k', half),
    () => store.put('k', half, { ttlMs: 1000 }),
    () => store.put('k', 'x', { if: { value: half } }),
    () => store.putMany([['k', half]]),
    () => store.update('k', () => half),
    () => store.transaction(async (tx) => tx.put('k', half)),
    async () => store.atomic().put('k', half).commit(),
  ])
    assert.is(await codeOf(write()), 'ERR_SYNOD_VALUE');
  assert.is(await store.get('k'), undefined);
  await store.put('k', 'ok 😀');
  assert.is((await store.get('k'))?.value, 'ok 😀');
  assert.is((await kv<string>(host, { codec: json }).update('j', () => half)).value, half);
});

test('a distant handle is not starved by a near one that never pauses', async () => {
  const byUpdate = (store: Numbers, key: string) => store.update(key, add);
  const byTransaction = (store: Numbers, key: string) =>
    store.transaction(async (tx) => tx.put(key, add((await tx.get(key))?.value)));
  for (const raise of [byUpdate, byTransaction])
    for (const [key, loops] of [
      ['n', 1],
      ['n', 4],
      ['with\0zero', 4],
    ] as const) {
      const cluster = new KvCluster(4);
      const distant = cluster.process();
      const propose = distant.propose.bind(distant);
      distant.propose = async (...call) => {
        for (let i = 0; i < 10; i++) await turn();
        return propose(...call);
      };
      const near = numbers(cluster.process());
      let [count, isOver] = [0, false];
      const busy = times(loops, async () => {
        for (; !isOver && count < 5000; count++) await raise(near, key);
      });
      for (let i = 0; i < 3; i++) await raise(numbers(distant), key);
      isOver = true;
      await busy;
      assert.ok(count < 5000, 'the distant handle had to wait for the near one to stop');
      assert.equal(
        await near
          .list('')
          .toArray()
          .then((all) => all.map(({ value }) => value)),
        [count + 3],
      );
    }
});

test('a chain that keeps breaking sends less and less', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const store = numbers(host);
  const read = host.read.bind(host);
  let runs = 0;
  const updates = times(400, () => store.update('n', (n) => ++runs && add(n)));
  const seen = new Set<number>();
  // Another writer follows the reads of the next 20 rounds.
  host.read = async (...query) => {
    const reply = await read(...query);
    if (seen.add(runs).size <= 20) await store.increment('n', 1000);
    return reply;
  };
  await store.increment('n', 1000);
  await updates;
  assert.is(((await store.get('n'))?.value ?? 0) % 1000, 400);
  assert.ok(seen.size > 20 && runs <= 5 * 400, `${runs} runs in ${seen.size} rounds`);
});

test('thousands of updates leave in one round, even if their thread is slow', async () => {
  const store = numbers(new KvCluster().process());
  await store.put('n', 0);
  let runs = 0;
  const change = (n?: number): number => {
    if (++runs === 2) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, OVERDUE_TICKS * TICK_MS);
    return add(n);
  };
  const runsAtAnswers = await times(2000, () => store.update('n', change).then(() => runs));
  assert.equal([runsAtAnswers[0], runs], [2000, 2000]);
});

test('a chain sends nothing behind a write that is overdue', async () => {
  const host = new KvCluster().process();
  const store = numbers(host);
  await store.put('n', 0);
  beforeNextCommand(host, () => Object.assign(host, { isCut: true }));
  const first = store.update('n', add, { timeout: 60_000 });
  await until(() => host.isCut);
  // Timers of one duration fire in order, so this clock is behind that of the handle.
  const ticks = new TickClock();
  const due = ticks.nextDue();
  await until(() => ticks.hasReached(due));
  let runs = 0;
  assert.equal([await codeOf(store.update('n', () => ++runs, { timeout: 20 })), runs], ['ERR_SYNOD_TIMEOUT', 0]);
  host.isCut = false;
  assert.is((await first).value, 1);
});

test('the write of an update can follow a binary or long key to its new shard', async () => {
  const cluster = new KvCluster(2);
  const store = kv(cluster.process(), { keys: 'bytes' });
  for (let i = 0; i < 20; i++) {
    const key = i % 2 === 0 ? `\0${i}` : `${i}`.padEnd(400, 'x');
    await store.update(Buffer.from(key), () => Uint8Array.of(1));
    assert.ok(canReroute(cluster.lastCommand, key, { ...cluster.routing, shards: 7 }), `key ${i}`);
  }
});

test('a function that forgets its result does not replace the value with undefined', async () => {
  const store = kv<unknown>(new KvCluster().process(), { codec: structured });
  await store.put('cart', { items: 1 });
  assert.is(
    await codeOf(store.update('cart', (cart) => void Object.assign(cart as object, { items: 2 }))),
    'ERR_SYNOD_VALUE',
  );
  assert.equal((await store.get('cart'))?.value, { items: 1 });
});

test('update stores no undefined, also for a missing key, but put does', async () => {
  const store = kv<unknown>(new KvCluster().process(), { codec: structured });
  await store.put('empty', undefined);
  for (const key of ['empty', 'missing']) assert.is(await codeOf(store.update(key, (same) => same)), 'ERR_SYNOD_VALUE');
  assert.is(await store.get('missing'), undefined);
  assert.ok(await store.get('empty'));
  for (const key of ['empty', 'missing']) assert.is((await store.update(key, (same) => same ?? null)).value, null);
});

test.run();
