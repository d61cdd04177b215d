/** How long chosen slots wait to be applied. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ApplyLag } from '../../../../src/replica/group/apply-lag.ts';

/** One slot is chosen per tick, and applied `delay` ticks later. Returns the lags that are then reported. */
function lagsAt(lag: ApplyLag, from: number, delay: number): number[] {
  const lags = new Set<number>();
  for (let tick = from; tick < from + 200; tick++) {
    lag.observe(tick, tick - delay, tick);
    if (tick >= from + 100) lags.add(lag.ticks);
  }
  return [...lags];
}

const test = suite('replica/group/apply-lag');

test('the lag is steady under a steady delay, and ends with it', () => {
  const lag = new ApplyLag();
  assert.equal([lagsAt(lag, 100, 30), lagsAt(lag, 300, 1), lagsAt(lag, 500, 0)], [[29], [0], [0]]);
});

test.run();
