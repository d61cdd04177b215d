/** One setting after the other; what wins must win by more than noise. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Choice, type Found, search, type Tuning } from '../../../../src/cli/tune/search.ts';

const FIRST: Tuning = { shards: 4, workers: 1, windowSlots: 256, batchBytes: 131_072 };
const CHOICES: readonly Choice[] = [
  { axis: 'shards', values: [1, 4, 8] },
  { axis: 'workers', values: [1, 2, 12] },
];

const test = suite('cli/tune/search');

function run(rateOf: (tuning: Tuning) => number): Found & { tried: string[] } {
  const tried: string[] = [];
  const trials = search(FIRST, CHOICES);
  let step = trials.next();
  while (!step.done) {
    tried.push(`${step.value.shards}/${step.value.workers}`);
    step = trials.next(rateOf(step.value));
  }
  return { ...step.value, tried };
}

test('each setting is tried with the best values so far, and compared with a fresh trial', () => {
  const { best, tried, reasons } = run(({ shards, workers }) => 100 * shards * workers);
  assert.equal(tried, ['4/1', '1/1', '8/1', '8/1', '8/2']);
  assert.equal(best, { ...FIRST, shards: 8, workers: 2 });
  assert.equal(reasons, ['shards 8: compared with 4, 1: -75 %, 8: +100 %', 'workers 2: compared with 1, 2: +100 %']);
});

test('a gain within the noise changes nothing', () => {
  assert.equal(run(({ shards }) => (shards === 8 ? 107 : 100)).best, FIRST);
});

test('if trials of the same settings differ, a change must gain more than that difference', () => {
  const rates = [130, 100, 100, 100, 124];
  const { best, noisePercent } = run(() => rates.shift() as number);
  assert.equal([best, noisePercent, rates], [FIRST, 30, []]);
});

test.run();
