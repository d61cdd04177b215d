/** A linearizable or lease read does not return a key that is over a second past its date or TTL. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Command, Reply } from '../../../../src/api/state-machine.ts';
import { LaneServer } from '../../../../src/replica/requests/lane-server.ts';
import { createLane, LaneWriter } from '../../../../src/rings/lane-writer.ts';
import {
  LANE_READS,
  LANE_READS_STALE,
  REPLY_NO_CALENDAR,
  REPLY_NO_SPACE,
  REPLY_OK,
  TYPE_QUERY,
} from '../../../../src/rings/layout.ts';
import { createRing, RingConsumer } from '../../../../src/rings/ring.ts';
import { fakeStore } from '../../../support/fake-store.ts';
import { InThreadCluster, NODE_SERIAL } from '../../../support/in-thread-cluster.ts';
import { ListMachine, put, takeCompletions } from '../../../support/lane-kit.ts';

const START_MS = 1.8e12;
const DATE_MS = START_MS + 60_000;
const [PERMANENT, DATED, TIMED] = [1, 2, 3];
const [ABSENT, FOUND] = [0, 1];

/** Has a permanent key, and one that ends at DATE_MS by the logged calendar. As TIMED, it does so by a TTL. */
class TwoKeys extends ListMachine {
  #calendarMs = START_MS;
  dateSeen = 0;
  isTtl = false;
  runs = 0;
  readonly store = fakeStore({
    takeEarliestDate: (clockLeadMs = 0): number => {
      const { dateSeen } = this;
      this.dateSeen = 0;
      return dateSeen !== 0 && this.isTtl ? dateSeen + clockLeadMs : dateSeen;
    },
  });

  dueMs(): number {
    return 1e9;
  }

  setCalendar(unixMs: number): void {
    this.#calendarMs = unixMs;
  }

  override query(query: Command, reply: Reply): void {
    const key = query.words[query.offset >> 2];
    const isDated = key !== PERMANENT;
    this.isTtl = key === TIMED;
    this.runs += 1;
    const isFound = !isDated || this.#calendarMs < DATE_MS;
    if (isDated && isFound) this.dateSeen = DATE_MS;
    reply.words[reply.offset >> 2] = isFound ? FOUND : ABSENT;
    reply.length = 4;
  }
}

/** Member 0 leads, and member 1 reads. The members in `late` have a wall clock `pastMs` after the date. */
function make(late: readonly number[], pastMs = 1001, kind = LANE_READS) {
  const cluster = new InThreadCluster(3, () => new TwoKeys(), 1, true);
  cluster.ticks(20);
  for (const member of late) cluster.members[member].driver.wallMs = () => DATE_MS + pastMs;
  const [lane, ring] = [createLane(1 << 12, kind, 7), createRing(1 << 16)];
  cluster.members[1].host.groups[0].addLane(new LaneServer(7, lane, ring, true));
  const [writer, consumer] = [new LaneWriter(lane), new RingConsumer(ring)];
  writer.route(1, NODE_SERIAL);
  const answers = () =>
    takeCompletions(consumer).replies.map(({ status, word }) => (status === REPLY_OK ? word : -status));
  const ask = (...keys: number[]) => {
    for (const key of keys) put(writer, key, TYPE_QUERY);
    cluster.settle();
    return answers();
  };
  return { cluster, ask, answers };
}

const test = suite('replica/requests/date-guard');

test('an overdue read waits for the calendar, and the reads before it do not', () => {
  const { cluster, ask, answers } = make([0, 1, 2]);
  assert.equal(ask(PERMANENT, DATED, PERMANENT), [FOUND]);
  cluster.ticks(100);
  assert.equal(answers(), [ABSENT, FOUND]);
});

test('a key that is at most a second late is returned, and so is any key to a stale read', () => {
  assert.equal(make([1], 1000).ask(DATED), [FOUND]);
  assert.equal(make([1], 60_000, LANE_READS_STALE).ask(DATED), [FOUND]);
});

test('a wrong clock at the reader only delays each read until the next calendar', () => {
  const { cluster, ask, answers } = make([1]);
  for (let round = 0; round < 5; round++) {
    assert.equal(ask(DATED), []);
    cluster.ticks(100);
    assert.equal(answers(), [FOUND]);
  }
});

test('a wrong clock at the reader delays only the first read of a TTL, and excuses none once it is corrected', () => {
  const { cluster, ask, answers } = make([]);
  const { driver, host } = cluster.members[1];
  let nowMs = START_MS;
  for (const member of cluster.members) member.driver.wallMs = () => nowMs;
  driver.wallMs = () => nowMs + 3_600_000;
  assert.equal(ask(TIMED), []);
  cluster.ticks(100);
  assert.equal([answers(), ask(TIMED), ask(TIMED)], [[FOUND], [FOUND], [FOUND]]);
  driver.wallMs = () => nowMs;
  cluster.ticks(100);
  nowMs = DATE_MS + 1001;
  Object.defineProperty(host.log, 'isFull', { value: true });
  assert.equal(ask(TIMED, PERMANENT), [-REPLY_NO_SPACE, FOUND]);
});

test('beside a full disk, only the overdue read is refused, whatever date other calls have left', () => {
  const { cluster, ask } = make([0, 1, 2]);
  const { host, machine } = cluster.members[1];
  Object.defineProperty(host.log, 'isFull', { value: true });
  assert.equal(ask(PERMANENT, DATED, PERMANENT), [FOUND, -REPLY_NO_SPACE, FOUND]);
  Object.assign(machine, { dateSeen: DATE_MS, runs: 0 });
  assert.equal([ask(PERMANENT), (machine as TwoKeys).runs], [[FOUND], 1]);
});

test('if the leader cannot log a calendar, overdue reads stop holding up the others', () => {
  const { cluster, ask, answers } = make([0, 1, 2]);
  const { driver } = cluster.members[0];
  const { canPropose } = driver;
  driver.canPropose = () => false;
  assert.equal(ask(DATED, PERMANENT), []);
  cluster.ticks(310);
  assert.equal(answers(), [-REPLY_NO_CALENDAR, FOUND]);
  assert.equal(ask(DATED, PERMANENT), [-REPLY_NO_CALENDAR, FOUND]);
  driver.canPropose = canPropose;
  cluster.ticks(110);
  assert.equal(ask(DATED), [ABSENT]);
});

test("a machine's query waits for the timers of an outage, but not in its lane if the backlog delays them", () => {
  const { cluster, ask, answers } = make([]);
  const { applier } = cluster.members[1].driver;
  const set = (fields: object): void => {
    for (const [name, value] of Object.entries(fields))
      Object.defineProperty(applier, name, { value, configurable: true });
  };
  Object.assign(applier.queries, { hasUserCode: true });
  set({ isCatchingUp: true, awaitsTimers: (bytes: Uint8Array, offset: number) => bytes[offset] === DATED });
  assert.equal(ask(PERMANENT, DATED), [FOUND]);
  cluster.ticks(400);
  assert.equal(answers(), []);
  set({ delaysTimers: true });
  assert.equal(ask(PERMANENT, DATED), [FOUND, FOUND, FOUND]);
  set({ isCatchingUp: false, delaysTimers: false });
  assert.equal(ask(DATED), [FOUND]);
});

test.run();
