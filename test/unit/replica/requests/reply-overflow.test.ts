/** Replies that wait for their client outside the session's memory. */
import { setImmediate as turn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ReplyStore } from '../../../../src/replica/apply/reply-store.ts';
import { ReplyOverflow } from '../../../../src/replica/requests/reply-overflow.ts';
import { REPLY_HEADER_BYTES, REPLY_OK } from '../../../../src/rings/layout.ts';
import { until } from '../../../support/until.ts';
import { FakeGroup } from '../../coordinator/calls/fake-group.ts';
import { FakeCluster } from '../../handles/fake-cluster.ts';

const LENGTH = 60_000;
const RUN_BYTES = 1 << 16;

function storeOf(count: number): ReplyStore {
  const store = new ReplyStore();
  store.reset();
  for (let number = 1; number <= count; number++)
    store.append(new Int32Array(LENGTH / 4).fill(number), LENGTH, REPLY_OK);
  return store;
}

const test = suite('replica/requests/reply-overflow');

test('runs are held in order until the client has them, and read from any number on', () => {
  const store = storeOf(3);
  const held = new ReplyOverflow();
  assert.equal([held.end, held.from(1)], [0, undefined]);
  held.take(store, 3 * RUN_BYTES);
  held.take(store, 3 * RUN_BYTES);
  assert.is(held.end, 4);
  for (let number = 1; number <= 3; number++) {
    const run = held.from(number);
    assert.equal([run?.first, run?.count], [number, 4 - number]);
    assert.is(run?.words[REPLY_HEADER_BYTES / 4], number);
  }
  held.settle(3);
  assert.equal([held.end, held.from(4)], [4, undefined]);
  held.settle(4);
  assert.is(held.end, 0);
});

test('no replies are held for a closed lane, even if its session continues', () => {
  const group = new FakeGroup();
  group.elect(0);
  const lane = group.lane();
  lane.route(0, group.serial);
  group.work();
  lane.poll(() => {}, 1);
  group.work();
  const { sessions, taps } = group.replicas[0];
  const replies = sessions.replies(sessions.lookup(taps[0].reader.session));
  assert.is(replies.owner, taps[0]);
  taps[0].leave(sessions);
  assert.is(replies.owner, undefined);
});

test('held replies are bounded, and their space is reclaimed', () => {
  const store = storeOf(0);
  const held = new ReplyOverflow();
  const reply = new Int32Array(LENGTH / 4);
  store.owner = { wantedNumber: 1, keep: () => held.take(store, 1) };
  for (let n = 0; n < 1500; n++) store.append(reply, LENGTH, REPLY_OK);
  const { end } = held;
  assert.ok(end > 1000 && end < 1200, `${end - 1} replies`);
  held.settle(end);
  held.take(store, 1);
  assert.is(held.end, store.oldestNumber + 1);
});

test('many long replies of one value all arrive, and later commands continue', () =>
  FakeCluster.run(async ({ cluster, groups }) => {
    for (const { machine } of groups[0].replicas) {
      const apply = machine.apply.bind(machine);
      machine.apply = (command, reply) => {
        apply(command, reply);
        reply.length = 16_000;
      };
    }
    const commands = Array.from({ length: 600 }, (_, i) => Uint8Array.of(i, i >> 8, 0, 0));
    for (let round = 0; round < 2; round += 1) {
      const replies = await Promise.all(commands.map((command) => cluster.propose('a', command)));
      assert.equal(
        replies.map((reply) => reply.slice(0, 4)),
        commands,
      );
    }
  }));

test('no reply is lost if the leader changes while more are pending than a session stores', () =>
  FakeCluster.run(async ({ cluster, groups }) => {
    const group = groups[0];
    for (const { machine } of group.replicas) {
      const apply = machine.apply.bind(machine);
      machine.apply = (command, reply) => {
        apply(command, reply);
        reply.length = 16_000;
      };
    }
    await cluster.propose('a', Uint8Array.of(0, 0, 0, 0));
    const commands = Array.from({ length: 1000 }, (_, i) => Uint8Array.of(i, i >> 8, 1, 0));
    const answered = Promise.all(commands.map((command) => cluster.propose('a', command)));
    const { machine } = group.replicas[2];
    await until(() => machine.applied.size > commands.length / 2);
    // To a follower that has applied them, and back to who gave some of them before.
    for (const replica of [1, 0]) {
      group.elect(replica);
      for (let turns = 0; turns < 3; turns++) await turn();
    }
    assert.equal(
      (await answered).map((reply) => reply.slice(0, 4)),
      commands,
    );
  }));

test.run();
