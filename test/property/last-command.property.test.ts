/**
 * Tests a leadership transfer with a last command (P21) while clients keep sending. Every command must still be applied
 * once and in order.
 */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { GroupRunner } from '../../src/replica/worker/group-runner.ts';
import { effort } from '../support/effort.ts';
import { InThreadCluster } from '../support/in-thread-cluster.ts';
import { ListMachine, open, put } from '../support/list-lane.ts';

const LAST = 999_999;

const test = suite('property: last command');

test('P21: a last command is applied once, after all other commands of its leader', async () => {
  const plan = fc.record({ before: fc.nat(200), after: fc.nat(200), turns: fc.nat(4), to: fc.constantFrom(1, 2) });
  await fc.assert(
    fc.property(plan, ({ before, after, turns, to }) => {
      const cluster = new InThreadCluster(3, () => new ListMachine());
      cluster.ticks(20);
      const lane = cluster.lane('writes');
      open(cluster, lane, 0);
      const { state } = cluster.members[0].driver.replica;
      for (let i = 0; i < before; i++) put(lane, i);
      for (let turn = 0; turn < turns; turn++) cluster.turn();
      (cluster.members[0].host.groups[0] as GroupRunner).leaveWith(
        new Uint8Array(new Int32Array([LAST, 0]).buffer),
        to,
      );
      for (let i = 0; i < after; i++) put(lane, before + i);
      cluster.settle();
      assert.ok(state.isLeaving);
      const ended = (cluster.members[0].machine as ListMachine).list.length;
      cluster.ticks(5);
      assert.is(cluster.leader(), to);
      lane.writer.route(to, cluster.members[to].driver.replica.state.leadershipSerial);
      cluster.settle();
      cluster.ticks(10);
      for (const { machine } of cluster.members) {
        const { list } = machine as ListMachine;
        assert.is(list.indexOf(LAST), ended - 1);
        assert.equal(
          list.filter((value) => value !== LAST),
          Array.from({ length: before + after }, (_, i) => i),
        );
      }
    }),
    { numRuns: effort(8, 20) },
  );
});

test.run();
