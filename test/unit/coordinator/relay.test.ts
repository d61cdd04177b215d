/** When the relay pauses, and what it logs about messages that wait. The test plays the clock and both shards. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Relay, type Sender } from '../../../src/coordinator/relay.ts';
import {
  DELIVER_HEADER_BYTES,
  DONE,
  encodeReport,
  encodeTrim,
  HELD,
  NONE_DEFERRED,
} from '../../../src/wire/kv/message-commands.ts';
import { encodeNumbers } from '../../../src/wire/kv/message-format.ts';
import { VirtualTimers } from '../../support/virtual-timers.ts';

const test = suite('coordinator/relay');
const START_MS = 1_000_000;

function scene(timers: VirtualTimers) {
  timers.wallOffsetMs = START_MS;
  const warnings: string[] = [];
  let reply = new Uint8Array(0);
  const relay = new Relay({ send: async () => reply, warn: (text) => warnings.push(text) });
  /** Carries one parcel, and resolves with true if its channel is free again without a pause. */
  async function carry({ afterMs = 0, oldestMs = START_MS, status = DONE, count = 0, bytes = 64 }): Promise<boolean> {
    timers.wallOffsetMs = START_MS + afterMs;
    const report = encodeReport({ ...NONE_DEFERRED, through: 1, count });
    reply = Uint8Array.of(status, ...new Uint8Array(7), ...encodeNumbers(1, 1, 0, 0), ...report);
    let isFree = false;
    const commands = [new Uint8Array(DELIVER_HEADER_BYTES + bytes)];
    relay.carry({ post: () => (isFree = true) }, [{ source: 0, target: 1, commands, oldestMs }]);
    // All replies are promises, so the attempt ends before any timer can run.
    await Promise.resolve();
    await new Promise((resolve) => process.nextTick(resolve));
    return isFree;
  }
  return { warnings, carry };
}

for (const [cause, answer] of [
  ['more slowly', {}],
  ['backlog of shard 1 is full', { count: 3 }],
  ['A backup holds them', { status: HELD }],
] as const)
  test(`a message that has waited for ten seconds is logged once: ${cause}`, async () => {
    using timers = new VirtualTimers();
    const { warnings, carry } = scene(timers);
    for (const afterMs of [0, 9999]) await carry({ ...answer, afterMs, oldestMs: 1 });
    assert.equal(warnings, []);
    for (const afterMs of [10_000, 20_000]) await carry({ ...answer, afterMs });
    assert.is(warnings.length, 1);
    assert.match(warnings[0], cause);
    for (const afterMs of [20_000, 30_000]) await carry({ ...answer, afterMs, oldestMs: START_MS + 20_000 });
    assert.is(warnings.length, 2);
  });

test('a long recovery does not count as the wait of a message', async () => {
  using timers = new VirtualTimers();
  const { warnings, carry } = scene(timers);
  for (const afterMs of [40_000, 49_999]) await carry({ afterMs });
  assert.equal(warnings, []);
  await carry({ afterMs: 50_000 });
  assert.is(warnings.length, 1);
});

test('a channel whose messages are all deferred pauses only while their number stays the same', async () => {
  using timers = new VirtualTimers();
  const { carry } = scene(timers);
  const freed = [await carry({ count: 3 })];
  for (const count of [3, 2]) freed.push(await carry({ count, bytes: 0 }));
  assert.equal(freed, [true, false, true]);
});

test('a parcel without an answer is logged after ten seconds, and one with an answer is not', async () => {
  using timers = new VirtualTimers();
  const warnings: string[] = [];
  const relay = new Relay({
    send: (shard) => new Promise((resolve) => shard !== 2 && resolve(Uint8Array.of(DONE))),
    warn: (text) => warnings.push(text),
  });
  const commands = [new Uint8Array(DELIVER_HEADER_BYTES + 64)];
  const parcels = [1, 2].map((target) => ({ source: 0, target, commands, oldestMs: Date.now() }));
  await new Promise((post) => relay.carry({ post }, parcels));
  await timers.pass(9999);
  assert.equal([warnings, timers.count], [[], 1]);
  await timers.pass(1);
  assert.is(warnings.length, 1);
  assert.match(warnings[0], /from shard 0 to shard 2 .* does not answer/);
});

const replyAt = (number: number) => Uint8Array.of(DONE, ...new Uint8Array(7), ...encodeNumbers(number, 1));

/** A relay whose commands wait until the test answers them. */
function heldRelay() {
  const waiting: {
    shard: number;
    command: Uint8Array;
    resolve(reply: Uint8Array): void;
    reject(error: Error): void;
  }[] = [];
  const relay = new Relay({
    send: (shard, command) => new Promise((resolve, reject) => waiting.push({ shard, command, resolve, reject })),
    warn: () => {},
  });
  const posts: string[] = [];
  const worker = (name: string): Sender => ({
    post(message) {
      const receipts = message.kind === 'relayed' ? message.receipts : [];
      posts.push(`${name} ${receipts.map((one) => `${one.source}${one.isStalled ? '|' : '>'}${one.target}`)}`);
    },
  });
  const parcel = (source: number, target: number, count = 1) => {
    const commands = Array.from({ length: count }, () => new Uint8Array(DELIVER_HEADER_BYTES + 64));
    return { source, target, commands, oldestMs: Date.now() };
  };
  return { relay, waiting, posts, worker, parcel };
}

test('the parcels of a worker share a timer and their receipts, but none waits for another', async () => {
  using timers = new VirtualTimers();
  const { relay, waiting, posts, worker, parcel } = heldRelay();
  relay.carry(worker('a'), [parcel(0, 1), parcel(0, 9), parcel(2, 1)]);
  relay.carry(worker('b'), [parcel(1, 0)]);
  assert.equal([waiting.map(({ shard }) => shard), timers.count], [[1, 9, 1, 0], 2]);
  const slow = waiting.splice(1, 1);
  const deliverAndTrim = async () => {
    for (let step = 0; step < 2; step++) {
      for (const { resolve } of waiting.splice(0)) resolve(replyAt(1));
      await timers.pass(0);
    }
  };
  await deliverAndTrim();
  assert.equal([posts.splice(0), timers.count], [['a 0>1,2>1', 'b 1>0'], 1]);
  waiting.push(...slow);
  await deliverAndTrim();
  assert.equal([posts, timers.count], [['a 0>9'], 0]);
});

test('the source is trimmed to the last answer, and only a failure of the first command stalls the channel', async () => {
  for (const [failing, trimmed, receipt] of [
    [0, 3, 'a 0|1'],
    [2, 2, 'a 0>1'],
  ] as const) {
    using timers = new VirtualTimers();
    const { relay, waiting, posts, worker, parcel } = heldRelay();
    relay.carry(worker('a'), [parcel(0, 1, 3)]);
    for (const [at, { resolve, reject }] of [...waiting.splice(0).entries()].reverse()) {
      if (at === failing) reject(new Error('No leader.'));
      else resolve(replyAt(at + 1));
      await timers.pass(0);
    }
    assert.equal(
      waiting.map(({ shard, command }) => [shard, command]),
      [[0, encodeTrim(1, { number: trimmed, atMs: 1 })]],
    );
    waiting[0].resolve(replyAt(0));
    await timers.pass(0);
    await timers.pass(2);
    assert.equal(posts, [receipt]);
  }
});

test('a stop waits for every command in flight, and nothing follows them', async () => {
  using timers = new VirtualTimers();
  const { relay, waiting, posts, worker, parcel } = heldRelay();
  relay.carry(worker('a'), [parcel(0, 1), parcel(0, 2)]);
  let stops = 0;
  for (const stopped of [relay.stop(), relay.stop()]) void stopped.then(() => stops++);
  for (const { resolve } of waiting.splice(0)) {
    await timers.pass(0);
    assert.is(stops, 0);
    resolve(replyAt(1));
  }
  await timers.pass(0);
  assert.equal([stops, waiting, posts, timers.count], [2, [], [], 0]);
});

test.run();
