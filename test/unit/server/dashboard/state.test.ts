import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { remember, state } from '../../../../src/server/dashboard/state.ts';
import type { Overview } from '../../../../src/server/monitor/overview.ts';

const told = (at: number, rate: number, p99: number | null, leaders: string): Overview =>
  ({ at, rate, p99, leaders }) as Overview;

const test = suite('server/dashboard/state');

test('updates extend the history with the worst value of each second, and moved shards are highlighted briefly', () => {
  state.past = { from: 1000, rate: [5], p99: [1] };
  state.goneAt = 7;
  remember(told(2000, 10, 2, '01'));
  remember(told(2400, 4, 1, '0-'));
  remember(told(4000, 6, null, '00'));
  assert.equal(state.past.rate, [5, 4, null, 6]);
  assert.equal(state.past.p99, [1, 2, null, null]);
  assert.equal(state.leaders, [0, 0]);
  assert.equal([...state.movedAt], [[1, 4000]]);
  assert.is(state.goneAt, undefined);
  remember(told(11_000, 6, null, '00'));
  assert.is(state.movedAt.size, 0);
});

test.run();
