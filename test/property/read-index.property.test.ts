/**
 * Tests read indexes under any order of requests, losses and responses. A read must never use the response to an
 * earlier request (X1, X2, X6).
 */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../src/base/prng.ts';
import { READ_INDEX, READ_INDEX_ANSWER, READ_INDEX_REPLY, READ_INDEX_SERIAL } from '../../src/paxos/message.ts';
import { READ_BY_ROUND, ReadIndex } from '../../src/paxos/read-index.ts';
import { drain, makeState, message } from '../support/core.ts';
import { CoreGroup, without } from '../support/core-group.ts';

const test = suite('property: read-index');

test('X1, X2, X6, X13: local and relayed reads get an index that the leader issued after they arrived', async () => {
  const step = fc.tuple(fc.constantFrom('read', 'pass on', 'answer', 'answer', 'lose', 'wait', 'stray'), fc.nat(9));
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 80 }), fc.boolean(), (steps, isFar) => {
      const state = makeState();
      state.roundTripsUs.fill(isFar ? 60_000 : 100);
      state.leaderHint = 1;
      const reads = new ReadIndex(state, new Prng(1));
      reads.onTick();
      /** The leader's index grows with every event, so it shows the order of events. */
      let now = 0;
      let nonce = 0;
      const underWay: { serial: number; nonce: number }[] = [];
      const own: { serial: number; at: number }[] = [];
      const passedAt = new Map<number, number>();
      // An earlier run with the same seed has sent a request with the same nonce, at a later reading of its clock.
      const earlier = makeState();
      earlier.leaderHint = 1;
      earlier.clock[0] = state.clock[0] + 1000;
      new ReadIndex(earlier, new Prng(1)).request(READ_BY_ROUND);
      const [{ aux, aux2 }] = drain(earlier.outbox);
      const take = (): void => {
        for (const { kind, aux, aux2, commit } of drain(state.outbox)) {
          if (kind === 'READ_INDEX') underWay.push({ serial: aux, nonce: aux2 });
          else assert.ok(commit > (passedAt.get(aux) ?? Number.POSITIVE_INFINITY), 'X6');
        }
      };
      for (const [verb, which] of steps) {
        now += 1;
        if (verb === 'read') own.push({ serial: reads.request(READ_BY_ROUND), at: now });
        else if (verb === 'stray') reads.onReply(message(READ_INDEX_REPLY, { slot: READ_BY_ROUND, aux, aux2 }));
        else if (verb === 'wait') {
          state.tick += state.timing.retryTicks;
          reads.onTick();
        } else if (verb === 'pass on') {
          nonce += 1;
          passedAt.set(nonce, now);
          const question = message(READ_INDEX, { from: 2, slot: READ_BY_ROUND, aux2: 7 });
          question[READ_INDEX_SERIAL] = nonce;
          reads.passOn(question);
        } else if (underWay.length > 0) {
          const [asked] = underWay.splice(which % underWay.length, 1);
          if (verb === 'lose') continue;
          const answer = message(READ_INDEX_REPLY, { slot: READ_BY_ROUND, aux: asked?.serial, aux2: asked?.nonce });
          answer[READ_INDEX_ANSWER] = now;
          reads.onReply(answer);
        }
        take();
        if (verb === 'read' && isFar) assert.is(underWay.at(-1)?.serial, own.at(-1)?.serial, 'X13');
        for (const { serial, at } of own)
          if (reads.answered(READ_BY_ROUND) >= serial) assert.ok(reads.indexOf(READ_BY_ROUND) > at, 'X2');
      }
    }),
    { numRuns: 300 },
  );
});

test('X7, X8, X9: across leader changes, an index covers all that any member had committed before the read', async () => {
  const step = fc.tuple(fc.constantFrom('read', 'write', 'transfer', 'deliver', 'lose', 'isolate'), fc.nat(59));
  let answered = 0;
  await fc.assert(
    fc.property(fc.constantFrom(3, 5), fc.array(step, { minLength: 80, maxLength: 200 }), (members, steps) => {
      const group = new CoreGroup(members);
      const reads = new Set<{ member: number; serial: number; needs: number }>();
      for (const [verb, which] of steps) {
        const member = which % members;
        const leader = group.replicas.findIndex((replica) => replica.canPropose);
        if (verb === 'read') {
          const needs = Math.max(...group.replicas.map((replica) => replica.commitWatermark));
          reads.add({ member, needs, serial: group.act(member, (one) => one.requestReadIndex(READ_BY_ROUND)) });
        } else if (verb === 'write' && group.replicas[member].canPropose) group.propose(member);
        else if (verb === 'transfer' && leader >= 0) group.act(leader, (one) => one.transfer(member));
        else if (verb === 'isolate') group.settle(without(member));
        else if (verb === 'lose') group.network.splice(which % group.network.length, 1);
        else for (const one of group.network.splice(which % group.network.length, 1)) group.deliver(one);
        group.tick(member);
        for (const read of reads) {
          const index = group.replicas[read.member].reads;
          if (index.answered(READ_BY_ROUND) < read.serial) continue;
          assert.ok(index.indexOf(READ_BY_ROUND) >= read.needs);
          reads.delete(read);
          answered += 1;
        }
      }
    }),
  );
  assert.ok(answered > 100, `${answered} reads were answered`);
});

test('X10: in any order of messages, a follower reaches its read index without a tick', async () => {
  const orders = fc.iterator(fc.nat(20), { minLength: Number.POSITIVE_INFINITY });
  await fc.assert(
    fc.property(fc.boolean(), orders, (isHeld, order) => {
      const group = new CoreGroup(3);
      const follower = group.replicas[1];
      group.propose();
      if (isHeld) group.replicas[0].holdReads();
      const serial = group.act(1, () => follower.requestReadIndex(READ_BY_ROUND));
      while (group.network.length > 0)
        group.deliver(group.network.splice(order.next().value! % group.network.length, 1)[0]);
      assert.is(follower.reads.answered(READ_BY_ROUND), serial);
      assert.ok(follower.commitWatermark >= follower.reads.indexOf(READ_BY_ROUND));
    }),
  );
});

test.run();
