/** The calls of one thread to several shards: when they leave, and in which order their promises resolve. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { laneOutbox, PUBLISH_CALLS } from '../../../../src/api/lane-outbox.ts';
import { KEPT_TICKETS, ReplyOrder } from '../../../../src/api/reply-order.ts';
import { PolledLanes } from '../../../../src/coordinator/calls/polled-lanes.ts';
import { bytes, type Fixture, jobEnd, open, turn } from './proposals-fixture.ts';

function openShards(count: number) {
  const [shards, polled, order] = [Array.from({ length: count }, () => open()), new PolledLanes(), [] as number[]];
  for (const { proposals } of shards) {
    proposals.onUse = () => polled.add(proposals);
    proposals.onUse();
  }
  let calls = 0;
  const call = (shard: number): void => {
    const number = calls++;
    void shards[shard].proposals.propose(bytes(1)).then(() => order.push(number));
  };
  const answer = async (some: readonly Fixture[]): Promise<number[]> => {
    await jobEnd();
    for (const { group } of some) group.work();
    polled.poll();
    await turn();
    return order.splice(0);
  };
  return { shards, order, call, answer, published: () => shards.map(({ proposals }) => proposals.lane.inFlight) };
}

const test = suite('coordinator/calls/several-lanes');

test('the promises of one poll resolve in call order, also after the tables have grown', async () => {
  const { shards, call, answer } = openShards(3);
  const numbers = Array.from({ length: 400 }, (_, n) => n);
  for (const n of numbers) call((n * n + (n >> 1)) % 3);
  assert.equal(await answer(shards), numbers);
});

test('a reply does not wait for an earlier call to a silent shard', async () => {
  const { shards, call, answer } = openShards(2);
  for (const shard of [0, 1, 0, 1]) call(shard);
  assert.equal(await answer([shards[1]]), [1, 3]);
  assert.equal(await answer([shards[0]]), [0, 2]);
});

test('a receiver that resolves its promise itself keeps its place in its shard', async () => {
  const { shards, order, call, answer } = openShards(2);
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  void promise.then(() => order.push(-1));
  call(0);
  shards[0].proposals.send(bytes(1), { reply: () => resolve(), fail: reject }, undefined);
  call(0);
  assert.equal(await answer(shards), [0, -1, 1]);
});

test('whatever the tickets, each promise resolves once, and those of a lane in order', async () => {
  const near = fc.constantFrom(0, KEPT_TICKETS, 2 ** 29, 2 ** 30);
  const ticket = fc.tuple(near, fc.integer({ min: -4, max: 4 })).map(([base, more]) => (base + more) & (2 ** 30 - 1));
  const replies = new ReplyOrder();
  await fc.assert(
    fc.property(fc.array(fc.array(ticket), { maxLength: 4 }), (lanes) => {
      const resolved = lanes.map((): number[] => []);
      for (const [lane, tickets] of lanes.entries()) {
        replies.beginLane();
        for (const [place, one] of tickets.entries()) {
          replies.select(one, { keepsOrder: true });
          replies.resolve((value: number) => resolved[lane].push(value), place);
        }
      }
      replies.end();
      assert.equal(
        resolved,
        lanes.map((tickets) => [...tickets.keys()]),
      );
    }),
    { numRuns: 500 },
  );
});

test('a long burst leaves for all shards together, in larger parts than for one shard', async () => {
  const { call, published } = openShards(4);
  for (let n = 1; n < 2 * PUBLISH_CALLS; n++) call(n % 4);
  assert.equal(published(), [0, 0, 0, 0]);
  for (let n = 0; n < 5; n++) call(n % 4);
  assert.equal(published(), Array(4).fill(PUBLISH_CALLS / 2));
  await jobEnd();
  assert.equal(published(), Array(4).fill(PUBLISH_CALLS / 2 + 1));
});

test('held calls leave at their release', () => {
  const { call, published } = openShards(1);
  laneOutbox.hold();
  for (let n = 0; n <= PUBLISH_CALLS; n++) call(0);
  assert.equal(published(), [0]);
  laneOutbox.release();
  assert.equal(published(), [PUBLISH_CALLS + 1]);
});

test.run();
