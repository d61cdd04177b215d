/** Tests the exchange of status reports. Nodes report only on request, and a malformed report does no harm. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { NodeStatus } from '../../../../src/api/status/status.ts';
import { describeError } from '../../../../src/coordinator/calls/router.ts';
import { GROUP_ERROR_FORKED, GROUP_ERROR_MACHINE, GROUP_ERROR_NONDETERMINISTIC } from '../../../../src/rings/layout.ts';
import type { StatusReader } from '../../../../src/rings/status-block.ts';
import { PeerStatusExchange } from '../../../../src/server/monitor/peer-status.ts';

const test = suite('server/monitor/peer-status');

const worker = { isUp: true, log: 'slow', flushMs: 3, logBytes: 10, logKeptBytes: 5, restarts: 1 };

/** Ids are 1, 2, 3. */
function statusOf(id: number, applied: number, down: readonly number[]): NodeStatus {
  const others = [1, 2, 3].filter((other) => other !== id);
  return {
    id,
    shards: [{ role: 'follower', commitWatermark: applied + 1, appliedWatermark: applied, snapshot: { ageMs: 7 } }],
    workers: [worker],
    links: others.map((node) => ({ node, state: down.includes(node) ? 'down' : 'up' })),
  } as unknown as NodeStatus;
}

/** Creates three nodes whose messages are delivered immediately. */
function trio(applied: readonly number[]) {
  const clock = { ms: 0 };
  const down = [new Set<number>(), new Set<number>(), new Set<number>()];
  let sent = 0;
  const status = (self: number) => statusOf(self + 1, applied[self] ?? 0, [...(down[self] ?? [])]);
  const nodes: PeerStatusExchange[] = [0, 1, 2].map(
    (self) =>
      new PeerStatusExchange({
        ...{
          members: 3,
          self,
          free: () => 9,
          credentials: () => ({ certificateEnd: 5, endingPart: 'authority', unusableFiles: ['ca.pem'] }),
          monitorPort: () => (self === 1 ? 7301 : 0),
          now: () => clock.ms,
        },
        status: () => status(self),
        slots: () => ({ chosen: applied[self] + 1, applied: applied[self], behind: 1 }),
        calls: () => ({ rate: self, readRate: 2, inFlight: 3 }),
        urlOf: (member, port) => `http://10.0.0.${member}:${port}/`,
        send(member, message) {
          sent += 1;
          if (down[self]?.has(member + 1) !== true) nodes[member]?.take(self, message);
        },
      }),
  );
  const ask = (self: number): void => nodes[self]?.requestReports(status(self));
  return { clock, nodes, ask, down, sent: () => sent };
}

test('a requesting node gets the row and the progress of every peer', () => {
  const { nodes, ask, sent } = trio([100, 40, 130]);
  assert.is(sent(), 0);
  ask(0);
  assert.is(sent(), 4);
  const [own, second, third] = nodes[0]?.reports() ?? [];
  assert.is(own, undefined);
  const { log, flushMs, free, behind, url, isHeard, restarts } = second?.member ?? {};
  assert.equal(
    [log, flushMs, free, behind, url, isHeard, restarts],
    ['slow', 3, 9, 61, 'http://10.0.0.1:7301/', true, 1],
  );
  const { certificateEnd, endingPart, unusableFiles } = second?.member ?? {};
  assert.equal([certificateEnd, endingPart, unusableFiles], [5, 'authority', ['ca.pem']]);
  assert.equal([third?.member.behind, third?.member.url, nodes[0]?.behind], [1, null, 31]);
  assert.equal(nodes[1]?.reports(), [undefined, undefined, undefined]);
});

test('the lag and the calls in a report are current, although the rest is cached', () => {
  const applied = [100, 100, 100];
  const { nodes, ask } = trio(applied);
  ask(2);
  applied.fill(700);
  ask(0);
  const { behind, calls } = nodes[0].reports()[1]?.member ?? {};
  assert.equal([behind, nodes[0].behind, calls], [1, 1, { rate: 1, readRate: 2, inFlight: 3 }]);
});

test('a node is connecting while it lacks a link and all its other links are new', () => {
  const { clock, nodes, ask, down } = trio([1, 1, 1]);
  const connecting = (): number[] => {
    clock.ms += 1000;
    ask(0);
    return [1, 2, 3].filter((id) => nodes[0].isConnecting(id));
  };
  clock.ms = 60_000;
  down[1].add(3);
  down[2].add(2);
  assert.equal(connecting(), [], 'a cut link');
  nodes[0].onLink(2, 3);
  assert.equal([connecting(), connecting(), connecting()], [[3], [3], []]);
});

test('a link is new as soon as the status shows it, which may be before its event', () => {
  const { clock, nodes, ask, down } = trio([1, 1, 1]);
  const isConnecting = (): boolean => {
    clock.ms += 2000;
    ask(0);
    return nodes[0].isConnecting(3);
  };
  for (const links of [down[0], down[1]]) links.add(3);
  nodes[0].onLink(2, 3);
  assert.equal([isConnecting(), isConnecting()], [false, false]);
  down[0].clear();
  assert.equal([isConnecting(), isConnecting(), isConnecting()], [true, true, false]);
});

test('an old report is ignored', () => {
  const { clock, nodes, ask } = trio([1, 1, 1]);
  ask(0);
  clock.ms = 3500;
  assert.ok(nodes[0]?.reports()[1]);
  clock.ms = 3501;
  assert.is(nodes[0]?.reports()[1], undefined);
  assert.is(nodes[0]?.behind, 1);
});

test('a node that only this one cannot reach counts as up, once the others have had time to notice a failure', () => {
  const { clock, nodes, ask, down } = trio([1, 1, 1]);
  down[0]?.add(3);
  for (; clock.ms <= 2500; clock.ms += 500) {
    ask(0);
    assert.is(nodes[0]?.isSeen(3), false, String(clock.ms));
  }
  ask(0);
  assert.is(nodes[0]?.isSeen(3), true);
  down[1]?.add(3);
  clock.ms += 500;
  ask(0);
  assert.is(nodes[0]?.isSeen(3), false);
});

test('the links of a peer that has just resumed count only once it has had time to notice a failure', () => {
  const { clock, nodes, ask, down } = trio([1, 1, 1]);
  down[0].add(2).add(3);
  ask(0);
  clock.ms = 6000;
  down[0].delete(3);
  nodes[0].onLink(2, 3);
  for (; clock.ms <= 8500; clock.ms += 500) {
    ask(0);
    assert.is(nodes[0].isSeen(2), false, String(clock.ms));
  }
  ask(0);
  assert.is(nodes[0].isSeen(2), true);
});

test('malformed reports and reports from other versions are read as far as possible', () => {
  const { nodes } = trio([1, 1, 1]);
  const odd = [{}, { log: '<b>', restarts: -1, flushMs: 'x', unlinked: ['a', null], monitorPort: 1e9 }];
  for (const message of odd) {
    nodes[0]?.take(1, message);
    const { member, unlinked } = nodes[0]?.reports()[1] ?? { member: {}, unlinked: [] };
    assert.equal([member.log, member.restarts, member.flushMs, member.url], ['sound', 0, null, null]);
    assert.ok(unlinked.every((id) => id === 0));
  }
});

test('a refresh waits for the answers, and a forgotten report is not used', async () => {
  const { nodes } = trio([1, 1, 1]);
  await nodes[0].refresh([1, 2]);
  nodes[0].onLink(2, 3);
  assert.equal(nodes[0].reports().map(Boolean), [false, true, false]);
});

test('a report tells of a stopped shard, of a missing vote and of another epoch', () => {
  const reported = (changes: object, shard: object = {}) => {
    const own = { ...statusOf(1, 0, []), epoch: 1 };
    const theirs = { ...own, id: 2, shards: [{ ...own.shards[0], ...shard }], ...changes };
    const pair: PeerStatusExchange[] = [own, theirs].map(
      (status, self) =>
        new PeerStatusExchange({
          ...{
            members: 2,
            self,
            free: () => 0,
            credentials: () => ({ certificateEnd: null }),
            monitorPort: () => 0,
            now: () => 0,
          },
          ...{
            status: () => status,
            slots: () => ({ chosen: 0, applied: 0, behind: 0 }),
            calls: () => undefined,
            urlOf: () => '',
            send: (member, message) => pair[member].take(self, message),
          },
        }),
    );
    pair[0].requestReports(own);
    const { votes, fault, mismatch, isUnsettled } = pair[0].reports()[1]?.member ?? {};
    return JSON.stringify({ votes, fault, mismatch, isUnsettled });
  };
  const errorOf = (error: number) => ({ error: describeError(0, 0, { error } as StatusReader).message });
  assert.is(reported({}), '{"votes":true}');
  assert.is(reported({ withoutVote: [0] }), '{"votes":false}');
  assert.is(reported({}, errorOf(GROUP_ERROR_FORKED)), '{"votes":false,"fault":"forked"}');
  assert.is(reported({}, errorOf(GROUP_ERROR_NONDETERMINISTIC)), '{"votes":false,"fault":"diverged"}');
  assert.is(reported({}, errorOf(GROUP_ERROR_MACHINE)), '{"votes":false,"fault":"stopped"}');
  assert.is(reported({}, { isForked: true }), '{"votes":true,"mismatch":"history"}');
  for (const report of [reported({ epoch: 2 }), reported({ isChanging: true }), reported({}, { leader: 0 })])
    assert.is(report, '{"votes":true,"isUnsettled":true}');
});

test('a node reports its first vote at once, although it has just sent a report', () => {
  const status = { ...statusOf(2, 0, []), withoutVote: [0] };
  const votes: unknown[] = [];
  const exchange = new PeerStatusExchange({
    ...{
      members: 2,
      self: 1,
      free: () => 0,
      credentials: () => ({ certificateEnd: null }),
      monitorPort: () => 0,
      now: () => 0,
    },
    ...{
      status: () => status,
      slots: () => ({ chosen: 0, applied: 0, behind: 0 }),
      calls: () => undefined,
      urlOf: () => '',
    },
    send: (_member, { votes: isVoting }) => votes.push(isVoting),
  });
  for (const withoutVote of [[0], []]) {
    status.withoutVote = withoutVote;
    exchange.take(0, { ask: true });
  }
  assert.equal(votes, [false, true]);
});

test.run();
