/** One node's handle: leaders by id, links, transfers, failures, close. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../src/base/errors.ts';
import { VOTING_LAG_SLOTS_MAX } from '../../../src/base/limits.ts';
import { describeLostMajority, listOf, shardsWithoutVote } from '../../../src/coordinator/availability.ts';
import { SessionTable } from '../../../src/replica/apply/session-table.ts';
import { LaneServer } from '../../../src/replica/requests/lane-server.ts';
import type { ControlMessage } from '../../../src/replica/worker/protocol.ts';
import {
  CLIENT_CHANGE_COUNTER_WORD,
  GROUP_ERROR_LOG,
  LANE_NONCE_WORD,
  ROLE_FOLLOWER,
  ROLE_LEADER,
  ROLE_REMOVED,
} from '../../../src/rings/layout.ts';
import { LinkStatusWriter } from '../../../src/transport/link-status.ts';
import { FakeNode } from './fake-node.ts';

async function run(check: (fake: FakeNode) => Promise<void>): Promise<void> {
  const fake = new FakeNode();
  const alive = setInterval(() => {}, 1000);
  try {
    await check(fake);
  } finally {
    await fake.node.close();
    clearInterval(alive);
  }
}

function codeThrown(call: () => unknown): string {
  try {
    call();
  } catch (error) {
    return error instanceof SynodError ? error.code : String(error);
  }
  return 'returned';
}

const codeOf = (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => 'resolved',
    (error: SynodError) => error.code,
  );

const test = suite('node');

test('an invalid or empty command gets a typed error', () =>
  run(async ({ node }) => {
    for (const command of ['', 0, false, null, undefined, 'text'] as unknown as Uint8Array[]) {
      assert.is(await codeOf(node.propose('a', command)), 'ERR_SYNOD_CONFIG');
      assert.is(await codeOf(node.tryPropose('a', command) as Promise<unknown>), 'ERR_SYNOD_CONFIG');
    }
  }));

test('a removed node immediately rejects calls that need the other members', () =>
  run(async ({ node, statuses, memory }) => {
    const patient = { timeout: 60_000 };
    const command = Uint8Array.of(1);
    const waiting = [node.propose('a', command, patient), node.read('a', command, patient), node.session(patient)];
    const stale = node.lane('a', { reads: 'stale' });
    const lane = node.lane('a');
    for (const status of statuses) status.setRole(ROLE_REMOVED);
    Atomics.add(new Int32Array(memory.clientDoorbell), CLIENT_CHANGE_COUNTER_WORD, 1);
    const codes = await Promise.all(waiting.map(codeOf));
    codes.push(await codeOf(node.propose('b', command, patient)), await codeOf(node.read('b', command, patient)));
    codes.push(codeThrown(() => lane.poll(() => {}, 1)));
    assert.equal(codes, Array(6).fill('ERR_SYNOD_NO_LEADER'));
    assert.ok(stale.claim(1) >= 0 && stale.poll(() => {}, 1) === 0, 'what it has applied can be asked');
  }));

test('ready waits until every shard has a known leader, up to its timeout', () =>
  run(async ({ node, statuses }) => {
    assert.is(await codeOf(node.ready(1)), 'ERR_SYNOD_NO_LEADER');
    const leaders: object[] = [];
    node.on('leader', (event) => leaders.push(event));
    statuses[0].setLeaderHint(2);
    statuses[0].setRole(ROLE_FOLLOWER);
    statuses[1].setRole(ROLE_LEADER);
    await node.ready();
    assert.equal(leaders, [
      { shard: 0, replica: 2, node: 30 },
      { shard: 1, replica: 1, node: 20 },
    ]);
    assert.equal(
      node.status().shards.map(({ leader, preferred }) => [leader, preferred]),
      [
        [30, 10],
        [20, 10],
      ],
    );
  }));

test('a transfer by node id goes to the local leader, or is requested from the remote one', () =>
  run(async ({ node, statuses, posted }) => {
    assert.is(
      codeThrown(() => node.transferLeadership(0, 10)),
      'ERR_SYNOD_NO_LEADER',
    );
    statuses[0].setRole(ROLE_LEADER);
    statuses[1].setRole(ROLE_FOLLOWER);
    statuses[1].setLeaderHint(0);
    await node.ready();
    node.transferLeadership(0, 10);
    assert.equal(posted, [{ kind: 'transfer', groupId: 0, memberIndex: 0, last: undefined }]);
    assert.throws(() => node.transferLeadership(1, 30), /led by node 10/);
    assert.is(
      codeThrown(() => node.transferLeadership(2, 30)),
      'ERR_SYNOD_CONFIG',
    );
    assert.is(
      codeThrown(() => node.transferLeadership(0, 2)),
      'ERR_SYNOD_CONFIG',
    );
  }));

test('a peer whose link goes down is suspected at once, and both link changes are emitted', () =>
  run(async ({ node, posted, fromTransport }) => {
    const told: object[] = [];
    node.on('link', (event) => told.push(event));
    fromTransport({ kind: 'link', memberIndex: 2, isUp: true, transport: 'tcp', reason: '' });
    fromTransport({ kind: 'link', memberIndex: 2, isUp: false, transport: 'tcp', reason: 'closed' });
    await Promise.resolve();
    assert.equal(
      posted.filter(({ kind }) => kind !== 'machineAgreed'),
      [{ kind: 'suspect', memberIndex: 2 }],
    );
    assert.equal(told, [
      { node: 30, isUp: true, transport: 'tcp', reason: '' },
      { node: 30, isUp: false, transport: 'tcp', reason: 'closed' },
    ]);
  }));

test('rejections and warnings of the transport become warnings of the node', () =>
  run(async ({ node, fromTransport }) => {
    const warnings: string[] = [];
    node.on('warning', (text) => warnings.push(text));
    fromTransport({ kind: 'warning', message: 'one' });
    fromTransport({
      kind: 'refused',
      memberIndex: -1,
      isByPeer: false,
      address: '',
      reason: '',
      message: 'two',
    });
    node.coordinator.onWorkerMessage({} as never, { kind: 'deviates', groupId: 0, memberIndex: 0, slot: 5 });
    await Promise.resolve();
    assert.equal(warnings.slice(0, 2), ['one', 'two']);
    assert.match(warnings[2], /node 10/);
  }));

test('the node leaves it to a diverged local replica to stop', () =>
  run(async ({ node, posted }) => {
    node.coordinator.onWorkerMessage({} as never, { kind: 'deviates', groupId: 1, memberIndex: 1, slot: 5 });
    assert.equal(posted, []);
  }));

test('calls to a shard that has stopped on this node are rejected with the reason', () =>
  run(async ({ node, statuses }) => {
    statuses[node.shardOf('k')].setError(GROUP_ERROR_LOG, 3, -1);
    await node.nextWake();
    await node.nextWake();
    assert.is(await codeOf(node.propose('k', new Uint8Array(1))), 'ERR_SYNOD_LOG_FAILED');
  }));

test('administrative calls go to the local replica', () =>
  run(async ({ node, posted, calls, transported }) => {
    node.snapshot(1);
    node.terminateWorker(0);
    node.reloadTls();
    assert.equal(posted, [{ kind: 'snapshot', groupId: 1 }]);
    assert.equal(calls, ['terminate']);
    assert.equal(transported, [{ kind: 'reloadTls' }]);
    assert.is(
      codeThrown(() => node.snapshot(9)),
      'ERR_SYNOD_CONFIG',
    );
    assert.is(await codeOf(node.inspect(9, new Uint8Array(1))), 'ERR_SYNOD_CONFIG');
    assert.is(node.id, 20);
  }));

test('ready refuses a timeout that is not a number, which would never end', () =>
  run(async ({ node }) => {
    for (const wrong of [{ timeout: 5 }, '5', Number.NaN])
      assert.is(await codeOf(node.ready(wrong as number)), 'ERR_SYNOD_CONFIG');
  }));

test('an unverified node is ready only once it votes, and ready() rejects at its timeout', () =>
  run(async (fake) => {
    for (const status of fake.statuses) status.setLeaderHint(2);
    for (const status of fake.statuses) status.setRole(ROLE_FOLLOWER);
    fake.isUnverified = true;
    assert.is(await codeOf(fake.node.ready(5)), 'ERR_SYNOD_NO_LEADER');
    let isReady = false;
    const ready = fake.node.ready().then(() => {
      isReady = true;
    });
    await new Promise(setImmediate);
    assert.not(isReady);
    fake.isUnverified = false;
    await ready;
  }));

test('a node that is catching up does not become ready by losing its leader', () =>
  run(async ({ node, statuses }) => {
    for (const status of statuses) status.setLeaderHint(2);
    for (const status of statuses) status.setRole(ROLE_FOLLOWER);
    await node.ready();
    statuses[1].setCatchingUp(true);
    assert.equal(node.status().withoutVote, [1]);
    const [hasty, patient] = [codeOf(node.ready(30)), node.ready()];
    await new Promise(setImmediate);
    statuses[1].setLeaderHint(-1);
    assert.is(await hasty, 'ERR_SYNOD_NO_LEADER');
    statuses[1].setLeaderHint(0);
    statuses[1].setCatchingUp(false);
    await patient;
  }));

test('close ends the workers, then the transport, then the directory', async () => {
  const fake = new FakeNode();
  await fake.node.close();
  assert.equal(fake.calls, ['close workers', 'close stamps', 'close transport', 'release']);
});

test('a closing node waits until its successor leads, not merely campaigns', async () => {
  const fake = new FakeNode();
  new LinkStatusWriter(fake.memory.linkStatus, 2).setUp('tcp', 1);
  fake.statuses[0].setRole(ROLE_LEADER);
  const closing = fake.node.close();
  while (fake.posted.length === 0) await new Promise(setImmediate);
  fake.statuses[0].setRole(ROLE_FOLLOWER);
  const asked = fake.posted.length;
  while (fake.posted.length === asked) await new Promise(setImmediate);
  assert.equal(fake.calls, []);
  fake.statuses[0].setLeaderHint(2);
  await closing;
  assert.equal(fake.calls, ['close workers', 'close stamps', 'close transport', 'release']);
});

test('a node closes even if no other node is reachable or takes over', async () => {
  for (const isReached of [false, true]) {
    const fake = new FakeNode();
    if (isReached) new LinkStatusWriter(fake.memory.linkStatus, 0).setUp('tcp', 1);
    fake.statuses[0].setRole(ROLE_LEADER);
    await fake.node.close();
    assert.is(fake.posted.length > 0, isReached);
    assert.ok(fake.calls.includes('close workers'));
  }
});

test('S18: a command published before the local log failed has an unknown outcome and is not retryable', () =>
  run(async ({ node, statuses, posted }) => {
    const shard = node.shardOf('k');
    const failed = node.propose('k', Uint8Array.of(2, 0, 0, 0)).catch((error: SynodError) => error);
    const message = posted.find(({ kind }) => kind === 'lane') as Extract<ControlMessage, { kind: 'lane' }>;
    const { laneId, lane, completions } = message.lane;
    const tap = new LaneServer(laneId, lane, completions, true);
    const words = new Int32Array(lane);
    const sessions = new SessionTable();
    while (!tap.refresh(0, 1)) await node.nextWake();
    assert.ok(tap.reader.take(1 << 15) && tap.reader.confirm());
    sessions.open(words[LANE_NONCE_WORD], words[LANE_NONCE_WORD + 1], 0);
    tap.complete(sessions, false, 1);
    while (!(tap.reader.take(1 << 15) && tap.reader.confirm())) await node.nextWake();
    statuses[shard].setError(GROUP_ERROR_LOG, 3, -1);
    const error = (await failed) as SynodError;
    assert.equal([error.code, error.retryable], ['ERR_SYNOD_OUTCOME_UNKNOWN', false]);
    assert.is((error.cause as SynodError).code, 'ERR_SYNOD_LOG_FAILED');
  }));

test.run();

const availabilityTest = suite('coordinator/availability');

const members = [
  ...[1, 2, 3].map((id) => ({ id, votes: true })),
  { id: 4, votes: false },
  { id: 5, votes: false, isLearning: true },
];

availabilityTest('voters, learners and removed nodes lack votes until they have them; standbys never do', () => {
  const lacking = (id: number, isUnverified = false) =>
    shardsWithoutVote({ id, members }, [{ role: 'leader' }, { role: 'rejoining' }, { role: 'follower' }], isUnverified);
  assert.equal(lacking(1), [1]);
  assert.equal(lacking(1, true), [0, 1, 2]);
  assert.equal(lacking(4), []);
  assert.equal(lacking(5), [0, 1, 2]);
  assert.equal(lacking(6), [0, 1, 2]);
});

availabilityTest('a voter lacks its vote in a shard in which it is too far behind', () => {
  const lags = [0, VOTING_LAG_SLOTS_MAX, VOTING_LAG_SLOTS_MAX + 1];
  const shards = lags.map((slotsBehind) => ({ role: 'follower' as const, slotsBehind }));
  assert.equal(shardsWithoutVote({ id: 1, members }, shards, false), [2]);
});

availabilityTest('only links to voters make a majority', () => {
  const loss = (id: number, ...up: number[]) =>
    describeLostMajority({ id, members, links: up.map((node) => ({ node, state: 'up' })) });
  assert.is(loss(1, 2), undefined);
  assert.is(loss(1, 4, 5), 'Node 1 cannot reach a majority: nodes 2 and 3 are unreachable.');
  assert.is(loss(4, 1), 'Node 4 cannot reach a majority: nodes 2 and 3 are unreachable.');
});

availabilityTest('long lists are abbreviated', () => {
  assert.is(listOf('shard', [7]), 'shard 7');
  assert.match(listOf('shard', [...Array(1000).keys()]), /^shards 0, 1, .*, 15 and 984 more$/);
});

availabilityTest.run();
