/** Wherever a slot pauses, and whatever the thread does meanwhile, a machine reaches the same state and replies. */

import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine } from '../../src/machine/define-machine.ts';
import type { StoreContext } from '../../src/machine/definition/machine-definition.ts';
import { refusal } from '../../src/machine/definition/refusal.ts';
import { TimeSlice } from '../../src/replica/apply/time-slice.ts';
import { encodeTrim } from '../../src/wire/kv/message-commands.ts';
import { ABE, ANN, BOB, MessageShard, withSmallBacklog } from '../support/message-shards.ts';

const test = suite('property: paused slots');
type Order = { timers: number; sends: number; hops: number; fails: boolean };
const clock = { ms: new Float64Array(1), read: (): void => {} };

/** Each call takes a millisecond, and leaves its random number and its time in the state. */
function run(
  state: { get(name: string): unknown; put(name: string, value: unknown): unknown },
  order: Order,
  context: StoreContext,
) {
  clock.ms[0] += 1;
  const next = { timers: 0, sends: order.hops > 0 ? 1 : 0, hops: order.hops - 1, fails: false };
  for (let i = 0; i < order.timers; i++) context.setTimer(`t${i}`, 1, next);
  for (let i = 0; i < order.sends; i++) context.send(context.key === BOB ? ANN : BOB, next);
  if (order.fails) throw refusal('NO');
  state.put('trace', [(state.get('trace') as number[] | undefined)?.[1] ?? 0, context.random(), context.logTimeMs]);
  return state.get('trace');
}

const MACHINE = withSmallBacklog(
  defineMachine({
    state: 'store',
    apply: run,
    onTimer: (state, { value }, context) => run(state, value as Order, context),
    query: () => 0,
  }),
);

/** Makes `shard` pause after every `sliceMs`. Its value then moves, and `meanwhile` runs. */
function pausing(shard: MessageShard, sliceMs: number, meanwhile: () => void): MessageShard {
  const { applier } = shard;
  const slice = new TimeSlice(clock, sliceMs);
  const applyValue = applier.applyValue.bind(applier);
  Object.assign(applier, { slice }).applyValue = (bytes, _words, offset, length, slot) => {
    for (let at = 0; at === 0 || applier.phase === 'paused'; at += 8) {
      const moved = new Uint8Array(at + length + 8);
      moved.set(bytes.subarray(offset, offset + length), at);
      const [before, beganMs] = [[applier.digest, applier.commands], clock.ms[0]];
      slice.reset();
      applyValue(moved, new Int32Array(moved.buffer), at, length, slot, true);
      assert.ok(clock.ms[0] - beganMs <= sliceMs + 4, 'a call has overrun its slice');
      moved.fill(0xee);
      if (applier.phase !== 'paused') break;
      assert.equal([applier.digest, applier.commands], before);
      meanwhile();
    }
  };
  return shard;
}

/** The digest covers the replies. Their stored form ends with padding, which differs between replicas. */
const imageOf = ({ applier, machine }: MessageShard): Buffer =>
  Buffer.concat([
    Buffer.from(`${applier.digest} ${applier.commands}`),
    ...Array.from(machine.snapshot(), (chunk) => chunk.slice()),
  ]);

test('commands, timers, messages and deferred messages give the same image with and without pauses', async () => {
  const order = fc.record({ timers: fc.nat(12), sends: fc.nat(12), hops: fc.nat(2), fails: fc.boolean() });
  const step = fc.record({ orders: fc.array(order, { maxLength: 12 }), source: fc.nat(1), relays: fc.boolean() });
  let pauses = 0;
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 10 }), fc.integer({ min: 1, max: 5 }), (steps, sliceMs) => {
      const create = (shard: number): MessageShard => new MessageShard(MACHINE, shard).withLatestRules();
      const [whole, others] = [
        [create(0), create(1)],
        [create(0), create(1)],
      ];
      const meanwhile = (): void => {
        pauses += 1;
        others[0].logTimeMs += 2;
        others[0].apply(others[0].protocol.encodeCommand(ANN, { timers: 1, sends: 1, hops: 0 }));
        others[0].relayTo(others[1]);
      };
      const paused = [0, 1].map((shard) => pausing(create(shard), sliceMs, meanwhile));
      for (const { orders, source, relays } of steps) {
        const [from, to] = [whole[source], whole[1 - source]];
        for (const shard of [...whole, ...paused]) shard.logTimeMs += 2;
        const commands = orders.map((each, i) =>
          from.protocol.encodeCommand(source === 1 ? BOB : [ANN, ABE][i % 2], each),
        );
        for (const shard of [from, paused[source]]) shard.apply(...commands);
        for (const delivery of relays ? from.collect(to.shard, 1 << 16) : []) {
          const { cursor, deferred } = to.run(delivery);
          paused[to.shard].apply(delivery);
          for (const shard of [from, paused[source]]) shard.apply(encodeTrim(to.shard, cursor, deferred));
        }
      }
      for (const shard of [0, 1]) {
        assert.ok(imageOf(paused[shard]).equals(imageOf(whole[shard])));
        assert.is(paused[shard].applier.fruitfulBatches, whole[shard].applier.fruitfulBatches);
      }
    }),
    { numRuns: 25 },
  );
  assert.ok(pauses > 0);
});

test('a snapshot replaces a paused slot', () => {
  const [source, target] = [0, 0].map((shard) => new MessageShard(MACHINE, shard).withLatestRules());
  const commands = [ANN, ANN, ABE].map((key) => source.protocol.encodeCommand(key, { timers: 3, sends: 1, hops: 0 }));
  source.apply(...commands);
  let isRestored = false;
  pausing(target, 1, () => {
    if (isRestored) return;
    isRestored = true;
    const image = Array.from({ [Symbol.iterator]: () => source.applier.image() }, (chunk) => chunk.slice());
    for (const _step of target.applier.restore(image.values()));
  }).apply(...commands);
  for (const shard of [source, target]) {
    shard.logTimeMs += 2;
    shard.apply(...commands);
  }
  assert.ok(isRestored && imageOf(target).equals(imageOf(source)));
});

test.run();
