/** Tests what workers are told about preferred and eligible leaders, and when. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LeaderPlacement } from '../../../../src/coordinator/workers/leader-placement.ts';
import { preferredMember } from '../../../../src/coordinator/workers/topology.ts';
import { FIRST_FIT } from '../../../../src/paxos/preferred-leader.ts';
import type { ControlMessage } from '../../../../src/replica/worker/protocol.ts';
import { createStatusBlock, StatusWriter } from '../../../../src/rings/status-block.ts';

interface Options {
  canLead?: (shard: number, node: number) => boolean;
  preferredNodes?: number[];
  shards?: number;
  hosted?: number[];
  cores?: number;
  host?: string;
  /** The round trip to the other nodes. */
  roundTripUs?: number;
}

const TOGETHER = [FIRST_FIT, FIRST_FIT, FIRST_FIT];
const HEAVY = 1e8;

/** By default this is the first of the nodes 10, 20 and 30. */
function make({
  canLead,
  preferredNodes,
  shards = 3,
  hosted = [0],
  cores = 8,
  roundTripUs = 0,
  host = 'far',
}: Options = {}) {
  const voters = [0, 1, 2];
  const block = createStatusBlock();
  const writer = new StatusWriter(block);
  const topology = {
    logs: 1,
    workers: 1,
    nodeIds: [10, 20, 30],
    hosted,
    voters,
    preferredNodes,
    isNode: hosted.length === 1,
  };
  const placement = new LeaderPlacement(
    { shards, canLead, members: voters.map(() => ({ host })) },
    topology,
    [[block]],
    cores,
  );
  const posted: ControlMessage[] = [];
  const sent: [node: number, isSpread: boolean][] = [];
  const reported: number[] = [];
  const warnings: string[] = [];
  const places = Array.from({ length: shards }, (_, shard) => placement.placeOf(0, shard));
  placement.begin({
    post: (_replica, shard, message) => {
      posted.push(message);
      if (message.kind === 'leading') places[shard] = message;
    },
    send: (node, message) =>
      'spreadLeaders' in message ? sent.push([node, message.spreadLeaders]) : reported.push(node),
    roundTripUs: () => roundTripUs,
    info: () => {},
    warn: (text) => warnings.push(text),
  });
  placement.end();
  const total = { ms: 0, bytes: 0, flushes: 0 };
  /** Returns the preferred members after `seconds` with this load per second. */
  const run = (seconds: number, bytes = 0, flushes = 0): number[] => {
    for (let second = 0; second < seconds; second++) {
      Object.assign(total, { ms: total.ms + 1000, bytes: total.bytes + bytes, flushes: total.flushes + flushes });
      writer.setLog(total.flushes, total.bytes);
      placement.turn(total.ms);
    }
    return places.map(({ preferredMember }) => preferredMember);
  };
  return { placement, voters, warnings, places, posted, sent, reported, run, writer, topology };
}

const test = suite('coordinator/workers/leader-placement');

test('all shards prefer the first fit voter from the start, and the padding of WAL writes is no load', () => {
  const { run, posted } = make();
  assert.equal(run(0), TOGETHER);
  run(60, HEAVY, HEAVY / 4000);
  assert.equal(posted, []);
});

test('a worker starts with its eligibility, and is notified of changes', () => {
  let banned = 1;
  const { places, posted, run } = make({ canLead: (shard, node) => node === 10 && shard !== banned });
  assert.equal(
    places.map(({ mayLead }) => mayLead),
    [true, false, true],
  );
  banned = 2;
  run(2);
  assert.equal(posted, [
    { kind: 'leading', groupId: 1, preferredMember: FIRST_FIT, mayLead: true },
    { kind: 'leading', groupId: 2, preferredMember: FIRST_FIT, mayLead: false },
  ]);
});

test('if canLead throws, other nodes lead and one warning is emitted', () => {
  const canLead = (): never => {
    throw new Error('asleep');
  };
  const { places, warnings, run } = make({ canLead });
  assert.ok(places.every(({ mayLead }) => !mayLead));
  run(2);
  assert.is(warnings.length, 1);
  assert.match(warnings[0], /canLead threw.*node 10.*asleep/);
});

test('an async canLead bars the node, with a warning that names the mistake', () => {
  const { places, warnings, run } = make({ canLead: (async () => true) as never });
  assert.ok(places.every(({ mayLead }) => !mayLead));
  run(2);
  assert.match(warnings.join(), /must return a boolean, not a promise/);
});

test('preferredNodes follows the voters, but not the load', () => {
  const { voters, run } = make({ preferredNodes: [20, 30] });
  assert.equal(run(8, HEAVY), [1, 2, 1]);
  voters.pop();
  assert.equal(run(1), [1, 1, 1]);
});

test('the first voter starts and ends a trial at once, and tells the other voters', () => {
  const { posted, sent, run } = make();
  assert.equal(run(8, HEAVY), [0, 1, 2]);
  assert.equal(run(20, HEAVY), TOGETHER);
  const toBoth = (isSpread: boolean) => [20, 30].map((node) => [node, isSpread]);
  assert.equal(sent, [...Array(7).fill(true), false].flatMap(toBoth));
  assert.ok(posted.every((message) => 'isUrgent' in message));
});

test('another node spreads only while the first voter says so', () => {
  const { placement, run } = make({ hosted: [1] });
  placement.onPeerMessage(2, { spreadLeaders: true });
  assert.equal(run(8, HEAVY), TOGETHER);
  placement.onPeerMessage(0, { spreadLeaders: true });
  assert.equal([run(0), run(9), run(1)], [[0, 1, 2], [0, 1, 2], TOGETHER]);
  for (const spreadLeaders of [true, false]) placement.onPeerMessage(0, { spreadLeaders });
  assert.equal(run(0), TOGETHER);
});

test('the replicas of one process try spreading only if each has a core', () => {
  assert.equal(
    [2, 3].map((cores) => make({ hosted: [0, 1, 2], cores }).run(8, HEAVY)),
    [TOGETHER, [0, 1, 2]],
  );
});

test('many shards stay spread, and are not all woken at once by a new preference', () => {
  const { voters, posted, run } = make({ shards: 4096 });
  assert.equal(run(1).slice(0, 4), [0, 1, 2, 0]);
  voters.pop();
  run(1);
  assert.is(posted.length, 256);
  assert.ok(run(15).every((member, shard) => member === shard % 2));
});

test('among many shards, a busy one joins the first voter, a used one stays, and a quiet one returns', () => {
  const { posted, run, writer } = make({ shards: 17 });
  let total = 0;
  const after = (...rates: number[]): number[] => {
    for (const rate of rates) {
      total += rate;
      writer.setCommands(total);
      run(1, 100 * rate);
    }
    return run(0).slice(0, 2);
  };
  assert.equal(after(1e6, 9), [0, 1], 'what was counted before the start is no load');
  assert.equal(after(49, 49, 49, 50, 50), [-1, 1]);
  assert.equal(after(50), [FIRST_FIT, 1]);
  assert.ok('isUrgent' in posted[1]);
  assert.equal(after(...Array(60).fill(10), ...Array(29).fill(0)), [FIRST_FIT, 1]);
  assert.equal(after(0), [0, 1]);
});

/** Returns the second node, which has heard that the first one is distant. */
function besideDistant(options: Options = {}) {
  const node = make({ hosted: [1], roundTripUs: 150_000, ...options });
  node.placement.onRoundTrips(0, { roundTrips: [0, 150_000, 150_000], isDistant: true });
  node.run(1);
  return node;
}

test('the workers learn of a distant voter, also after a restart, and again when it is near', () => {
  const { placement, posted, run, topology } = besideDistant({ shards: 1 });
  const told = (distant: number) => [
    { kind: 'leading', groupId: 0, preferredMember: FIRST_FIT, mayLead: true, distant },
  ];
  assert.equal([posted.splice(0), preferredMember(0, 1, topology)], [told(1), 1]);
  placement.placeOf(0, 0);
  run(2);
  assert.equal(posted.splice(0), told(1));
  placement.onRoundTrips(0, { roundTrips: [0, 10_000, 10_000], isDistant: false });
  run(1);
  assert.equal([posted, preferredMember(0, 1, topology)], [told(0), 0]);
});

test('spread leaders leave out a distant voter', () => {
  const { placement, run } = besideDistant();
  placement.onPeerMessage(0, { spreadLeaders: true });
  assert.equal(run(0), [1, 2, 1]);
});

test('a distant voter names no leader for its own share of many shards, so that it keeps those with lease reads', () => {
  const { placement, run } = make({ shards: 20, roundTripUs: 150_000 });
  placement.onRoundTrips(1, { roundTrips: [150_000, 0, 10_000], isDistant: false });
  placement.onRoundTrips(2, { roundTrips: [150_000, 10_000, 0], isDistant: false });
  assert.equal(run(2).slice(0, 6), [0, 1, 2, 0, 1, 2]);
  assert.equal(run(1).slice(0, 6), [-1, 2, 1, -1, 1, 2]);
});

test('round trips go to the other voters, and play no part with preferredNodes', () => {
  for (const preferredNodes of [undefined, [10]]) {
    const { posted, reported } = besideDistant(preferredNodes && { preferredNodes });
    assert.equal([reported, posted.length], preferredNodes === undefined ? [[10, 30], 3] : [[], 0]);
  }
});

test('nodes on one host with fewer cores than nodes keep their leader under a heavy load', () => {
  const run = (host: string, cores: number) => make({ host, cores }).run(8, HEAVY);
  assert.equal(run('127.0.0.1', 2), TOGETHER);
  assert.not.equal(run('127.0.0.1', 3), TOGETHER);
  assert.not.equal(run('far', 2), TOGETHER);
});

test.run();
