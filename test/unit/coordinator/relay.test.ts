/** When the relay pauses, and what it logs about messages that wait. The test plays the clock and both shards. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Relay } from '../../../src/coordinator/relay.ts';
import {
  DELIVER_HEADER_BYTES,
  DONE,
  encodeReport,
  HELD,
  NONE_DEFERRED,
} from '../../../src/machine/kv/protocol/message-commands.ts';
import { encodeNumbers } from '../../../src/machine/kv/protocol/message-format.ts';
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
    relay.carry({ post: () => (isFree = true) }, 0, [{ target: 1, commands, oldestMs }]);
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
  const parcels = [1, 2].map((target) => ({ target, commands, oldestMs: Date.now() }));
  await new Promise((post) => relay.carry({ post }, 0, parcels));
  await timers.pass(9999);
  assert.equal([warnings, timers.count], [[], 1]);
  await timers.pass(1);
  assert.is(warnings.length, 1);
  assert.match(warnings[0], /from shard 0 to shard 2 .* does not answer/);
});

test.run();
