/** Lanes go to the replica that leads; a shard that cannot go on says why, with replica and slot. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../../src/base/errors.ts';
import { Router } from '../../../../src/coordinator/calls/router.ts';
import {
  GROUP_ERROR_INVARIANT,
  GROUP_ERROR_LOG,
  GROUP_ERROR_MACHINE,
  GROUP_ERROR_NONDETERMINISTIC,
  LANE_READS,
  LANE_ROUTE_CHANGE_WORD,
  LANE_WRITES,
  LOG_FULL,
  LOG_HEALTHY,
  REUSES_ALWAYS,
  REUSES_FOR_KEYS,
  ROLE_FOLLOWER,
  ROLE_LEADER,
  STATUS_REUSES_WORD,
} from '../../../../src/rings/layout.ts';
import { sidecarPrefix } from '../../../../src/wire/kv/layout.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { FakeGroup } from './fake-group.ts';

class Watched {
  readonly group: FakeGroup;
  readonly alive: boolean[];
  epoch = 1;
  readonly leaders: number[] = [];
  /** Replicas that were told to wake. */
  readonly woken: number[] = [];
  readonly errors: { replica: number; error: SynodError }[] = [];
  readonly router: Router;

  constructor(replicas = 3) {
    this.group = new FakeGroup(replicas);
    this.alive = new Array<boolean>(replicas).fill(true);
    const events = {
      onLeader: (_group: number, replica: number) => this.leaders.push(replica),
      onGroupError: (_group: number, replica: number, error: SynodError) => this.errors.push({ replica, error }),
      slot: (replica: number) => ({
        isUp: this.alive[replica],
        epoch: this.epoch,
        post: () => void this.woken.push(replica),
      }),
    };
    const members = this.group.replicas.map((_, member) => member);
    const topology = { logs: 1, workers: 1, nodeIds: members, hosted: members };
    this.router = new Router({ status: this.group.statuses }, events, topology);
  }

  /** Writes the status of a replica. */
  status(replica: number) {
    return this.group.replicas[replica].status;
  }

  get failure(): string | undefined {
    return this.router.failureOf(0)?.code;
  }
}

const test = suite('coordinator/calls/router');

test('lanes are routed to the leader, those added later too', () => {
  const watched = new Watched();
  const early = watched.group.lane();
  watched.router.addLane(early);
  assert.is(watched.router.check(), 0);
  assert.is(early.routedTo, -1);
  watched.group.elect(2);
  assert.is(watched.router.check(), 1);
  const late = watched.group.lane();
  watched.router.addLane(late);
  assert.equal([early.routedTo, late.routedTo, late.routedSerial], [2, 2, 1]);
  assert.is(watched.router.leaderOf(0), 2);
  assert.equal(watched.leaders, [2]);
});

test('the replicas of a shard that lost its leader are kept from quiescing', () => {
  const watched = new Watched();
  watched.group.elect(2);
  watched.router.check();
  watched.status(2).setRole(ROLE_FOLLOWER);
  watched.router.check();
  watched.router.check();
  assert.equal(watched.woken, [0, 1, 2]);
});

test('commands are refused while the leader is out of space, and only then', () => {
  const watched = new Watched();
  const refusal = (): string | undefined => watched.router.refusalOf(0)?.code;
  watched.status(1).setLogState(LOG_FULL);
  assert.is(refusal(), undefined, 'nobody leads');
  watched.group.elect(0);
  watched.router.check();
  assert.is(refusal(), undefined, 'the leader has space');
  watched.status(0).setLogState(LOG_FULL);
  assert.is(refusal(), 'ERR_SYNOD_DISK_FULL');
  assert.ok(watched.router.refusalOf(0)?.retryable);
  assert.is(watched.failure, undefined);
  watched.status(0).setLogState(LOG_HEALTHY);
  assert.is(refusal(), undefined);
});

test('when all memory is taken, only commands that can reuse freed memory pass', () => {
  const { router, group } = new Watched(1);
  router.mayGrow = () => true;
  router.memory.setLimit(2 ** 20);
  router.memory.setFreed(new Int32Array(1), 0, 100);
  const commands = [Buffer.concat([sidecarPrefix(), kv.put('a', 'b')]), Buffer.from('"own"')];
  const passing = (reuses: number) => {
    new Int32Array(group.statuses[0][0])[STATUS_REUSES_WORD] = reuses;
    return commands.filter((command) => router.growthRefusalOf(0, command) === undefined);
  };
  assert.equal([passing(0), router.isFull], [commands, false], 'an empty store accepts everything');
  router.memory.setShare(new Int32Array(1), 0, 32);
  assert.equal([0, REUSES_FOR_KEYS, REUSES_ALWAYS].map(passing), [[], [commands[0]], commands]);
  assert.equal([router.isFull, passing(0), router.isFull], [false, [], true]);
});

test("if a replica's state memory is nearly full, commands that may grow the state are rejected", () => {
  const watched = new Watched();
  const codes = (): unknown[] =>
    [kv.put('a', 'b'), kv.delete('a'), undefined].map((command) => watched.router.growthRefusalOf(0, command)?.code);
  watched.group.elect(0);
  watched.status(2).setMemoryShare(0.941);
  watched.router.check();
  assert.equal(codes(), ['ERR_SYNOD_STATE_FULL', undefined, 'ERR_SYNOD_STATE_FULL']);
  assert.is(watched.router.refusalFor(0, LANE_WRITES, kv.put('a', 'b'))?.code, 'ERR_SYNOD_STATE_FULL');
  assert.is(watched.router.refusalFor(0, LANE_READS), undefined, 'reads go on');
  assert.ok(watched.router.isFull);
  watched.status(2).setMemoryShare(0.939);
  watched.router.check();
  assert.equal(codes(), [undefined, undefined, undefined]);
});

test('while nothing changes no route is written', () => {
  const watched = new Watched();
  watched.group.elect(0);
  const lane = watched.group.lane();
  watched.router.addLane(lane);
  watched.router.check();
  const change = lane.words[LANE_ROUTE_CHANGE_WORD];
  assert.is(watched.router.check(), 0);
  assert.is(lane.words[LANE_ROUTE_CHANGE_WORD], change);
});

test('if two replicas claim to lead, the one with the higher ballot is chosen', () => {
  const watched = new Watched();
  const lane = watched.group.lane();
  watched.router.addLane(lane);
  for (const [replica, ballot] of [
    [0, 9],
    [1, 300],
    [2, 30],
  ] as const) {
    watched.status(replica).setBallot(ballot);
    watched.status(replica).setLeadership(1);
    watched.status(replica).setRole(replica === 2 ? ROLE_FOLLOWER : ROLE_LEADER);
  }
  watched.router.check();
  assert.is(lane.routedTo, 1);
});

test('a new leadership of the same replica is a new route', () => {
  const watched = new Watched();
  const lane = watched.group.lane();
  watched.router.addLane(lane);
  watched.group.elect(0);
  watched.router.check();
  watched.group.elect(0);
  assert.is(watched.router.check(), 1);
  assert.is(lane.routedSerial, 2);
});

test('a worker that is down is not a leader, regardless of its status block', () => {
  const watched = new Watched();
  const lane = watched.group.lane();
  watched.router.addLane(lane);
  watched.group.elect(0);
  watched.router.check();
  watched.alive[0] = false;
  watched.router.check();
  assert.is(lane.routedTo, -1);
  assert.is(watched.router.leaderOf(0), -1);
  watched.status(1).setBallot(5);
  watched.status(1).setLeadership(5);
  watched.status(1).setRole(ROLE_LEADER);
  watched.router.check();
  assert.is(lane.routedTo, 1);
});

test('a removed lane is no longer routed', () => {
  const watched = new Watched();
  const lane = watched.group.lane();
  watched.router.addLane(lane);
  watched.group.elect(0);
  watched.router.check();
  watched.router.removeLane(lane);
  assert.is(lane.routedTo, -1);
  watched.group.elect(1);
  watched.router.check();
  assert.is(lane.routedTo, -1);
});

test('each error is reported once, and the shard continues while a quorum is healthy', () => {
  const watched = new Watched();
  watched.status(1).setError(GROUP_ERROR_MACHINE, 41, -1);
  watched.router.check();
  watched.router.check();
  assert.is(watched.errors.length, 1);
  assert.is(watched.errors[0].replica, 1);
  assert.match(watched.errors[0].error.message, /shard 0, replica 1, slot 41/);
  assert.is(watched.failure, undefined);
  watched.status(2).setError(GROUP_ERROR_MACHINE, 41, -1);
  watched.router.check();
  assert.is(watched.failure, 'ERR_SYNOD_MACHINE_FAILED');
});

test('every kind of error has its code', () => {
  const kinds: [number, string][] = [
    [GROUP_ERROR_MACHINE, 'ERR_SYNOD_MACHINE_FAILED'],
    [GROUP_ERROR_NONDETERMINISTIC, 'ERR_SYNOD_NONDETERMINISTIC'],
    [GROUP_ERROR_LOG, 'ERR_SYNOD_LOG_FAILED'],
    [GROUP_ERROR_INVARIANT, 'ERR_SYNOD_INVARIANT'],
    [99, 'ERR_SYNOD_INVARIANT'],
  ];
  for (const [error, code] of kinds) {
    const watched = new Watched(1);
    watched.status(0).setError(error, 3, 0);
    watched.router.check();
    assert.is(watched.failure, code);
  }
});

test('a divergence that the leader detects stops the shard, and the error names the other replica', () => {
  const watched = new Watched();
  watched.group.elect(0);
  watched.router.check();
  watched.status(0).setError(GROUP_ERROR_NONDETERMINISTIC, 17, 2);
  watched.router.check();
  assert.is(watched.failure, 'ERR_SYNOD_NONDETERMINISTIC');
  assert.match(watched.router.failureOf(0)!.message, /replica 2, at or below slot 17/);
});

test('a follower that differs from the leader does not stop the shard by itself', () => {
  const watched = new Watched();
  watched.group.elect(0);
  watched.router.check();
  watched.status(2).setError(GROUP_ERROR_NONDETERMINISTIC, 17, 0);
  watched.router.check();
  assert.is(watched.errors.length, 1);
  assert.is(watched.failure, undefined);
});

test('a failed shard recovers once restarted workers form a quorum', () => {
  const watched = new Watched();
  for (const replica of [0, 1]) watched.status(replica).setError(GROUP_ERROR_LOG, 5, -1);
  watched.router.check();
  assert.is(watched.failure, 'ERR_SYNOD_LOG_FAILED');
  watched.status(0).clear();
  watched.router.forget(0, 0);
  watched.router.check();
  assert.is(watched.failure, undefined);
  watched.status(0).setError(GROUP_ERROR_LOG, 6, -1);
  watched.router.check();
  assert.is(watched.failure, 'ERR_SYNOD_LOG_FAILED');
  assert.is(watched.errors.length, 3);
});

test('a lane can tell that a worker has ended, also once it has restarted', () => {
  const watched = new Watched();
  const lane = watched.group.lane('reads');
  watched.router.addLane(lane);
  const runs = [lane.workerRunOf(1)];
  watched.alive[1] = false;
  runs.push(lane.workerRunOf(1));
  watched.alive[1] = true;
  watched.epoch = 2;
  assert.equal([...runs, lane.workerRunOf(1)], [1, 0, 2]);
});

test.run();
