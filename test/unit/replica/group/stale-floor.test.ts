/** When a restarted replica may answer stale reads. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { StaleFloor, UNCONFIRMED_MS } from '../../../../src/replica/group/stale-floor.ts';

const test = suite('replica/group/stale-floor');

test('reads wait for the chosen slots without a limit, and for mere votes only briefly', () => {
  const clock = new Float64Array([5000]);
  const floor = new StaleFloor(100, 103, clock);
  assert.not.ok(floor.isReached(99));
  clock[0] += 10 * UNCONFIRMED_MS;
  assert.equal([floor.isReached(99), floor.isReached(100), floor.isReached(103)], [false, false, true]);
  clock[0] += UNCONFIRMED_MS;
  assert.equal([floor.isReached(99), floor.isReached(100)], [false, true]);
});

test.run();
