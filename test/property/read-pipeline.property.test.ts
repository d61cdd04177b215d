/** Overlapping confirmations of reads: their spacing, the grants that they carry, and the batches of a read queue. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Command, Reply } from '../../src/api/state-machine.ts';
import { Prng } from '../../src/base/prng.ts';
import { LaneClient } from '../../src/coordinator/calls/lane-client.ts';
import * as M from '../../src/paxos/message.ts';
import { CONFIRMATIONS_PER_ROUND_TRIP, readSpacingUs } from '../../src/paxos/read-spacing.ts';
import { FAR_US } from '../../src/paxos/replica-state.ts';
import { Applier } from '../../src/replica/apply/applier.ts';
import { SessionTable } from '../../src/replica/apply/session-table.ts';
import type { GroupDriver } from '../../src/replica/group/driver.ts';
import { LaneServer } from '../../src/replica/requests/lane-server.ts';
import { ReadQueue } from '../../src/replica/requests/read-queue.ts';
import { createLane } from '../../src/rings/lane-writer.ts';
import { LANE_READS } from '../../src/rings/layout.ts';
import { createRing } from '../../src/rings/ring.ts';
import { makeState } from '../support/core.ts';
import { ofKind } from '../support/core-group.ts';
import { TICK_MS } from '../support/grant-group.ts';
import { hosted } from '../support/hosted.ts';
import { portableBulk } from '../support/in-thread-cluster.ts';
import { ListMachine } from '../support/lane-kit.ts';
import { NoticeGroup } from '../support/notice-group.ts';

const QUERY_BYTES_MAX = 1 << 14;

/** Answers a query with its last word, which is lost if its bytes are moved wrongly. */
class EchoMachine extends ListMachine {
  override query(query: Command, reply: Reply): void {
    reply.words[reply.offset >> 2] = query.words[((query.offset + query.length) >> 2) - 1];
    reply.length = 4;
  }
}

/** A driver whose rounds and requests are numbered by the step in which they begin. */
class SteppedDriver {
  now = 1;
  answered = 0;
  readonly appliedWatermark = 0;
  readonly applier = new Applier(hosted(new EchoMachine()), new SessionTable());
  readonly replica = {
    isLeader: true,
    confirmedRound: 0,
    readIndex: 0,
    state: { leadershipSerial: 1, hasState: true, clock: [0], commitWatermark: 0 },
    reads: { spacingUs: 2000, answered: (): number => this.answered, indexOf: (): number => 0 },
  };
  readonly beginReadRound = (): number => this.now;
  readonly requestReadIndex = (): number => this.now;
  readClock(): void {
    this.replica.state.clock[0] = this.now;
  }
}

/** Returns the number of queries. */
function play(prng: Prng): number {
  const [lane, ring] = [createLane(1 << 18, LANE_READS, 1), createRing(1 << 10)];
  const client = new LaneClient(1, 0, lane, [ring], [{ ring: () => {} }], true, QUERY_BYTES_MAX);
  const server = new LaneServer(1, lane, ring);
  const driver = new SteppedDriver();
  const { replica } = driver;
  const queue = new ReadQueue(server, driver as unknown as GroupDriver, portableBulk, QUERY_BYTES_MAX, {
    isFull: false,
  });
  client.route(0, 1);
  server.refresh(0, 1);
  const wordsMax = prng.pick([4, 100, QUERY_BYTES_MAX / 4]);
  const askedAt: number[] = [];
  let replies = 0;
  const onReply = (_number: number, _status: number, bytes: Uint8Array, offset: number): void => {
    assert.is(new Int32Array(bytes.buffer, bytes.byteOffset)[offset >> 2], replies, 'in order, and intact');
    assert.ok(askedAt[replies++] <= Math.max(replica.confirmedRound, driver.answered), 'X15');
  };
  for (let step = 0; step < 300 || replies < askedAt.length; step++) {
    assert.ok(step < 3000, 'every query is answered');
    driver.now += 1;
    const words = prng.range(1, wordsMax);
    const at = step < 300 && prng.chance(0.6) ? client.claim(4 * words) : -1;
    if (at >= 0) {
      client.words[(at >> 2) + words - 1] = askedAt.push(driver.now) - 1;
      client.publish();
    }
    if (prng.chance(0.02)) {
      replica.isLeader = prng.chance(0.5);
      replica.state.leadershipSerial += 1;
    }
    const confirmed = driver.now - prng.range(1, 60);
    if (prng.chance(0.1)) replica.confirmedRound = Math.max(replica.confirmedRound, confirmed);
    if (prng.chance(0.1)) driver.answered = Math.max(driver.answered, confirmed);
    queue.work();
    if (prng.chance(0.5)) client.poll(onReply, 64);
  }
  return replies;
}

const test = suite('property: read pipeline');

test('X15: every query is answered in order, after a confirmation that began once it had arrived', async () => {
  let queries = 0;
  const property = fc.property(fc.noShrink(fc.nat()), (seed) => void (queries += play(new Prng(seed))));
  await fc.assert(property, { numRuns: 40 });
  assert.ok(queries > 2000, `${queries} queries`);
});

test('X14: the spacing of a leader follows the last member that a majority needs', async () => {
  const property = fc.property(
    fc.array(fc.integer({ min: 1, max: 5 * FAR_US }), { minLength: 1, maxLength: 6 }),
    (trips) => {
      const state = makeState(0, trips.length + 1);
      state.roundTripsUs.set(trips, 1);
      const needed = [...trips].sort((a, b) => a - b)[Math.floor((trips.length + 1) / 2) - 1];
      assert.is(readSpacingUs(state), needed < FAR_US ? 0 : Math.floor(needed / CONFIRMATIONS_PER_ROUND_TRIP));
    },
  );
  await fc.assert(property);
});

test('O6: a follower that asks in every tick gets a grant, however many of its requests are in flight', async () => {
  const property = fc.property(fc.integer({ min: 1, max: 8 }), (delayTicks) => {
    const group = new NoticeGroup();
    const delayed: Float64Array[][] = [];
    for (let tick = 0; tick < 20; tick++) {
      group.pass(TICK_MS);
      for (const member of [0, 1]) group.tick(member);
      group.ask(1);
      group.settle((one) => one[M.M_KIND] !== M.READ_INDEX_REPLY);
      delayed.push(group.take(ofKind(M.READ_INDEX_REPLY)));
      if (delayed.length > delayTicks) for (const reply of delayed.shift() ?? []) group.deliver(reply);
      assert.ok(delayed.flat().filter((reply) => reply[M.READ_INDEX_GRANT_MS] > 0).length <= 1);
    }
    assert.ok(group.replicas[1].grant.endMs > 0);
  });
  await fc.assert(property, { numRuns: 15 });
});

test.run();
