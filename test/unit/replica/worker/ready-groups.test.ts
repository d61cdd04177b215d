/** A worker visits only the groups that have work, and its quiet groups tick in turns without any effect on their timing. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../../src/base/prng.ts';
import { TERMS_FROM } from '../../../../src/base/rules.ts';
import type { LaneClient } from '../../../../src/coordinator/calls/lane-client.ts';
import { GroupQueue } from '../../../../src/replica/worker/group-queue.ts';
import type { GroupRunner } from '../../../../src/replica/worker/group-runner.ts';
import { TURN_TICKS_MAX } from '../../../../src/replica/worker/tick-turn.ts';
import { StatusReader } from '../../../../src/rings/status-block.ts';
import { ShardedWorkers, send, takeReplies } from '../../../support/sharded-workers.ts';

const SHARDS = 12;
const groupsOf = ({ workers }: ShardedWorkers): GroupRunner[] => workers.flatMap(({ host }) => host.groups);

/** Counts the calls of a method on each object. */
function count<Name extends string>(objects: Record<Name, (...args: never[]) => unknown>[], name: Name): number[] {
  const counts = objects.map(() => 0);
  for (const [i, object] of objects.entries()) {
    const method = object[name].bind(object);
    object[name] = (...args) => {
      counts[i] += 1;
      return method(...args);
    };
  }
  return counts;
}

const test = suite('replica/worker: ready groups');

test('a queue lists each added group once, in the order of the ids', () => {
  const queue = new GroupQueue([1, 31, 32, 95].map((groupId) => ({ groupId })));
  const take = (...ids: number[]): number[] => {
    for (const id of ids) queue.add(id);
    queue.take();
    return queue.taken.slice(0, queue.count).map(({ groupId }) => groupId);
  };
  assert.equal([take(), take(95, 31, 95, 1), take()], [[1, 31, 32, 95], [1, 31, 95], []]);
});

for (const replicas of [1, 3])
  test(`with ${replicas} replicas, commands are answered without a tick, and no other shard is visited`, async () => {
    using cluster = await new ShardedWorkers().start(replicas, SHARDS);
    const lanes = cluster.openLanes();
    cluster.pass(7);
    const visits = count(groupsOf(cluster), 'execute');
    for (let n = 0; n < 3; n++) {
      send(lanes[5]);
      assert.not(lanes[5].hasNews);
      cluster.settle();
      assert.equal([lanes[5].hasNews, takeReplies(lanes[5])], [true, 1]);
    }
    assert.ok(visits.every((times, i) => times > 0 === (i % SHARDS === 5)));
  });

test('replies that did not fit their ring follow without a tick or a ring of the client', async () => {
  using cluster = await new ShardedWorkers().start(3, SHARDS);
  const [lane] = cluster.openLanes(1 << 12);
  for (let n = 0; n < 1000; n++) send(lane);
  let rounds = 0;
  do cluster.settle();
  while (takeReplies(lane) > 0 && ++rounds > 0);
  assert.equal([lane.inFlight, rounds > 1], [0, true]);
});

test('a held leader takes its waiting command in the first iteration after the hold', async () => {
  using cluster = await new ShardedWorkers().start(3, SHARDS);
  const [lane] = cluster.openLanes();
  let holds = true;
  Object.assign(groupsOf(cluster)[0].driver, { pacer: { holds: () => holds } });
  send(lane);
  cluster.pass(7);
  assert.is(takeReplies(lane), 0);
  holds = false;
  cluster.settle();
  assert.is(takeReplies(lane), 1);
});

async function startWithTerms(): Promise<ShardedWorkers> {
  const cluster = await new ShardedWorkers().start(3, SHARDS);
  for (const { host } of cluster.workers) host.agreeOnMachine({ isAgreed: true, rules: TERMS_FROM });
  cluster.openLanes();
  cluster.pass(7);
  return cluster;
}

/** Makes the replica of `to` the leader of shard 0, without a tick. */
function transfer(cluster: ShardedWorkers, from: number, to: number): void {
  cluster.workers[from].host.group(0)?.driver.transfer(to, true);
  cluster.settle();
  assert.ok(cluster.workers[to].host.groups[0].driver.replica.isLeader);
}

test('a leader whose opening found no room proposes it as soon as there is room', async () => {
  using cluster = await startWithTerms();
  const { driver } = cluster.workers[1].host.groups[0];
  const { term } = driver.applier;
  driver.canPropose = () => false;
  transfer(cluster, 0, 1);
  assert.is(driver.applier.term, term);
  Reflect.deleteProperty(driver, 'canPropose');
  cluster.settle();
  assert.is(driver.applier.term, term + 1);
});

test('a leader that first drops the transfer of its earlier leadership opens its term without a tick', async () => {
  using cluster = await startWithTerms();
  const [group] = cluster.workers[1].host.groups;
  transfer(cluster, 0, 1);
  cluster.pass(7);
  group.driver.canPropose = () => false;
  group.leaveWith(new Uint8Array(8), 2);
  transfer(cluster, 1, 2);
  cluster.pass(7);
  Reflect.deleteProperty(group.driver, 'canPropose');
  const { term } = group.driver.applier;
  transfer(cluster, 2, 1);
  assert.is(group.driver.applier.term, term + 1);
});

test('an expiry between two ticks is logged by the first iteration after it', async () => {
  using cluster = await new ShardedWorkers().start(3, SHARDS);
  const [lane] = cluster.openLanes();
  const { applier } = groupsOf(cluster)[0].driver;
  send(lane);
  cluster.settle();
  const dueMs = applier.logTimeMs + 73;
  Object.defineProperty(applier, 'dueMs', { value: dueMs });
  cluster.workers[0].host.group(0);
  cluster.pass(7);
  cluster.nowMs += 3;
  cluster.workers[0].ports.readClock();
  cluster.settle();
  assert.is(applier.logTimeMs, dueMs);
});

test('the contracts notice work that was given to a group behind the scheduler', async () => {
  using cluster = await new ShardedWorkers().start(1, SHARDS);
  cluster.openLanes();
  cluster.settle();
  groupsOf(cluster)[3].afterSlot(() => {});
  cluster.settle();
  assert.match(cluster.warnings.join(), /shard 3 stopped.*not ready must have no work/);
});

test('a quiet group is visited only in its turns, unless it leads and something waits for its time', async () => {
  using cluster = await new ShardedWorkers().start(3, SHARDS);
  cluster.openLanes();
  const drivers = groupsOf(cluster).map(({ driver }) => driver);
  Object.defineProperty(drivers[0].applier, 'dueMs', { value: 30_000 });
  cluster.pass(20);
  const visits = count(groupsOf(cluster), 'execute');
  cluster.pass(4 * TURN_TICKS_MAX);
  assert.equal(visits, [4 * TURN_TICKS_MAX, ...new Array(3 * SHARDS - 1).fill(4)]);
});

/** Passes ticks with a command before each, and returns the numbers of reports and of ticks of each replica of shard 0. */
function passBusy(cluster: ShardedWorkers, lane: LaneClient, ticks: number): { reports: number[]; ticks: number[] } {
  const groups = cluster.running.map(({ host }) => host.groups[0]);
  const reports = count(groups, 'tickServices');
  const coreTicks = count(
    groups.map(({ driver }) => driver.replica),
    'tick',
  );
  for (let n = 0; n < ticks; n++) {
    send(lane);
    // One iteration each, so that every tick finds a slot in flight.
    for (const { host } of cluster.running.toReversed()) host.doWork();
    cluster.workers[0].host.doWork();
    cluster.pass(1);
    takeReplies(lane);
  }
  return { reports: [...reports], ticks: [...coreTicks] };
}

test('a busy group misses no tick but is reported only in its turns, until it stops applying slots', async () => {
  using cluster = await new ShardedWorkers().start(3, SHARDS);
  const [lane] = cluster.openLanes();
  passBusy(cluster, lane, TURN_TICKS_MAX);
  const ticks = 2 * TURN_TICKS_MAX;
  assert.equal(passBusy(cluster, lane, ticks), { reports: [2, 2, 2], ticks: [ticks, ticks, ticks] });
  for (const worker of cluster.workers.slice(1)) cluster.stalled.add(worker);
  passBusy(cluster, lane, TURN_TICKS_MAX);
  assert.equal(passBusy(cluster, lane, 10), { reports: [10], ticks: [10] });
});

test('a busy leader has a turn at every tick if something waits for its time', async () => {
  using cluster = await new ShardedWorkers().start(3, SHARDS);
  const [lane] = cluster.openLanes();
  Object.defineProperty(groupsOf(cluster)[0].driver.applier, 'dueMs', { value: 30_000 });
  passBusy(cluster, lane, TURN_TICKS_MAX);
  assert.equal(passBusy(cluster, lane, TURN_TICKS_MAX).reports, [TURN_TICKS_MAX, 1, 1]);
});

test('a late worker reports every group, also if its turn is the second of two ticks', async () => {
  for (const offset of [10, 11]) {
    using cluster = await new ShardedWorkers().start(3, SHARDS);
    cluster.openLanes();
    cluster.pass(offset);
    const reports = count(
      groupsOf(cluster).flatMap(({ reporter }) => reporter ?? []),
      'report',
    );
    cluster.pass(4 * TURN_TICKS_MAX, 2);
    assert.ok(Math.min(...reports) >= 3 && Math.max(...reports) <= 5, `${reports}`);
  }
});

/** Returns the roles, rounds, commits and leases after each tick of a run in which the leaders' worker stalls. */
async function trace(takesTurns: boolean, isSuspected: boolean): Promise<{ lines: string[]; turns: number }> {
  const statuses: StatusReader[] = [];
  using cluster = await new ShardedWorkers().start(3, SHARDS, ({ logs }) => {
    for (const { status } of logs[0].groups) statuses.push(new StatusReader(status));
  });
  const groups = groupsOf(cluster);
  if (!takesTurns) for (const { turn } of groups) turn.rest = () => {};
  const turns = count(
    groups.map(({ driver }) => driver),
    'onTick',
  );
  const [lanes, prng, lines, end] = [cluster.openLanes(), new Prng(1), [] as string[], new Float64Array(1)];
  for (let tick = 0; tick < 200; tick++) {
    if (tick < 32) send(prng.pick(lanes));
    if (tick > 33 && tick < 39) cluster.workers[0].host.group(tick % SHARDS)?.driver.beginReadRound();
    if (tick === 43) cluster.stalled.add(cluster.workers[0]);
    if (tick === 46 && isSuspected) for (const { host } of cluster.running) host.suspect(0);
    if (tick === 150) cluster.stalled.clear();
    cluster.pass(1);
    for (const [i, { driver }] of groups.entries()) {
      const { role, promisedBallot, commitWatermark, isQuiesced } = driver.replica.state;
      driver.replica.writeLeaseEnd(end, 0);
      const lease = end[0] > cluster.nowMs ? end[0] : 0;
      if (tick === 40) assert.is(lease > 0, i < SHARDS);
      lines.push(
        `${[tick, i, statuses[i].leaderHint, role, promisedBallot, commitWatermark, isQuiesced, driver.replica.confirmedRound, lease]}`,
      );
    }
  }
  assert.is(groups.slice(SHARDS).filter(({ driver }) => driver.replica.isLeader).length, SHARDS);
  assert.equal(cluster.warnings, []);
  return { lines, turns: turns.reduce((sum, each) => sum + each) };
}

for (const isSuspected of [false, true])
  test(`Z6: turns move no heartbeat, lease or election by a tick, ${isSuspected ? 'with' : 'without'} a suspicion`, async () => {
    const [inTurns, together] = [await trace(true, isSuspected), await trace(false, isSuspected)];
    for (const [i, line] of inTurns.lines.entries()) assert.is(line, together.lines[i]);
    assert.ok(inTurns.turns < 0.8 * together.turns, `${inTurns.turns} of ${together.turns}`);
  });

test.run();
