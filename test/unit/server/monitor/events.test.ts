import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { MemberOverview } from '../../../../src/api/status/overview.ts';
import { changesBetween, type Seen } from '../../../../src/server/monitor/events.ts';

const node = (changes: Partial<MemberOverview> = {}): MemberOverview =>
  ({
    name: 'node 1',
    state: 'up',
    log: 'sound',
    votes: true,
    restarts: 0,
    isHeard: true,
    unlinked: [],
    ...changes,
  }) as MemberOverview;

const seen = (leaders: string, changes: Partial<MemberOverview> = {}, at = 0): Seen => ({
  at,
  leaders,
  nodes: [node(changes), node({ name: 'node 2' }), node({ name: 'node 3' })],
});

const words = (before: Seen, after: Seen): string[] => changesBetween(before, after).map(({ text }) => text);

const test = suite('server/monitor/events');

test('no change produces no event', () => assert.equal(words(seen('012'), seen('012')), []));

test('similar leader changes are merged into one event', () => {
  assert.equal(words(seen('0120'), seen('0121')), ['shard 3 has a new leader']);
  assert.equal(words(seen('0000'), seen('1200')), ['2 shards have a new leader']);
  assert.equal(words(seen('00'), seen('--')), ['2 shards lost their leader']);
});

test('changes of disk, votes and restarts produce events at the time of the second observation', () => {
  const events = changesBetween(seen('0'), seen('0', { log: 'full', votes: false, restarts: 1 }, 7));
  assert.equal(
    events.map(({ at, level, text }) => `${at} ${level} ${text}`),
    ['7 warn node 1: disk full', '7 warn node 1 is catching up and does not vote', '7 warn node 1: a worker restarted'],
  );
});

test('a lost link is reported once from either end, and only between members that are up', () => {
  const of = (...unlinked: number[][]): Seen => ({
    at: 0,
    leaders: '0',
    nodes: unlinked.map((them, at) => node({ name: `node ${at + 1}`, unlinked: them })),
  });
  const [whole, cut] = [of([], []), of([1], [0])];
  assert.equal(words(whole, cut), ['node 1 and node 2 lost their link']);
  assert.equal(words(whole, of([], [0])), ['node 1 and node 2 lost their link']);
  assert.equal(words(cut, whole), ['node 1 and node 2 are connected again']);
  const gone = { ...cut, nodes: [node({ unlinked: [1] }), node({ name: 'node 2', state: 'down' })] };
  assert.equal(words(whole, gone), ['node 2 is down']);
  const apart = { ...gone, nodes: [gone.nodes[0], { ...gone.nodes[1], isUnreachable: true }] };
  assert.equal([words(whole, apart), words(apart, gone)], [['node 2 is unreachable'], ['node 2 is down']]);
  const starting = { ...cut, nodes: [cut.nodes[0], { ...cut.nodes[1], isConnecting: true }] };
  assert.equal([words(whole, starting), words(starting, whole)], [[], []]);
  assert.equal(words(starting, cut), ['node 1 and node 2 lost their link']);
});

test('a replacement names the old and the new node, and no other', () => {
  const [one, two, three] = seen('').nodes;
  const before = { at: 0, leaders: '02', nodes: [one, { ...two, state: 'down' as const }, three] };
  const after = { at: 0, leaders: '01', nodes: [one, three, node({ name: 'node 4' })] };
  assert.equal(words(before, after), ['node 2 was removed', 'node 4 was added']);
});

test('a standby is never said to vote', () => {
  const [joining, joined] = [false, true].map((votes) => seen('1', { isNonVoting: true, votes }));
  assert.equal(words({ ...joining, leaders: '0', nodes: joining.nodes.slice(1) }, joining), [
    'node 1 was added as a standby',
  ]);
  assert.equal(words(joining, joined), []);
  assert.equal(words(joined, seen('1')), ['node 1 is now a voter']);
});

test('a missing report is no good news', () => {
  const troubled = seen('0', { log: 'full', votes: false, restarts: 1 });
  assert.equal(words(troubled, seen('0', { isHeard: false, state: 'down' })), ['node 1 is down']);
  assert.equal(words(seen('0', { isHeard: false }), seen('0', { restarts: 1 })), []);
});

test('resharding is one event', () => assert.equal(words(seen('01'), seen('1201')), ['the cluster now has 4 shards']));

test.run();
