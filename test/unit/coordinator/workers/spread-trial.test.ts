import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SpreadTrial } from '../../../../src/coordinator/workers/spread-trial.ts';

const test = suite('coordinator/workers/spread-trial');

/** Returns the seconds of an hour at which the leaders move, given the megabytes that each second logs. */
function moves(load: (isSpread: boolean, second: number) => number): number[] {
  const trial = new SpreadTrial();
  return Array.from({ length: 3600 }, (_, index) => index + 1).filter((second) => {
    const before = trial.isSpread;
    trial.sample(1e6 * load(before, second));
    return trial.isSpread !== before;
  });
}

test('light and bursty loads keep one leader', () => {
  assert.equal(
    moves(() => 15),
    [],
  );
  assert.equal(
    moves((_, second) => (second % 10 < 6 ? 500 : 0)),
    [],
  );
});

test('leaders stay spread for as long as they log more than one leader did', () => {
  assert.equal(
    moves((isSpread, second) => (second > 700 ? 1 : isSpread ? 130 : 100)),
    [7, 707],
  );
});

test('trials without a gain become rare', () => {
  assert.equal(
    moves((isSpread) => (isSpread ? 110 : 100)),
    [7, 14, 81, 88, 335, 342, 1309, 1316],
  );
});

test('a lasting gain resets the pause', () => {
  const load = (isSpread: boolean, second: number): number => (isSpread && second > 80 && second <= 221 ? 200 : 100);
  assert.equal(moves(load).slice(0, 5), [7, 14, 81, 228, 295]);
});

test.run();
