/** The duty cycle of whole replicas in one thread: election, commands, completions, fail-over, reads. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { GroupRunner } from '../../../../src/replica/worker/group-runner.ts';
import { TYPE_QUERY } from '../../../../src/rings/layout.ts';
import { InThreadCluster } from '../../../support/in-thread-cluster.ts';
import { completions, ListMachine, open, put } from '../../../support/list-lane.ts';

const lists = (cluster: InThreadCluster): number[][] => cluster.members.map((m) => (m.machine as ListMachine).list);

const test = suite('replica/worker/scheduler');

test('the preferred member leads, and commands are applied once and in order on every replica', () => {
  const cluster = new InThreadCluster(3, () => new ListMachine());
  cluster.ticks(20);
  assert.is(cluster.leader(), 0);
  const lane = cluster.lane('writes');
  open(cluster, lane, 0);
  for (let i = 0; i < 100; i++) put(lane, i);
  cluster.settle();
  const done = completions(lane, 0);
  assert.is(
    done.reduce((sum, run) => sum + run.count, 0),
    100,
  );
  cluster.ticks(10);
  const expected = Array.from({ length: 100 }, (_, i) => i);
  for (const list of lists(cluster)) assert.equal(list, expected);
  for (const member of cluster.members) assert.equal(member.errors, []);
});

test('after the leader is gone its shards get another, and what was sent again is applied once', () => {
  const cluster = new InThreadCluster(3, () => new ListMachine());
  cluster.ticks(20);
  const lane = cluster.lane('writes');
  open(cluster, lane, 0);
  for (let i = 0; i < 50; i++) put(lane, i);
  cluster.settle();
  const down = new Set([0]);
  cluster.ticks(200, down);
  const leader = cluster.leader(down);
  assert.ok(leader > 0, 'another member leads');
  for (let i = 50; i < 60; i++) put(lane, i);
  lane.writer.route(leader, cluster.members[leader].driver.replica.state.leadershipSerial);
  cluster.settle(down);
  cluster.ticks(10, down);
  const done = completions(lane, leader);
  assert.is(
    done.reduce((sum, run) => sum + run.count, 0),
    60,
  );
  const expected = Array.from({ length: 60 }, (_, i) => i);
  assert.equal(lists(cluster)[leader], expected);
  cluster.ticks(100);
  for (const list of lists(cluster)) assert.equal(list, expected);
});

test('a linearizable read sees everything acknowledged before it', () => {
  const cluster = new InThreadCluster(3, () => new ListMachine());
  cluster.ticks(20);
  const lane = cluster.lane('writes');
  open(cluster, lane, 0);
  for (let i = 0; i < 7; i++) put(lane, i);
  cluster.settle();
  const reads = cluster.lane('reads', 8);
  reads.writer.route(0, cluster.members[0].driver.replica.state.leadershipSerial);
  put(reads, 0, TYPE_QUERY);
  cluster.settle();
  assert.equal(completions(reads, 0), [{ first: 1, count: 1, status: 0, word: 7 }]);
});

test('an idle group quiesces and sends nothing, and its next command is not delayed', () => {
  const cluster = new InThreadCluster(3, () => new ListMachine());
  cluster.ticks(20);
  const isAwake = ({ driver, host }: (typeof cluster.members)[0]): boolean =>
    !driver.replica.state.isQuiesced || host.active.length > 0;
  cluster.ticks(200);
  assert.not(cluster.members.some(isAwake));
  const round = cluster.members[0].driver.replica.confirmedRound;
  cluster.ticks(500);
  assert.is(cluster.members[0].driver.replica.confirmedRound, round);
  const lane = cluster.lane('writes');
  open(cluster, lane, 0);
  put(lane, 1);
  cluster.settle();
  assert.equal(
    lists(cluster).map((list) => list.length),
    [1, 0, 0],
    'chosen before any tick',
  );
  cluster.ticks(200);
  assert.equal(lists(cluster), [[1], [1], [1]]);
});

test('P21: a departing leader proposes a last command after all its others, and nothing after that', () => {
  const cluster = new InThreadCluster(3, () => new ListMachine());
  cluster.ticks(20);
  const lane = cluster.lane('writes');
  open(cluster, lane, 0);
  for (let i = 0; i < 50; i++) put(lane, i);
  const [group] = cluster.members[0].host.groups as [GroupRunner];
  const { state } = cluster.members[0].driver.replica;
  const ballot = state.promisedBallot;
  group.leaveWith(new Uint8Array(new Int32Array([999, 0]).buffer), 2);
  for (let i = 50; i < 60; i++) put(lane, i);
  cluster.settle();
  cluster.ticks(5);
  assert.equal([cluster.leader(), state.isLeaving], [2, true]);
  const { leadershipSerial, promisedBallot } = cluster.members[2].driver.replica.state;
  assert.ok(promisedBallot > ballot);
  lane.writer.route(2, leadershipSerial);
  cluster.settle();
  cluster.ticks(10);
  const applied = lists(cluster)[1] as number[];
  assert.is(applied.length, 61);
  const last = applied.indexOf(999);
  assert.equal(
    applied.filter((value) => value !== 999),
    Array.from({ length: 60 }, (_, i) => i),
  );
  assert.ok(last >= 0, 'it took effect');
  for (const list of lists(cluster)) assert.equal(list, applied);
});

test('a closing leader waits until its proposals are chosen, so that its successor needs only one campaign', () => {
  const cluster = new InThreadCluster(3, () => new ListMachine());
  cluster.ticks(20);
  const lane = cluster.lane('writes');
  open(cluster, lane, 0);
  for (let i = 0; i < 50; i++) put(lane, i);
  cluster.turn();
  (cluster.members[0].host.groups[0] as GroupRunner).leave();
  for (let i = 50; i < 60; i++) put(lane, i);
  cluster.settle();
  const leader = cluster.leader();
  assert.ok(leader > 0, 'before any tick');
  const { state } = cluster.members[leader].driver.replica;
  assert.is(state.lastAttempt, 1, 'it campaigned once');
  lane.writer.route(leader, state.leadershipSerial);
  cluster.settle();
  cluster.ticks(10);
  for (const list of lists(cluster))
    assert.equal(
      list,
      Array.from({ length: 60 }, (_, i) => i),
    );
});

test('quiesced members are notified of a lost link, and elect another leader', () => {
  const cluster = new InThreadCluster(3, () => new ListMachine());
  cluster.ticks(300);
  const down = new Set([0]);
  for (const { host } of cluster.members.slice(1)) host.suspect(0);
  cluster.ticks(50, down);
  assert.ok(cluster.leader(down) > 0);
});

test('a stopping group notifies its snapshot manager, whose permit other groups wait for', () => {
  const cluster = new InThreadCluster(1, () => new ListMachine());
  const { host } = cluster.members[0];
  const [group] = host.groups as [GroupRunner];
  let stops = 0;
  Object.defineProperty(group, 'snapshots', { value: { work: () => 0, stop: () => ++stops } });
  host.stop(group, new Error('the machine threw'));
  host.stop(group, new Error('again'));
  assert.is(stops, 1);
});

test('a batch is submitted to the device before earlier ones are applied, and a single command after them', () => {
  for (const [commands, appliedAtSubmit] of [
    [1000, 0],
    [1, 1],
  ]) {
    const cluster = new InThreadCluster(3, () => new ListMachine());
    cluster.ticks(20);
    const lane = cluster.lane('writes');
    open(cluster, lane, 0);
    put(lane, -1);
    cluster.turn();
    for (let i = 0; i < commands; i++) put(lane, i);
    for (const { host, machine } of cluster.members) {
      const { list } = machine as ListMachine;
      const submit = host.log.submit.bind(host.log);
      const applied: number[] = [];
      host.log.submit = (isAlone) => applied.push(list.length) && submit(isAlone);
      host.doWork();
      assert.equal([applied[0], list.length], [appliedAtSubmit, 1]);
    }
  }
});

test.run();
