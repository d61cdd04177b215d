/** Calls at a follower whose forwarded commands get lost: only those whose callers still wait are sent again (S18). */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { FORWARD_RETRY_MS, FORWARD_RETRY_MS_MAX, TICK_MS } from '../../../../src/base/limits.ts';
import { ClosingLanes } from '../../../../src/coordinator/calls/closing-lanes.ts';
import { unknown } from '../../../../src/coordinator/calls/errors.ts';
import { LaneClient } from '../../../../src/coordinator/calls/lane-client.ts';
import { Proposals } from '../../../../src/coordinator/calls/proposals.ts';
import { LaneServer } from '../../../../src/replica/requests/lane-server.ts';
import { createLane } from '../../../../src/rings/lane-writer.ts';
import { LANE_WRITES } from '../../../../src/rings/layout.ts';
import { createRing } from '../../../../src/rings/ring.ts';
import { InThreadCluster, NODE_SERIAL } from '../../../support/in-thread-cluster.ts';
import { ListMachine } from '../../../support/lane-kit.ts';
import { jobEnd, NO_TIMEOUT, passes, turn, WAITING_MAX, watch } from './proposals-fixture.ts';

const UNKNOWN = 'ERR_SYNOD_OUTCOME_UNKNOWN';
const REPLY = 'reply of 4';
const NONCE = 7;
const LONG_WAIT_TICKS = (1.5 * FORWARD_RETRY_MS) / TICK_MS;

const command = (value: number): Uint8Array => new Uint8Array(Int32Array.of(value).buffer);

/** Three nodes, of which member 0 leads, and one lane at member 1. */
class Follower {
  readonly cluster = new InThreadCluster(3, () => new ListMachine(), 1, true);
  readonly polled: { poll(): number }[] = [];
  readonly proposals: Proposals;
  readonly #receive = this.cluster.members[0].driver.onForward;
  readonly #lost: Parameters<InThreadCluster['members'][0]['driver']['onForward']>[] = [];

  constructor(keepsNumbers = false) {
    this.cluster.ticks(20);
    this.proposals = this.open(1, NONCE);
    this.proposals.keepsNumbers = keepsNumbers;
  }

  open(member: number, attempt: number): Proposals {
    const [memory, ring] = [createLane(1 << 16, LANE_WRITES, NONCE, attempt), createRing(1 << 16)];
    this.cluster.members[member].host.groups[0].addLane(new LaneServer(attempt, memory, ring, true));
    const lane = new LaneClient(attempt, 0, memory, [ring, ring, ring], new Array(3).fill({ ring() {} }), false, 64);
    const proposals = new Proposals(lane, NO_TIMEOUT, WAITING_MAX);
    lane.route(member, NODE_SERIAL);
    this.cluster.settle();
    proposals.poll();
    assert.ok(lane.isOpen);
    this.polled.push(proposals);
    return proposals;
  }

  get applied(): number[] {
    return (this.cluster.members[0].machine as ListMachine).list;
  }

  /** From now on, forwarded frames do not reach the leader. */
  cut(): void {
    this.cluster.members[0].driver.onForward = (message, bytes, offset) =>
      void this.#lost.push([message.slice(), bytes.slice(offset, offset + 4096), 0]);
  }

  /** Runs while the follower's link to the leader has no space for commands. */
  async runBlocked(ticks: number): Promise<void> {
    const { transport } = this.cluster.members[1];
    const { claim } = transport;
    transport.claim = (member, size, bulk) => (bulk ? -1 : claim.call(transport, member, size, bulk));
    await this.run(ticks);
    transport.claim = claim;
  }

  /** Lets the worker take the new calls. */
  async send(): Promise<void> {
    await jobEnd();
    this.cluster.settle();
  }

  async run(ticks: number): Promise<void> {
    for (let tick = 0; tick < ticks; tick++) {
      await jobEnd();
      this.cluster.ticks(1);
      for (const each of this.polled) each.poll();
    }
    await turn();
  }

  /** Ends the cut, and waits for longer than any retry takes. */
  async heal(): Promise<void> {
    this.cluster.members[0].driver.onForward = this.#receive;
    await this.run(FORWARD_RETRY_MS_MAX / TICK_MS + 20);
  }

  /** Delivers the frames that the cut has held back. */
  deliverLost(): void {
    assert.ok(this.#lost.length > 0);
    for (const frame of this.#lost.splice(0)) this.#receive(...frame);
    this.cluster.settle();
  }

  /** Sends a command, and aborts it once the worker has forwarded it. */
  async abandon(value: number): Promise<void> {
    const controller = new AbortController();
    const call = watch(this.proposals.propose(command(value), { signal: controller.signal }));
    await this.send();
    controller.abort();
    await turn();
    assert.is(call.outcome, UNKNOWN);
  }

  /** Closes the lane as a handle does, and returns whether its session has ended since. */
  close(): () => boolean {
    const closing = new ClosingLanes(() => {});
    this.proposals.fail(unknown('session'), unknown('session'));
    closing.add(this.proposals.lane);
    this.polled.push({ poll: () => this.proposals.lane.poll(() => {}, 64) });
    return () => this.proposals.lane.endStatus !== 0;
  }
}

const test = suite('late commands');

test('an aborted command is not sent again, and its neighbors are applied once and in order', async () => {
  const node = new Follower();
  node.cut();
  const before = watch(node.proposals.propose(command(1)));
  await node.abandon(2);
  const after = watch(node.proposals.propose(command(3)));
  await node.run(100);
  const during = watch(node.proposals.propose(command(4)));
  await node.heal();
  assert.equal(node.applied, [1, 3, 4]);
  assert.equal([before.outcome, after.outcome, during.outcome], [REPLY, REPLY, REPLY]);
  node.deliverLost();
  assert.equal(node.applied, [1, 3, 4], 'the old copies are rejected');
  assert.is(node.proposals.pending, 0);
});

test('the session expires if its fence finds that a rollback has lost an answered command', async () => {
  const node = new Follower();
  const answered = watch(node.proposals.propose(command(1)));
  await node.run(5);
  node.cut();
  await node.abandon(2);
  const waiting = watch(node.proposals.propose(command(3)));
  for (const { sessions } of node.cluster.members) sessions.last.fill(0);
  await node.heal();
  assert.equal([answered.outcome, waiting.outcome], [REPLY, 'ERR_SYNOD_SESSION_EXPIRED']);
  assert.equal([node.applied, node.proposals.poll()], [[1], 0]);
});

test('a deadline counts even if the thread of the caller has not run since it passed', async () => {
  const node = new Follower();
  node.cut();
  const call = watch(node.proposals.propose(command(1), { timeout: 1 }));
  await node.send();
  await passes(1);
  node.cluster.ticks(100);
  await node.heal();
  assert.equal([call.outcome, node.applied], [UNKNOWN, []]);
});

test('a command whose connection has closed fails without effect', async () => {
  const node = new Follower();
  const errors: unknown[] = [];
  node.cut();
  const receiver = {
    reply: () => errors.push('reply'),
    fail: (_: unknown, error: { code: string }) => errors.push(error.code),
    isGone: () => true,
  };
  node.proposals.send(command(1), receiver, undefined);
  await node.send();
  await node.heal();
  assert.equal([errors, node.applied], [['ERR_SYNOD_ABORTED'], []]);
});

test('commands that overtake the fence keep their replies and are not applied again', async () => {
  const node = new Follower();
  node.cut();
  await node.abandon(1);
  const call = watch(node.proposals.propose(command(2)));
  await node.send();
  node.cluster.ticks(100);
  node.proposals.poll();
  assert.ok(node.proposals.lane.writer.isFencing);
  node.deliverLost();
  await node.heal();
  assert.equal([call.outcome, node.applied], [REPLY, [1, 2]]);
});

test('a command that has waited for a leader is dropped too', async () => {
  const node = new Follower();
  const others = new Set([0, 2]);
  node.cluster.members[1].host.suspect(0);
  node.cluster.ticks(200, others);
  const controller = new AbortController();
  watch(node.proposals.propose(command(1), { signal: controller.signal }));
  const call = watch(node.proposals.propose(command(2)));
  await jobEnd();
  node.cluster.ticks(10, others);
  controller.abort();
  assert.ok(node.proposals.lane.writer.hasUntaken);
  await node.heal();
  assert.equal([call.outcome, node.applied], [REPLY, [2]]);
});

test('a command that has waited for space in the link is dropped too', async () => {
  const node = new Follower();
  const controller = new AbortController();
  watch(node.proposals.propose(command(1), { signal: controller.signal }));
  const call = watch(node.proposals.propose(command(2)));
  controller.abort();
  await node.runBlocked(LONG_WAIT_TICKS);
  await node.heal();
  assert.equal([call.outcome, node.applied], [REPLY, [2]]);
});

test('a lane on a crowded link uses its turn, however long it has waited', async () => {
  const node = new Follower();
  const call = watch(node.proposals.propose(command(1)));
  await node.runBlocked(LONG_WAIT_TICKS);
  node.cluster.settle();
  await node.runBlocked(LONG_WAIT_TICKS);
  assert.equal([call.outcome, node.applied], [REPLY, [1]]);
});

test('an explicit session holds its abandoned commands back, and lastApplied does not count them', async () => {
  const node = new Follower(true);
  watch(node.proposals.propose(command(1)));
  await node.run(2);
  node.cut();
  await node.abandon(2);
  await node.heal();
  assert.equal([node.applied, node.proposals.pending], [[1], 0]);
  assert.is(node.open(2, 8).lane.lastApplied, 1);
});

test('an explicit session that continues skips no number', async () => {
  const node = new Follower(true);
  node.cut();
  await node.abandon(1);
  await node.heal();
  const call = watch(node.proposals.propose(command(2)));
  await node.run(5);
  assert.equal([call.outcome, node.applied], [REPLY, [1, 2]]);
  assert.is(node.open(2, 8).lane.lastApplied, 2);
});

for (const ticks of [0, 100]) {
  test(`a lane that is closed ${ticks} ticks into a cut ends its session without its commands`, async () => {
    const node = new Follower();
    node.cut();
    await node.abandon(1);
    await node.run(ticks);
    const hasEnded = node.close();
    await node.heal();
    assert.equal([hasEnded(), node.applied, node.cluster.members[0].sessions.count], [true, [], 0]);
  });
}

test('closing an explicit session does not take it back from a node that has resumed it', async () => {
  const node = new Follower(true);
  node.cut();
  await node.abandon(1);
  await node.heal();
  const resumed = node.open(2, 8);
  node.close();
  await node.run(20);
  const call = watch(resumed.propose(command(2)));
  await node.run(5);
  assert.equal([call.outcome, node.applied], [REPLY, [2]]);
});

test.run();
