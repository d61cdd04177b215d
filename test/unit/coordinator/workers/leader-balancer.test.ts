/** Tests what workers are told about preferred and eligible leaders, and when. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LeaderBalancer, planTransfer } from '../../../../src/coordinator/workers/leader-balancer.ts';
import type { ControlMessage } from '../../../../src/replica/worker/protocol.ts';
import { ROLE_FOLLOWER, ROLE_LEADER } from '../../../../src/rings/layout.ts';
import { createStatusBlock, StatusWriter } from '../../../../src/rings/status-block.ts';

const SHARDS = 3;

/** One of three nodes, with id 20; all shards are led here. */
function make(canLead?: (shard: number, node: number) => boolean, preferredNodes?: number[]) {
  const voters = [0, 1, 2];
  const blocks = Array.from({ length: SHARDS }, () => createStatusBlock());
  const writers = blocks.map((block) => new StatusWriter(block));
  for (const writer of writers) writer.setRole(ROLE_LEADER);
  const topology = { logs: 1, workers: 1, nodeIds: [10, 20, 30], hosted: [1], voters, preferredNodes, isNode: true };
  const leading = new LeaderBalancer({ shards: SHARDS, canLead }, topology, [blocks]);
  const posted: ControlMessage[] = [];
  const warnings: string[] = [];
  const births = blocks.map((_, shard) => leading.placeOf(0, shard));
  leading.begin({ post: (_replica, _group, message) => posted.push(message), warn: (text) => warnings.push(text) });
  leading.end();
  const turn = (): ControlMessage[] => {
    leading.turn();
    return posted.splice(0);
  };
  return { leading, voters, writers, warnings, births, turn };
}

const test = suite('coordinator/workers/leader-balancer');

test('a worker starts with the preferred leaders and its eligibility, and is notified of changes', () => {
  let banned = 1;
  const { births, voters, turn } = make((shard, node) => node === 20 && shard !== banned);
  assert.equal(births, [
    { preferredMember: 0, mayLead: true },
    { preferredMember: 1, mayLead: false },
    { preferredMember: 2, mayLead: true },
  ]);
  assert.equal(turn(), []);
  banned = 2;
  assert.equal(turn(), [
    { kind: 'leading', groupId: 1, preferredMember: 1, mayLead: true },
    { kind: 'leading', groupId: 2, preferredMember: 2, mayLead: false },
  ]);
  voters.pop();
  assert.equal(turn(), [{ kind: 'leading', groupId: 2, preferredMember: 0, mayLead: false }]);
  assert.equal(turn(), []);
});

test('if canLead throws, other nodes lead and one warning is emitted', () => {
  const { births, warnings, turn } = make(() => {
    throw new Error('asleep');
  });
  assert.ok(births.every(({ mayLead }) => !mayLead));
  turn();
  turn();
  assert.is(warnings.length, 1);
  assert.match(warnings[0] as string, /canLead threw.*node 20.*asleep/);
});

test('a busy node offers a shard to an idle one, based on the commands of the last ten seconds', () => {
  const { writers, turn } = make();
  for (const writer of writers) writer.setCommands(1e6);
  assert.equal(turn(), [], 'what was counted before the start tells nothing');
  for (const writer of writers) writer.setCommands(2e6);
  writers[0].setLog(1, 1e8);
  const posted = Array.from({ length: 10 }, () => turn()).flat();
  assert.equal(posted, [{ kind: 'transfer', groupId: 0, memberIndex: 0, isOffer: true }]);
});

test('load does not move a shard if preferredNodes is set', () => {
  const { births, writers, turn } = make(undefined, [20, 30]);
  assert.equal(
    births.map(({ preferredMember }) => preferredMember),
    [1, 2, 1],
  );
  turn();
  for (const writer of writers) writer.setCommands(1e6);
  writers[0].setLog(1, 1e8);
  assert.equal(Array.from({ length: 10 }, () => turn()).flat(), []);
});

/** Runs `seconds` of load at a node, and returns `[shard, preferred member, is urgent]` for each message. */
function loaded(preferredNodes?: number[]) {
  const { writers, turn } = make(undefined, preferredNodes);
  const totals = { commands: writers.map(() => 0), bytes: 0, flushes: 0 };
  const run = (seconds: number, rates: number[], bytes = 1e6, flushes = 0): unknown[] =>
    Array.from({ length: seconds }, () => {
      for (const [shard, rate] of rates.entries()) totals.commands[shard] += rate;
      for (const [shard, writer] of writers.entries()) writer.setCommands(totals.commands[shard]);
      totals.flushes += flushes;
      totals.bytes += bytes;
      writers[0].setLog(totals.flushes, totals.bytes);
      return turn();
    })
      .flat()
      .map((sent) =>
        sent.kind === 'leading' ? [sent.groupId, sent.preferredMember, sent.isUrgent === true] : sent.kind,
      );
  run(1, [0, 0, 0]);
  return { writers, run };
}

test('under a lasting moderate load, busy shards follow the leader of shard 0 and return when it ends', () => {
  const { writers, run } = loaded();
  assert.equal([...run(2, [5000, 0, 5000]), ...run(1, [0, 0, 0])], [], 'a burst moves nothing');
  assert.equal(run(3, [5000, 0, 5000]), [[2, 1, true]]);
  assert.equal(run(30, [5000, 0, 5000]), [], 'no shard is offered to an idle node meanwhile');
  assert.equal(run(30, [300, 0, 300]), [], 'a load just below the limit changes nothing');
  writers[0].setRole(ROLE_FOLLOWER);
  assert.equal(run(1, [5000, 0, 5000]), [], 'shard 0 has no known leader');
  writers[0].setLeaderHint(0);
  assert.equal(run(1, [5000, 5000, 5000]), [
    [1, 0, true],
    [2, 0, true],
  ]);
  assert.equal(run(9, [0, 0, 0], 0), []);
  assert.equal(run(1, [0, 0, 0], 0), [
    [1, 1, false],
    [2, 2, false],
  ]);
});

test('the replicas of one process gather their leaders by the same rule, and keep what canLead says', () => {
  const blocks = [0, 1, 2].map(() => Array.from({ length: SHARDS }, () => createStatusBlock()));
  const writers = blocks[0].map((block) => new StatusWriter(block));
  writers[0].setRole(ROLE_LEADER);
  const topology = { logs: 1, workers: 1, nodeIds: [1, 2, 3], hosted: [0, 1, 2] };
  const leading = new LeaderBalancer(
    { shards: SHARDS, canLead: (shard, node) => shard !== 2 || node !== 1 },
    topology,
    blocks,
  );
  const posted: unknown[] = [];
  for (const replica of topology.hosted) for (let shard = 0; shard < SHARDS; shard++) leading.placeOf(replica, shard);
  leading.begin({ post: (replica, _group, message) => posted.push({ replica, ...message }), warn: () => {} });
  leading.end();
  for (let second = 1; second <= 4; second++) {
    for (const shard of [0, 2]) writers[shard].setCommands(5000 * second);
    writers[0].setLog(0, 1e6 * second);
    leading.turn();
  }
  const gathered = { kind: 'leading', groupId: 2, preferredMember: 0, isUrgent: true };
  assert.equal(
    posted,
    topology.hosted.map((replica) => ({ replica, ...gathered, mayLead: replica !== 0 })),
  );
});

test('under heavy load the replicas of one process spread their leaders only if each has a core', () => {
  const gathers = (cores: number): boolean => {
    const blocks = [0, 1, 2].map(() => Array.from({ length: SHARDS }, () => createStatusBlock()));
    const writers = blocks[0].map((block) => new StatusWriter(block));
    writers[0].setRole(ROLE_LEADER);
    const topology = { logs: 1, workers: 1, nodeIds: [1, 2, 3], hosted: [0, 1, 2] };
    const leading = new LeaderBalancer({ shards: SHARDS, canLead: undefined }, topology, blocks, cores);
    for (let second = 1; second <= 4; second++) {
      writers[2].setCommands(500_000 * second);
      writers[0].setLog(0, 1e8 * second);
      leading.turn();
    }
    return leading.placeOf(0, 2).preferredMember === 0;
  };
  assert.equal([gathers(2), gathers(3)], [true, false]);
});

test('a heavy load or preferredNodes keeps leaders spread, and the padding of WAL writes is no load', () => {
  const rates = [5000, 5000, 5000];
  assert.equal(loaded([20, 30]).run(8, rates), []);
  assert.equal(loaded().run(8, rates, 41e6, 100), []);
  assert.equal(loaded().run(8, rates, 41e6, 10_000), [[2, 1, true]]);
});

test.run();

// Tests which leadership transfer is chosen to balance the load.
const leaderBalancerPlanTest = suite('coordinator/workers/leader-balancer: plan');

leaderBalancerPlanTest(
  'the busiest member transfers the shard that best evens the load to the least busy member',
  () => {
    const leaders = [0, 0, 1, 2, 0];
    const rates = [9000, 4000, 3000, 1000, 500];
    assert.equal(planTransfer(0, [0, 1, 2], leaders, rates), { shard: 1, member: 2 });
    assert.is(planTransfer(1, [0, 1, 2], leaders, rates), undefined, 'others are left alone');
  },
);

leaderBalancerPlanTest('no shard moves if the gain is small, the load is low, or there is no other voter', () => {
  assert.is(planTransfer(0, [0, 1], [0, 1], [9000, 1000]), undefined, 'one hot shard is as hot elsewhere');
  assert.is(planTransfer(0, [0, 1], [0, 0, 1], [5000, 1000, 4500]), undefined);
  assert.is(planTransfer(0, [0, 1], [0, 0], [400, 300]), undefined);
  assert.is(planTransfer(0, [0], [0, 0], [9000, 9000]), undefined);
});

leaderBalancerPlanTest('rebalancing converges: a second plan does not undo the first', () => {
  const leaders = [0, 0, 0, 0, 1, 2];
  const rates = [5000, 4000, 3000, 2000, 1000, 1000];
  for (let round = 0; round < 10; round++) {
    for (const self of [0, 1, 2]) {
      const found = planTransfer(self, [0, 1, 2], leaders, rates);
      if (found !== undefined) leaders[found.shard] = found.member;
    }
  }
  const loads = [0, 1, 2].map((member) =>
    rates.reduce((sum, rate, at) => (leaders[at] === member ? sum + rate : sum), 0),
  );
  assert.ok(Math.max(...loads) <= 7000, loads.join());
});

leaderBalancerPlanTest.run();
