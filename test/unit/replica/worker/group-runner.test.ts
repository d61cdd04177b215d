/** One group on its worker: what it does as leader, and does not do as follower. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { StateMachine } from '../../../../src/api/state-machine.ts';
import { SessionTable } from '../../../../src/replica/apply/session-table.ts';
import type { GroupDriver } from '../../../../src/replica/group/driver.ts';
import { LaneServer } from '../../../../src/replica/requests/lane-server.ts';
import { GroupRunner } from '../../../../src/replica/worker/group-runner.ts';
import { loadLease, publishLease } from '../../../../src/rings/lane-lease.ts';
import { createLane, LaneWriter } from '../../../../src/rings/lane-writer.ts';
import {
  LANE_READS_LEASE,
  LANE_WRITES,
  REPLY_OK,
  REPLY_SESSION_EXPIRED,
  REPLY_SESSION_OPENED,
  TYPE_COMMAND,
  TYPE_QUERY,
} from '../../../../src/rings/layout.ts';
import { createRing, RingConsumer } from '../../../../src/rings/ring.ts';
import { InThreadCluster, portableBulk, type TestLane } from '../../../support/in-thread-cluster.ts';
import { ListMachine, put, takeCompletions } from '../../../support/lane-kit.ts';

const groupOf = (cluster: InThreadCluster, member: number): GroupRunner => cluster.members[member].host.groups[0];
const machineOf = (cluster: InThreadCluster, member: number): ListMachine =>
  cluster.members[member].machine as ListMachine;

function route(cluster: InThreadCluster, lane: TestLane, member: number): void {
  lane.writer.route(member, cluster.members[member].driver.replica.state.leadershipSerial);
}

/** A cluster that member 0 leads. */
function led(): InThreadCluster {
  const cluster = new InThreadCluster(3, () => new ListMachine());
  cluster.ticks(20);
  assert.is(cluster.leader(), 0);
  return cluster;
}

/** A lane with an open session, routed to member 0. */
function openLane(cluster: InThreadCluster, nonce = 7): TestLane {
  const lane = cluster.lane('writes', nonce);
  lane.writer.claimOpen();
  lane.writer.publish();
  route(cluster, lane, 0);
  cluster.settle();
  const [reply] = takeCompletions(lane.rings[0]).replies;
  assert.is(reply?.status, REPLY_SESSION_OPENED);
  lane.writer.setSession(reply!.word!);
  lane.writer.free(1);
  return lane;
}

/** What their machines wait for changed without a command: groups at rest are looked at again. */
function maintain(cluster: InThreadCluster): void {
  for (const { host } of cluster.members) for (const { groupId } of host.groups) host.group(groupId);
}

const turn = (group: GroupRunner): number => group.order() + group.execute();

const test = suite('replica/worker/group-runner');

test('a follower takes nothing from a lane, even from one that names it', () => {
  const cluster = led();
  const lane = cluster.lane('writes');
  put(lane.writer, 1);
  route(cluster, lane, 1);
  lane.writer.route(1, 1);
  cluster.settle();
  assert.equal(takeCompletions(lane.rings[1]), { marks: [], replies: [], runs: 0 });
});

test('what was completed is counted for the doorbell of the client', () => {
  const cluster = led();
  const lane = openLane(cluster);
  const take = () => cluster.members.slice(0, 2).map(({ host }) => host?.takeCompleted());
  take();
  for (let n = 0; n < 12; n++) put(lane.writer, n);
  cluster.settle();
  assert.equal(take(), [12, 0]);
});

test('a removed lane is no longer read, but the others are', () => {
  const cluster = led();
  const gone = openLane(cluster, 7);
  const kept = openLane(cluster, 8);
  groupOf(cluster, 0).removeLane(7);
  groupOf(cluster, 0).removeLane(99);
  put(gone.writer, 1);
  put(kept.writer, 2);
  cluster.settle();
  assert.equal(machineOf(cluster, 0).list, [2]);
});

test('a removed read lane is no longer read', () => {
  const cluster = led();
  const reads = cluster.lane('reads', 9);
  route(cluster, reads, 0);
  put(reads.writer, 0, TYPE_QUERY);
  cluster.settle();
  assert.is(takeCompletions(reads.rings[0]).replies.length, 1);
  groupOf(cluster, 0).removeLane(9);
  put(reads.writer, 0, TYPE_QUERY);
  cluster.settle();
  assert.is(takeCompletions(reads.rings[0]).replies.length, 0);
});

test('O5: a removed lane shows no read grant, and the grant is released after the last one', () => {
  const group = groupOf(new InThreadCluster(1, () => new ListMachine(), 1, true), 0);
  const lanes = [1, 2].map((id) => {
    const lane = new Int32Array(createLane(1 << 12, LANE_READS_LEASE, id));
    group.addLane(new LaneServer(id, lane.buffer, createRing(1 << 16), true));
    publishLease(lane, Float64Array.of(100, 0));
    return lane;
  });
  const shown = (): boolean[] => lanes.map((lane) => loadLease(lane, new Float64Array(2)));
  const atRelease: boolean[][] = [];
  group.driver.replica.grant.release = () => void atRelease.push(shown());
  group.removeLane(1);
  assert.equal(shown(), [false, true]);
  group.removeLane(2);
  assert.equal(atRelease, [[false, false]]);
});

test('a command larger than a batch waits until there is space for it', () => {
  const cluster = led();
  const { driver, sessions, host } = cluster.members[0];
  const group = new GroupRunner({
    driver,
    sessions,
    log: host.log,
    bulk: portableBulk,
    self: 0,
    batchBytesTarget: 1 << 16,
    payloadBytesMax: 1 << 20,
    clockMs: cluster.clockMs,
  });
  const lane = createLane(1 << 20, LANE_WRITES, 9);
  const writer = new LaneWriter(lane);
  group.addLane(new LaneServer(9, lane, createRing(1 << 16)));
  writer.route(0, driver.replica.state.leadershipSerial);
  put(writer, 1, TYPE_COMMAND, 400_000);
  const { window } = driver.replica.state;
  const before = window.nextSlot;
  driver.canPropose = (bytes) => bytes < 400_000;
  turn(group);
  assert.is(window.nextSlot, before, 'a peer has room for a batch, not for this');
  driver.canPropose = (bytes) => bytes < 500_000;
  turn(group);
  assert.ok(window.nextSlot > before);
});

test('every replica keeps the replies that a client lacks, because any of them may answer next', () => {
  const cluster = led();
  const lane = openLane(cluster);
  put(lane.writer, 1);
  cluster.settle();
  const keepers = () => cluster.members.map(({ sessions }) => sessions.replies(0).owner?.wantedNumber);
  assert.equal(keepers(), [1, 1, 1]);
  cluster.members[0].driver.transfer(1);
  cluster.ticks(20);
  assert.is(cluster.leader(), 1);
  assert.equal(keepers(), [1, 1, 1]);
});

test('a stopped group does no work', () => {
  const cluster = led();
  const lane = openLane(cluster);
  const group = groupOf(cluster, 0);
  group.isRunning = false;
  put(lane.writer, 1);
  assert.is(turn(group), 0);
  assert.is(group.stoppedAt, cluster.members[0].driver.appliedWatermark);
});

test('log time goes on from the last batch when another replica leads, whatever its own clock says (S19)', () => {
  const cluster = led();
  const lane = openLane(cluster);
  const write = (value: number, down?: ReadonlySet<number>): void => {
    put(lane.writer, value);
    cluster.settle(down);
  };
  write(1);
  cluster.ticks(400);
  write(2);
  cluster.ticks(20);
  const down = new Set([0]);
  cluster.clockMs[0] = 500_000_000;
  cluster.ticks(200, down);
  const leader = cluster.leader(down);
  assert.ok(leader > 0);
  lane.writer.free(2);
  route(cluster, lane, leader);
  write(3, down);
  cluster.clockMs[0] += 70;
  write(4, down);
  const [first, second, third, fourth] = machineOf(cluster, leader).logTimes as [number, number, number, number];
  assert.is(second - first, 4000);
  assert.ok(third >= second, 'time does not go back');
  assert.ok(third - second < 10_000, 'nor does it jump to the clock of the new leader');
  assert.is(fourth - third, 70);
});

test("a machine's deadline fires without writes, one batch at a time, on every replica", () => {
  const cluster = led();
  const told: number[][] = [[], [], []];
  let due = 500;
  cluster.members.forEach((_, member) => {
    const machine = machineOf(cluster, member) as StateMachine;
    machine.dueMs = () => due;
    machine.elapse = (logTimeMs) => {
      told[member]?.push(logTimeMs);
      if (told[member]?.length === 2) due = Number.POSITIVE_INFINITY;
    };
  });
  maintain(cluster);
  cluster.ticks(200);
  assert.is(told[0]?.length, 2, 'asked for as long as it is due, and not again');
  assert.ok((told[0]?.[0] as number) >= 500, 'never early');
  assert.equal(told[1], told[0]);
  assert.equal(told[2], told[0]);
});

test('a machine whose deadline stays in the past gets the time once per second', () => {
  const cluster = led();
  const told: number[] = [];
  cluster.members.forEach((_, member) => {
    const machine = machineOf(cluster, member) as StateMachine;
    machine.dueMs = () => 1;
    if (member === 0) machine.elapse = (logTimeMs) => void told.push(logTimeMs);
  });
  maintain(cluster);
  while (told.length < 68) cluster.ticks(100);
  const pauses = told.slice(65).map((time, i) => time - (told[64 + i] as number));
  assert.ok(told[64] - told[63] > 10, 'the next batch is a checkpoint');
  assert.ok((told[63] as number) < 10_000, 'at first as fast as it can');
  for (const pause of pauses) assert.ok(pause >= 1000 && pause < 1100, `${pauses}`);
});

test('log time is recorded every second while something is due later, and never if nothing is', () => {
  const cluster = led();
  const recorded: number[] = [];
  let due = 3_600_000;
  const machine = machineOf(cluster, 0) as StateMachine;
  machine.dueMs = () => due;
  machine.elapse = (logTimeMs) => {
    if (recorded.push(logTimeMs) === 4) due = Number.POSITIVE_INFINITY;
  };
  maintain(cluster);
  cluster.ticks(1000);
  assert.is(recorded.length, 4);
  for (const [i, time] of recorded.slice(1).entries())
    assert.ok(time - recorded[i] >= 1000 && time - recorded[i] < 1100, `${recorded}`);
});

test('a test can advance log time at once, but only on the leader', () => {
  const cluster = led();
  const lane = openLane(cluster);
  put(lane.writer, 1);
  cluster.settle();
  groupOf(cluster, 1).advanceLogTime(5000);
  groupOf(cluster, 0).advanceLogTime(2000);
  put(lane.writer, 2);
  cluster.settle();
  const [first, second] = machineOf(cluster, 0).logTimes as [number, number];
  assert.is(second - first, 2000);
});

/** What a host asks of its driver, at the beginning of a leadership that has not applied everything yet. */
function recovering() {
  const driver = {
    groupId: 0,
    replica: {
      isLeader: true,
      state: {
        leadershipSerial: 3,
        hasState: true,
        window: { nextSlot: 5 },
        timing: {},
        configuration: {},
        leaderHint: -1,
      },
      recoveryEnd: 5,
      quiescence: { recordActivity: () => {} },
    },
    appliedWatermark: 4,
    applyChosen: () => 0,
    applier: {
      dueMs: Number.POSITIVE_INFINITY,
      historyDueMs: Number.POSITIVE_INFINITY,
      version: { level: 0 },
      buildIndexes: () => 0,
    },
    wallMs: () => 0,
    canPropose: () => false,
    divergence: { isInDoubt: false },
  };
  const sessions = new SessionTable();
  const host = new GroupRunner({
    driver: driver as unknown as GroupDriver,
    sessions,
    log: undefined as never,
    bulk: portableBulk,
    self: 0,
    batchBytesTarget: 1024,
    payloadBytesMax: 1024,
    clockMs: new Float64Array(1),
  });
  const lane = createLane(1 << 12, LANE_WRITES, 1);
  const ring = createRing(1 << 12);
  host.addLane(new LaneServer(1, lane, ring));
  const writer = new LaneWriter(lane);
  return { driver, sessions, host, writer, ring: new RingConsumer(ring) };
}

test('no session is reported as expired until every acknowledged command is applied locally', () => {
  const { driver, sessions, host, writer, ring } = recovering();
  const id = sessions.open(1, 0, 0);
  sessions.close(id);
  writer.setSession(id);
  put(writer, 1);
  writer.route(0, 3);
  turn(host);
  assert.equal(takeCompletions(ring).replies, []);
  driver.appliedWatermark = 5;
  driver.replica.state.hasState = false;
  turn(host);
  assert.equal(takeCompletions(ring).replies, [], 'nor while an image is put in the place of the sessions');
  driver.replica.state.hasState = true;
  turn(host);
  assert.is(takeCompletions(ring).replies[0]?.status, REPLY_SESSION_EXPIRED);
});

test('commands that an earlier leader took are completed by the next one', () => {
  const { driver, sessions, host, writer, ring } = recovering();
  const id = sessions.open(1, 0, 0);
  writer.setSession(id);
  put(writer, 1);
  writer.route(0, 3);
  driver.appliedWatermark = 5;
  turn(host);
  const index = sessions.lookup(id);
  sessions.replies(index).append(new Int32Array(2), 4, REPLY_OK);
  sessions.advance(index, 1, new Float64Array(1));
  turn(host);
  assert.equal(takeCompletions(ring).replies, [{ number: 1, status: REPLY_OK, word: 0 }]);
  assert.is(host.completed, 1);
});

test('a former leader completes no commands', () => {
  const { driver, host, writer, ring } = recovering();
  writer.setSession(4096);
  put(writer, 1);
  writer.route(0, 3);
  turn(host);
  driver.appliedWatermark = 5;
  driver.replica.isLeader = false;
  turn(host);
  assert.equal(takeCompletions(ring).replies, []);
});

test.run();
