import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { MemberOverview } from '../../../../src/api/status/overview.ts';
import { changesBetween, type Seen } from '../../../../src/server/monitor/events.ts';

const node = (changes: Partial<MemberOverview> = {}): MemberOverview =>
  ({ name: 'node 1', state: 'up', log: 'sound', votes: true, restarts: 0, unlinked: [], ...changes }) as MemberOverview;

const seen = (leaders: string, changes: Partial<MemberOverview> = {}, at = 0): Seen => ({
  at,
  leaders,
  nodes: [node(changes)],
});

const words = (before: Seen, after: Seen): string[] => changesBetween(before, after).map(({ text }) => text);

const test = suite('server/monitor/events');

test('no change produces no event', () => assert.equal(words(seen('012'), seen('012')), []));

test('similar leader changes are merged into one event', () => {
  assert.equal(words(seen('0120'), seen('0121')), ['shard 3 has a new leader']);
  assert.equal(words(seen('0000'), seen('1200')), ['2 shards have a new leader']);
  assert.equal(words(seen('00'), seen('--')), ['2 shards lost their leader']);
});

test('changes of state, disk, votes and restarts produce events at the time of the second observation', () => {
  const events = changesBetween(seen('0'), seen('0', { state: 'down', log: 'full', votes: false, restarts: 1 }, 7));
  assert.equal(
    events.map(({ at, level, text }) => `${at} ${level} ${text}`),
    [
      '7 bad node 1 is down',
      '7 warn node 1: disk full',
      '7 warn node 1 is catching up and does not vote',
      '7 warn node 1: a worker restarted',
    ],
  );
});

test('a lost link is reported once from either end, and only between members that are up', () => {
  const of = (...unlinked: number[][]): Seen => ({
    at: 0,
    leaders: '0',
    nodes: unlinked.map((them) => node({ unlinked: them })),
  });
  const [whole, cut] = [of([], []), of([1], [0])];
  assert.equal(words(whole, cut), ['node 1 and node 1 lost their link']);
  assert.equal(words(whole, of([], [0])), ['node 1 and node 1 lost their link']);
  assert.equal(words(cut, whole), ['node 1 and node 1 are connected again']);
  const gone = { ...cut, nodes: [node({ unlinked: [1] }), node({ state: 'down' })] };
  assert.equal(words(whole, gone), ['node 1 is down']);
});

test.run();
