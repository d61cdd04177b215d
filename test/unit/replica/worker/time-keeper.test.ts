/** The terms, log times and calendars that a leader gives its batches (S19). */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_07, RULES_08, RULES_13 } from '../../../../src/base/rules.ts';
import { ACCEPT, HEARTBEAT, M_FROM, M_KIND, MESSAGE_FIELDS } from '../../../../src/paxos/message.ts';
import { LastService } from '../../../../src/replica/group/last-service.ts';
import { fakeStore } from '../../../support/fake-store.ts';
import { InThreadCluster } from '../../../support/in-thread-cluster.ts';
import { ListMachine } from '../../../support/lane-kit.ts';
import { NodeClient } from '../../../support/node-clients.ts';

const NEVER = Number.POSITIVE_INFINITY;
const HOUR_MS = 3_600_000;

/** Keeps a calendar as the kv machine does, and notes the date by which each batch would expire keys. */
class DatedMachine extends ListMachine {
  due = NEVER;
  offset = Number.NaN;
  calendars = 0;
  /** The limits of downtime that calendars have named. */
  readonly downtimes: number[] = [];
  readonly dates: number[] = [];
  keys = 0;
  readonly store = fakeStore({ storeBytes: () => this.keys });

  dueMs(): number {
    return this.due;
  }

  elapse(logTimeMs: number): void {
    this.dates.push(logTimeMs + this.offset);
    if (logTimeMs >= this.due && this.keys > 0 && --this.keys === 0) this.due = NEVER;
  }

  setCalendar(unixMs: number, logTimeMs: number, downMsMax = 0): undefined {
    if (downMsMax > 0) this.downtimes.push(downMsMax);
    this.offset = unixMs - logTimeMs;
    this.calendars += 1;
  }
}

/** Three nodes, of which member 0 leads. */
class Scene {
  readonly cluster = new InThreadCluster(3, () => new DatedMachine(), 1, true);
  readonly machines = this.cluster.members.map(({ machine }) => machine as DatedMachine);
  readonly drivers = this.cluster.members.map(({ driver }) => driver);
  stepMs = 0;

  constructor(rules = RULES_08) {
    for (const driver of this.drivers) driver.wallMs = () => this.wallMs;
    this.agree(rules);
    this.cluster.ticks(20);
    assert.is(this.cluster.leader(), 0);
  }

  get wallMs(): number {
    return 1.8e12 + this.cluster.clockMs[0] + this.stepMs;
  }

  agree(rules: number): void {
    for (const { host } of this.cluster.members) host.agreeOnMachine({ isAgreed: false, rules });
  }

  /** Makes every member switch to version 1, and returns the log times at which they have migrated. */
  switchVersion(rules = RULES_08): number[] {
    const logTimes: number[] = [];
    for (const { applier } of this.drivers) {
      const { version } = applier;
      const apply = version.apply.bind(version);
      version.code.version = 1;
      version.apply = (record, at) => {
        logTimes.push(at.logTimeMs);
        return apply(record, at);
      };
    }
    for (const { host } of this.cluster.members) host.agreeOnMachine({ isAgreed: true, rules });
    this.cluster.ticks(10);
    return logTimes;
  }

  client(member: number): NodeClient {
    const client = new NodeClient(this.cluster, member, 7 + member);
    this.cluster.ticks(10);
    assert.ok(client.poll());
    return client;
  }

  setDue(due: number, keys = 0): void {
    for (const machine of this.machines) Object.assign(machine, { due, keys });
    for (const { host } of this.cluster.members) host.group(0);
  }

  slots(member = 0): number {
    return this.drivers[member].replica.state.window.nextSlot;
  }

  terms(): number[] {
    return this.drivers.map(({ applier }) => applier.term);
  }
}

/** Something waits for its time, and the leader has yet to log its first calendar. */
function waitingScene(rules: number): Scene {
  const scene = new Scene();
  scene.setDue(HOUR_MS);
  scene.agree(rules);
  return scene;
}

const test = suite('replica/worker/time-keeper');

test('the leader of an unused shard opens a term only once it has something to propose', () => {
  const scene = new Scene();
  scene.cluster.ticks(300);
  assert.equal([scene.slots(), scene.terms()], [1, [0, 0, 0]], 'the log has only the record of the rules');
  scene.client(0);
  assert.equal(scene.terms(), [1, 1, 1]);
});

test('a new leader of a used shard opens its term at once, so that the next write takes one round', () => {
  const scene = new Scene();
  const client = scene.client(1);
  scene.drivers[0].transfer(1);
  scene.cluster.ticks(20);
  assert.equal([scene.cluster.leader(), scene.terms()], [1, [2, 2, 2]]);
  const before = scene.slots(1);
  client.put(5);
  scene.cluster.ticks(10);
  assert.equal([scene.slots(1), scene.machines[2].list], [before + 1, [5]]);
});

test('a new leader of a shard that is closed for resharding opens no term', () => {
  const scene = new Scene();
  scene.client(1);
  for (const { applier } of scene.drivers) applier.isClosing = true;
  scene.drivers[0].transfer(1);
  scene.cluster.ticks(20);
  assert.equal([scene.cluster.leader(), scene.terms()], [1, [1, 1, 1]]);
});

test('a leader proposes no command until it has applied its opening', () => {
  const scene = new Scene();
  const before = scene.slots();
  const client = new NodeClient(scene.cluster, 0, 7);
  scene.cluster.settle(new Set([1, 2]));
  assert.is(scene.slots(), before + 1);
  scene.cluster.ticks(50);
  assert.equal([client.poll(), scene.terms()], [true, [1, 1, 1]]);
});

test('commands wait for an agreed record of the rules, so that the first of them has a term', () => {
  const scene = new Scene(RULES_07);
  const client = scene.client(0);
  client.put(1);
  scene.cluster.ticks(10);
  assert.equal([scene.terms(), scene.machines[1].list], [[0, 0, 0], [1]]);
  const before = scene.slots();
  scene.agree(RULES_08);
  client.put(2);
  scene.cluster.settle(new Set([1, 2]));
  assert.is(scene.slots(), before + 1);
  scene.cluster.ticks(10);
  assert.equal(scene.terms(), [1, 1, 1]);
  assert.equal(scene.machines[1].list, [1, 2]);
});

test('the rules of 0.8 are logged also in a shard that lags behind a change of members', () => {
  const scene = new Scene(RULES_07);
  for (const { host } of scene.cluster.members) host.agreeOnMachine({ isAgreed: false, rules: RULES_08, epoch: 9 });
  scene.client(0).put(1);
  scene.cluster.ticks(10);
  assert.equal(scene.terms(), [1, 1, 1]);
});

test('a new leader that has not applied the rules of its log proposes no command, which would be void', () => {
  const scene = new Scene(RULES_07);
  const client = scene.client(1);
  const lagging = scene.drivers[1];
  const { applyChosen } = lagging;
  lagging.applyChosen = () => 0;
  scene.cluster.members[0].host.agreeOnMachine({ isAgreed: false, rules: RULES_08 });
  scene.client(0);
  scene.drivers[0].transfer(1);
  scene.cluster.ticks(20);
  assert.equal([scene.cluster.leader(), scene.terms()], [1, [1, 0, 1]]);
  client.put(5);
  scene.cluster.ticks(5);
  lagging.applyChosen = applyChosen;
  scene.cluster.ticks(10);
  assert.equal([scene.terms(), scene.machines[0].list], [[2, 2, 2], [5]]);
});

test('a pause while a batch is gathered counts towards its log time', () => {
  const scene = new Scene();
  const client = scene.client(0);
  const { host, driver } = scene.cluster.members[0];
  client.put(1);
  scene.cluster.settle();
  let pausedMs = 0;
  const stage = host.log.stage.bind(host.log);
  host.log.stage = (bytes) => {
    pausedMs = 5000;
    return stage(bytes);
  };
  driver.readClock = () => {
    scene.cluster.clockMs[0] += pausedMs;
    pausedMs = 0;
  };
  client.put(2);
  scene.cluster.settle();
  const [first, second] = scene.machines[0].logTimes;
  assert.is(second - first, 5000);
});

for (const stepMs of [HOUR_MS, -HOUR_MS, 101, -101])
  test(`a step of the wall clock by ${stepMs} ms is logged before the next command`, () => {
    const scene = new Scene();
    const client = scene.client(0);
    const [machine] = scene.machines;
    const { calendars } = machine;
    client.put(1);
    scene.cluster.ticks(500);
    assert.is(machine.calendars, calendars, 'a calendar that is right is not repeated');
    scene.stepMs = stepMs;
    client.put(2);
    scene.cluster.settle();
    assert.is(machine.logTimes[1] + machine.offset, scene.wallMs);
  });

test('no date passes by the old calendar after the wall clock was set back', () => {
  const scene = new Scene();
  scene.setDue(HOUR_MS);
  scene.cluster.ticks(250);
  const { dates } = scene.machines[0];
  const [reached, count] = [dates.at(-1) as number, dates.length];
  scene.stepMs = -HOUR_MS;
  scene.cluster.ticks(250);
  assert.is(Math.max(...dates.slice(count)), reached);
  assert.ok(scene.wallMs - (dates.at(-1) as number) <= 1000);
});

test('a migration after a quiet period runs at the current log time, so that its times to live do not end early', () => {
  const scene = new Scene();
  const client = scene.client(0);
  scene.cluster.ticks(1500);
  const logTimes = scene.switchVersion();
  client.put(1);
  scene.cluster.ticks(10);
  const agesMs = logTimes.map((ms) => scene.drivers[0].applier.logTimeMs - ms);
  assert.equal(agesMs, [100, 100, 100]);
});

test('a switch of the version passes no date by the old calendar after the wall clock was set back', () => {
  const scene = new Scene();
  scene.setDue(HOUR_MS);
  scene.cluster.ticks(250);
  const { dates } = scene.machines[0];
  const reached = dates.at(-1);
  scene.stepMs = -HOUR_MS;
  assert.is(scene.switchVersion().length, 3);
  assert.is(Math.max(...dates.filter(Number.isFinite)), reached);
});

test('a new leader logs the calendar ahead of its reads if anything waits for its time', () => {
  for (const rules of [RULES_07, RULES_08]) {
    const scene = new Scene(rules);
    scene.setDue(HOUR_MS);
    scene.cluster.ticks(10);
    scene.drivers[0].transfer(1);
    const { replica } = scene.drivers[1];
    for (let turn = 0; !replica.isLeader; turn++) scene.cluster.turn(new Set(turn % 2 === 0 ? [1] : [0, 2]));
    scene.cluster.settle(new Set([0, 2]));
    assert.equal([replica.readIndex, replica.commitWatermark], [scene.slots(1), scene.slots(1) - 1]);
  }
});

test('batches that remove keys follow each other at once, however many have the same due time', () => {
  const scene = new Scene();
  scene.setDue(100, 300);
  scene.cluster.ticks(330);
  assert.is(scene.machines[0].keys, 0);
});

test('a shard quiesces between its checkpoints, and still logs one at each full second', () => {
  const scene = new Scene();
  scene.setDue(HOUR_MS);
  scene.cluster.ticks(280);
  const { calendars } = scene.machines[0];
  let quietTicks = 0;
  for (let tick = 0; tick < 1000; tick++) {
    scene.cluster.ticks(1);
    for (const { host } of scene.cluster.members) host.groups[0].reporter?.report(scene.cluster.clockMs);
    if (scene.cluster.members.every(({ host }) => host.isQuiet)) quietTicks += 1;
    if (tick === 950) assert.is(scene.cluster.members[0].host.wakeAtMs, 13_000);
  }
  assert.is(scene.machines[0].calendars - calendars, 10);
  assert.ok(quietTicks > 750, `${quietTicks} of 1000 ticks`);
});

test('a checkpoint precedes the commands of a leader that always has some', () => {
  const scene = new Scene();
  const client = scene.client(0);
  scene.setDue(HOUR_MS);
  const { calendars } = scene.machines[0];
  scene.cluster.clockMs[0] += 1000;
  client.put(1);
  scene.cluster.members[0].host.groups[0].order();
  scene.drivers[0].canPropose = () => false;
  scene.cluster.settle();
  assert.equal([scene.machines[0].list, scene.machines[0].calendars], [[1], calendars + 1]);
});

test('a shard stays awake for the last minute before something is due, and is punctual', () => {
  const scene = new Scene();
  scene.setDue(64_530, 1);
  const { applier, replica } = scene.drivers[0];
  let quiescedAtMs = 0;
  while (scene.machines[0].keys > 0) {
    scene.cluster.ticks(1);
    if (replica.state.isQuiesced) quiescedAtMs = applier.logTimeMs;
  }
  assert.ok(quiescedAtMs > 0 && quiescedAtMs <= 4530, `${quiescedAtMs}`);
  assert.is(applier.logTimeMs, 64_530);
});

test('quiesced followers replace a silent leader after one missed checkpoint', () => {
  const scene = new Scene();
  scene.setDue(HOUR_MS);
  scene.cluster.ticks(330);
  assert.ok(scene.drivers.every(({ replica }) => replica.state.isQuiesced));
  const down = new Set([0]);
  scene.cluster.ticks(160, down);
  assert.ok(scene.cluster.leader(down) > 0);
});

test('only the first calendar of a leader counts downtime, and only from RULES_13 on', () => {
  for (const rules of [RULES_08, RULES_13]) {
    const scene = waitingScene(rules);
    scene.cluster.ticks(150);
    scene.stepMs = HOUR_MS;
    scene.cluster.ticks(150);
    for (const { downtimes } of scene.machines) assert.equal(downtimes, rules === RULES_13 ? [NEVER] : []);
  }
});

test('a leader that saw the shard run limits the downtime to what it has measured, whatever its wall clock says', () => {
  const scene = waitingScene(RULES_13);
  scene.cluster.ticks(100);
  scene.drivers[1].wallMs = () => scene.wallMs + HOUR_MS;
  for (const successor of [1, 0, 1, 0]) {
    scene.drivers[1 - successor].transfer(successor);
    scene.cluster.ticks(100);
    assert.is(scene.cluster.leader(), successor);
  }
  assert.equal(scene.machines[2].downtimes.slice(1), []);
  scene.cluster.ticks(2000, new Set([0, 2]));
  scene.cluster.ticks(300, new Set([0]));
  const [, downMs, ...later] = scene.machines[2].downtimes;
  assert.ok(downMs >= 19_000 && downMs <= 21_000 && later.length === 0, `${scene.machines[2].downtimes}`);
});

for (const how of ['a transfer', 'an election'])
  test(`a member that has not seen the shard run learns of it in ${how}`, () => {
    const scene = waitingScene(RULES_13);
    const { lastService } = scene.drivers[1];
    const onReceive = lastService.onReceive.bind(lastService);
    lastService.onReceive = (message) => (message[M_KIND] === ACCEPT ? undefined : onReceive(message));
    scene.drivers[2].replica.inputs.setLagging(true);
    scene.drivers[2].replica.inputs.setLagging = () => {};
    scene.cluster.ticks(500);
    const down = new Set(how === 'a transfer' ? [] : [0]);
    if (down.size === 0) scene.drivers[0].transfer(1);
    scene.cluster.ticks(200, down);
    assert.is(scene.cluster.leader(down), 1);
    assert.ok(
      scene.machines[1].downtimes.slice(1).every((ms) => ms <= 1000),
      `${scene.machines[1].downtimes}`,
    );
  });

test('a leader that leaves before its first calendar leaves the downtime to its successor', () => {
  const scene = new Scene(RULES_08);
  assert.ok(scene.slots() > 0);
  for (const { lastService } of scene.drivers) assert.is(lastService.downMsMax(), NEVER);
  scene.setDue(HOUR_MS);
  scene.cluster.members[1].host.agreeOnMachine({ isAgreed: false, rules: RULES_13 });
  scene.drivers[0].transfer(1);
  scene.cluster.ticks(50);
  assert.equal([scene.cluster.leader(), scene.machines[2].downtimes], [1, [NEVER]]);
});

test("a member that has just started believes a heartbeat, but only once its leader's first calendar is chosen", () => {
  const clock = { ms: Float64Array.of(5000), read: () => {} };
  const state = { leadershipSerial: 1, commitWatermark: 7 };
  const [leader, follower] = [state, { ...state }].map((own) => new LastService(clock, own));
  const limitAfterHeartbeat = (): number => {
    const heartbeat = new Float64Array(MESSAGE_FIELDS);
    heartbeat[M_KIND] = HEARTBEAT;
    leader.onSend(heartbeat);
    follower.onReceive(heartbeat);
    return follower.downMsMax();
  };
  assert.is(limitAfterHeartbeat(), NEVER);
  leader.onFirstCalendar(7);
  leader.onProposed();
  const accept = new Float64Array(MESSAGE_FIELDS);
  accept[M_KIND] = ACCEPT;
  leader.onSend(accept);
  follower.onReceive(accept);
  assert.equal([limitAfterHeartbeat(), leader.downMsMax()], [NEVER, NEVER]);
  state.commitWatermark = 8;
  assert.ok(limitAfterHeartbeat() <= 0 && leader.downMsMax() <= 0);
});

test('a restarted member believes the first heartbeat of a running leader', () => {
  const limitAfter = (...kinds: number[]): number => {
    const clock = { ms: Float64Array.of(5000), read: () => {} };
    const member = new LastService(clock, { leadershipSerial: 0, commitWatermark: 7 });
    for (const kind of kinds) member.onReceive(new Float64Array(MESSAGE_FIELDS).with(M_KIND, kind));
    return member.downMsMax();
  };
  assert.ok(limitAfter(HEARTBEAT) <= 0);
});

test("a leader's first calendar that arrives but is never chosen leaves the downtime to its successor", () => {
  const scene = waitingScene(RULES_08);
  for (const { host } of scene.cluster.members.slice(1)) host.agreeOnMachine({ isAgreed: false, rules: RULES_13 });
  let refused = 0;
  for (const { replica } of scene.drivers.slice(1)) {
    const step = replica.step.bind(replica);
    // The followers cast no vote, as if they had just promised a higher ballot.
    replica.step = (message) => (message[M_KIND] === ACCEPT && message[M_FROM] === 0 ? void refused++ : step(message));
  }
  for (let tick = 0; tick < 200 && refused < 2; tick++) scene.cluster.ticks(1);
  assert.ok(refused >= 2, 'both followers have got the calendar');
  scene.cluster.ticks(200, new Set([0]));
  assert.equal(scene.machines[2].downtimes, [NEVER]);
});

test('a leader that raises the level logs the downtime after it, and ahead of its reads', () => {
  const scene = new Scene(RULES_08);
  scene.drivers[0].transfer(1);
  const { replica } = scene.drivers[1];
  scene.cluster.members[1].host.agreeOnMachine({ isAgreed: false, rules: RULES_13 });
  Object.assign(scene.machines[1], { due: HOUR_MS });
  const before = scene.slots(1);
  for (let turn = 0; !replica.isLeader; turn++) scene.cluster.turn(new Set(turn % 2 === 0 ? [1] : [0, 2]));
  scene.cluster.settle(new Set([0, 2]));
  assert.equal([replica.readIndex, replica.commitWatermark], [before + 2, before]);
  scene.cluster.ticks(10);
  assert.equal(scene.machines[1].downtimes, [NEVER]);
});

test('the downtime precedes a switch of the version, even if a level of rules has come first', () => {
  const scene = new Scene(RULES_08);
  scene.setDue(HOUR_MS);
  scene.switchVersion(RULES_13);
  scene.cluster.ticks(200);
  assert.equal([scene.drivers[2].applier.version.active, scene.machines[2].downtimes], [1, [NEVER]]);
});

test.run();
