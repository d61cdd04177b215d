/** What is looked at before the log is asked for other members, and what follows when it has them. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { MemberStatus } from '../../../../src/api/status/status.ts';
import { MembershipChanges, type NodeMembersParts } from '../../../../src/coordinator/membership/changes.ts';
import { MemberTable } from '../../../../src/coordinator/membership/member-table.ts';
import { firstMembers, type MemberSet } from '../../../../src/paxos/member-set.ts';
import type { ControlMessage } from '../../../../src/replica/worker/protocol.ts';
import type { OpenedNodeDirectory } from '../../../../src/storage/datadir/node-metadata.ts';
import { NoAnswer } from '../../../../src/transport/connection/probe.ts';
import type { TransportControl } from '../../../../src/transport/link/worker-protocol.ts';

const at = (id: number) => ({ id, host: '127.0.0.1', port: 7000 + id });
const FIRST = firstMembers([1, 2, 3].map(at));
const CLUSTER = 77;

/** Node 1 of three; `there`: what the nodes say of themselves that are asked. */
function make(there: Record<number, { nodeId: number; clusterId: number; incarnation: number }> = {}) {
  const posted: ControlMessage[] = [];
  const told: TransportControl[] = [];
  const noted: number[] = [];
  const warnings: string[] = [];
  const down = new Set<number>();
  const directory = {
    clusterId: CLUSTER,
    memberIds: [1, 2, 3],
    routesByTag: true,
    former: [],
    peer: () => ({ incarnation: 0, boots: 0 }),
    noteMembers: ({ epoch }: MemberSet) => void noted.push(epoch),
  };
  const link = { memberIndex: 3 } as never;
  const members = new MembershipChanges(
    {
      ...{ id: 1, shards: 1, timeoutMs: 60_000, present: FIRST, workers: 1 },
      directory: directory as unknown as OpenedNodeDirectory,
      memberTable: new MemberTable(FIRST, 1, 0, { logs: 1, workers: 1 }),
      memory: { linkTo: () => ({ peer: link, transport: link }) },
      probe: async ({ nodeId }) => {
        const hello = there[nodeId];
        if (hello === undefined) throw new NoAnswer('unreachable', '');
        return { hello, about: '' } as unknown as Awaited<ReturnType<NodeMembersParts['probe']>>;
      },
    },
    {
      post: (_group, message) => void posted.push(message),
      postEach: (message) => void posted.push(message(0)),
      transport: (message) => void told.push(message),
      isUp: (place) => !down.has(place),
      links: () => [...down].map((place) => ({ node: place + 1, state: 'down', reason: 'machine' }) as never),
      slots: () => 0,
      warn: (text) => void warnings.push(text),
    },
  );
  return { members, posted, told, noted, warnings, down };
}

const whyNot = async (change: Promise<void>): Promise<string> => {
  try {
    await change;
    return 'done';
  } catch (error) {
    return (error as Error).message;
  }
};
const asked = (posted: readonly ControlMessage[]): MemberSet => {
  const message = posted.find(({ kind }) => kind === 'change');
  return (message as Extract<ControlMessage, { kind: 'change' }>).set;
};

const test = suite('coordinator/membership/changes');

test('a new node is probed for its identity, and gets its links once a group has learned of it', async () => {
  const { members, posted, told, noted } = make({ 4: { nodeId: 4, clusterId: CLUSTER, incarnation: 9 } });
  const change = members.change(['1@:7001', '2@:7002', '3@:7003', '4@:7004'], { standbys: [4] });
  while (posted.length === 0) await Promise.resolve();
  const set = asked(posted);
  assert.equal(set.members.at(-1), { ...at(4), place: 3, incarnation: 9, isVoter: false });
  members.onGroup({ kind: 'members', groupId: 0, set, isFounded: true });
  await change;
  assert.equal([noted, told.map(({ kind }) => kind), posted.at(-1)?.kind], [[2], ['member', 'about'], 'peer']);
  assert.equal([members.epoch, members.isChanging, members.members.length], [2, false, 4]);
});

test('the member list of the status can be edited and passed back, keeping standbys and learners as intended', async () => {
  const { members, posted } = make();
  const [first, second, third] = members.members as [MemberStatus, MemberStatus, MemberStatus];
  const learning = { ...second, votes: false, isLearning: true, shardsArrived: 0, slotsBehind: 7 };
  const change = members.change([first, learning, { ...third, votes: false }]);
  while (posted.length === 0) await Promise.resolve();
  assert.equal(
    asked(posted).members.map(({ id, isVoter }) => [id, isVoter]),
    [
      [1, true],
      [2, true],
      [3, false],
    ],
  );
  members.onGroup({ kind: 'members', groupId: 0, set: asked(posted), isFounded: true });
  await change;
  assert.match(await whyNot(members.change([{ ...first, vote: false } as MemberStatus])), /is invalid/);
});

test('a change that times out names the learner that is not connected, and the reason', async () => {
  const { members, posted, down } = make({ 4: { nodeId: 4, clusterId: CLUSTER, incarnation: 9 } });
  const change = members.change('1@:7001,2@:7002,3@:7003,4@:7004', { timeout: 1 });
  while (posted.length === 0) await Promise.resolve();
  down.add(3);
  members.onGroup({ kind: 'members', groupId: 0, set: asked(posted), isFounded: true });
  assert.match(await whyNot(change), 'and continues. Node 4 is not connected (the state machines differ).');
  const replacement = members.change('1@:7001,2@:7002,4@:7004', { timeout: 1 });
  assert.match(await whyNot(replacement), 'seen to begin. Node 4 is not connected');
});

test('a promotion that times out names the standby, and does not claim to continue', async () => {
  const { members, posted, down } = make();
  const all = '1@:7001,2@:7002,3@:7003';
  const change = members.change(all, { standbys: [3] });
  while (posted.length === 0) await Promise.resolve();
  members.onGroup({ kind: 'members', groupId: 0, set: asked(posted), isFounded: true });
  await change;
  assert.match(await whyNot(members.change(all, { timeout: 1 })), 'seen to begin. Node 3 is connected, but');
  down.add(2);
  assert.match(await whyNot(members.change(all, { timeout: 1 })), 'seen to begin. Node 3 is not connected');
});

test('an invalid timeout or standby list changes nothing', async () => {
  const { members, posted, warnings } = make();
  for (const options of [{ timeout: -1 }, { timeout: 'soon' }, { standbys: '3' }])
    assert.match(await whyNot(members.change(['1@:7001'], options as never)), /^Invalid (standbys|timeout)/);
  assert.equal(posted, []);
  const change = members.change(['1@:7001', '2@:7002'], { timeout: 1 });
  assert.match(await whyNot(change), /seen to begin.*synod recover/);
  assert.match(warnings[0] ?? '', /the failure of either one/);
});

test('an invalid change is rejected with a remedy before any node is probed', async () => {
  const there = {
    4: { nodeId: 5, clusterId: CLUSTER, incarnation: 9 },
    6: { nodeId: 6, clusterId: 1, incarnation: 9 },
  };
  const { members, posted, down } = make(there);
  const present = '1@:7001,2@:7002,3@:7003';
  assert.match(await whyNot(members.change(`${present},7@:7007`)), /does not answer .* join: true/);
  assert.match(await whyNot(members.change(`${present},4@:7004`)), /reports that it is node 5/);
  assert.match(await whyNot(members.change(`${present},6@:7006`)), /belongs to another cluster/);
  assert.match(await whyNot(members.change(present, { standbys: [9] })), /Node 9 is listed as a standby/);
  assert.match(await whyNot(members.change('1@:7001,1@:7002')), /is invalid/);
  assert.match(await whyNot(members.change('1@:7001', { epoch: 5 })), /changed since this request/);
  down.add(1);
  assert.match(await whyNot(members.change('2@:7002')), /Too few of the new voters .* 2/);
  down.add(2);
  assert.match(await whyNot(members.change('1@:7001')), /needs a majority .* 2, 3/);
  assert.equal(posted, []);
});

test('of two changes at once the second is refused, though the first ends while new nodes are still asked', async () => {
  const { members } = make({ 4: { nodeId: 4, clusterId: CLUSTER, incarnation: 9 } });
  const change = members.change('1@:7001,2@:7002,3@:7003,4@:7004', { epoch: 1 });
  const set: MemberSet = { epoch: 2, members: FIRST.members.slice(0, 2), removed: [3] };
  members.onGroup({ kind: 'members', groupId: 0, set, isFounded: true });
  assert.match(await whyNot(change), /changed since this request/);
});

test('a removed node is notified once its data is no longer needed', () => {
  const { members, warnings } = make();
  const set: MemberSet = { epoch: 2, members: FIRST.members.slice(1), removed: [1] };
  members.onGroup({ kind: 'members', groupId: 0, set, isFounded: false });
  assert.equal(warnings, []);
  for (let again = 0; again < 2; again++) members.onGroup({ kind: 'members', groupId: 0, set, isFounded: true });
  assert.is(warnings.length, 1);
  assert.match(warnings[0] as string, /node 1 was removed/);
});

test.run();
