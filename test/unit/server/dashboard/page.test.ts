import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { DashboardView } from '../../../../src/api/status/overview.ts';
import { ago, bytes, milliseconds, short } from '../../../../src/server/dashboard/format.ts';
import { columnsOf, scaleFor } from '../../../../src/server/dashboard/scale.ts';
import { countLed, remember, state } from '../../../../src/server/dashboard/state.ts';

const told = (at: number, leaders: string, ids = [1, 2]): DashboardView =>
  ({ now: { at, leaders, nodes: ids.map((id) => ({ name: `node ${id}` })) } }) as DashboardView;

const test = suite('server/dashboard/state');

test('a shard is highlighted briefly if its leader changes, but not if the row of its leader moves', () => {
  state.gone = { reason: undefined };
  remember(told(2000, '01'));
  remember(told(2400, '0-'));
  remember(told(4000, '00'));
  assert.equal(state.leaders, [0, 0]);
  assert.equal([...state.movedAt], [[1, 4000]]);
  assert.is(state.gone, undefined);
  remember(told(11_000, '11', [0, 1]));
  assert.is(state.movedAt.size, 0);
});

test('unknown leaders are not counted', () => {
  remember(told(12_000, '??'));
  assert.equal([state.leaders, countLed(0)], [[null, null], null]);
  remember(told(13_000, '00'));
  assert.equal([countLed(0), countLed(1)], [2, 0]);
});

test('the page keeps the plots, events and outages that a restarted node has forgotten', () => {
  const runFrom = (from: number, rate: number[]): DashboardView =>
    ({
      now: {
        ...{ cluster: 'c', at: from + 1000 * rate.length, observedSince: from, leaders: '' },
        nodes: [{ name: 'node 3', state: 'down', since: from, url: null }],
        problems: [{ what: 'node 3 is down', since: from }],
        events: [{ at: from, text: 'started' }],
      },
      past: { from, rate, readRate: rate, p99: rate },
    }) as DashboardView;
  for (const view of [runFrom(1000, [1, 2]), runFrom(5000, [3]), runFrom(5000, [3, 4])]) remember(view);
  assert.equal([state.past.from, state.past.rate], [1000, [1, 2, null, null, 3, 4]]);
  assert.equal(
    [state.now?.events.map(({ at }) => at), state.now?.nodes[0].since, state.now?.problems[0].since],
    [[1000, 5000], 1000, 1000],
  );
  remember(runFrom(904_000, [5]));
  assert.equal([state.past.from, state.past.rate.length, state.past.rate.slice(0, 3)], [5000, 900, [3, 4, null]]);
});

test.run();

const formatTest = suite('server/dashboard/format');

formatTest('figures keep about three digits', () => {
  assert.equal([0.041, 2.34, 41.7].map(milliseconds), ['0.04 ms', '2.3 ms', '42 ms']);
  assert.equal([950, 12_345, 2.5e6].map(short), ['950', '12.3k', '2.5M']);
  assert.equal([800, 5_600_000, 3.2e9, 1.5e12].map(bytes), ['1\u00a0kB', '5.6\u00a0MB', '3.2\u00a0GB', '1.5\u00a0TB']);
});

formatTest('durations are shown in a natural unit', () => {
  assert.equal([-5, 61_000, 600_000, 7_200_000, 4 * 86_400_000].map(ago), ['0 s', '61 s', '10 min', '2 h', '4 days']);
});

formatTest.run();

const scaleTest = suite('server/dashboard/scale');

scaleTest('a scale ends at a round number above all values, grows at once and shrinks late', () => {
  assert.is(scaleFor([3, null, 7.1]), 8);
  assert.is(scaleFor([], 0), 1);
  assert.is(scaleFor([100], 60), 150);
  assert.is(scaleFor([60], 100), 100);
  assert.is(scaleFor([20], 100), 30);
});

scaleTest('many shards share columns', () => {
  assert.equal(columnsOf(64, 1000), { size: 1, columns: 64 });
  assert.equal(columnsOf(4096, 1000), { size: 32, columns: 128 });
  assert.equal(columnsOf(4096, 300), { size: 64, columns: 64 });
});

scaleTest.run();
