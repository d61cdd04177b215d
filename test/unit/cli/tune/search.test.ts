/** The search runs against synthetic hosts, whose true rates are known and whose trials are noisy. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../../src/base/prng.ts';
import { candidatesFor, type Found, type Layout, search, trialsMax } from '../../../../src/cli/tune/search.ts';

const test = suite('cli/tune/search');

const BASELINE = { shards: 4, workers: 1 };
const SEEDS = 300;

type Rate = (layout: Layout) => number;

/**
 * The rate of three replicas, given the microseconds that a command takes in the caller and in each replica. The
 * caller, the busiest worker or the cores limit it. Each doubling of the shards or workers costs 4 %.
 */
function host(cores: number, callerUs: number, applyUs: number): Rate {
  return ({ shards, workers }) => {
    const workUs = applyUs * (1 + 0.04 * Math.log2(shards * workers));
    const busiestUs = (workUs * Math.ceil(shards / workers)) / shards;
    return 1e6 / Math.max(callerUs, busiestUs, (callerUs + 3 * workUs) / cores);
  };
}

const pairsFor = (cores: number, shardsMin = 1): Layout[] =>
  candidatesFor(BASELINE, { shardsMin, shardsMax: 4096, workersMax: cores });

function run(cores: number, rate: Rate): Found {
  const steps = search(BASELINE, pairsFor(cores));
  let [step, trials] = [steps.next(), 0];
  for (; !step.done; trials++) step = steps.next(rate(step.value));
  assert.ok(trials <= trialsMax(pairsFor(cores).length), 'the stated number of trials');
  return step.value;
}

/** Returns the results of one search per seed, in which each trial is off by up to `noise`. */
function noisyRuns(cores: number, rate: Rate, noise: number): Found[] {
  return Array.from({ length: SEEDS }, (_, seed) => {
    const prng = new Prng(seed);
    return run(cores, (layout) => rate(layout) * (1 + (noise * prng.range(-1000, 1001)) / 1000));
  });
}

const shareOf = (runs: Found[], holds: (found: Found) => boolean): number => runs.filter(holds).length / runs.length;
const names = (pairs: Layout[]): string => pairs.map(({ shards, workers }) => `${shards}/${workers}`).join(' ');

test('the candidates are pairs up to the cores, and all of them hold the state', () => {
  assert.is(names(pairsFor(2)), '1/1 2/2 8/2');
  assert.is(names(pairsFor(6)), '1/1 2/2 8/2 4/4 16/4 6/6 24/6');
  assert.is(names(pairsFor(6, 16)), '16/1 16/2 16/4 18/6 24/6');
  assert.is(names(candidatesFor(BASELINE, { shardsMin: 1, shardsMax: 1, workersMax: 64 })), '1/1');
});

test('an advantage of one shard over four does not hide the gain of more workers', () => {
  const { best } = run(4, ({ shards, workers }) => 1e6 * workers * (shards === 1 ? 1.1 : 1));
  assert.equal(best, { shards: 4, workers: 4 });
});

test('of several equally fast pairs, the smallest is chosen', () => {
  assert.equal(run(64, ({ workers }) => 1e5 * Math.min(workers, 4)).best, { shards: 4, workers: 4 });
});

test('a pair that was fast only once is not chosen', () => {
  let luck = 3;
  const { best, verdict } = run(2, ({ shards }) => 1000 * (shards === 8 ? Math.max(1, (luck -= 1) * luck) : 1));
  assert.equal([best, verdict], [BASELINE, 'unchanged']);
});

test('a host that becomes faster during the search changes nothing', () => {
  let rate = 1000;
  const { best, verdict } = run(16, () => (rate *= 1.05));
  assert.equal([best, verdict], [BASELINE, 'noisy']);
});

/** Runs a search whose trials vary by a few percent, and in which the trial `position` is off by `factor`. */
function runWithOutlier(rate: Rate, position: number, factor: number): Found {
  let trial = -1;
  return run(2, (layout) => rate(layout) * (1 + 0.01 * (++trial % 5)) * (trial === position ? factor : 1));
}

test('one slow or fast trial does not void the finding that no pair is faster', () => {
  for (const factor of [0.7, 1.36])
    for (let position = 0; position < trialsMax(3); position++)
      assert.is(runWithOutlier(() => 1e5, position, factor).verdict, 'unchanged', `trial ${position} × ${factor}`);
});

test('one slow or fast trial of the baseline or of a finalist does not void a gain', () => {
  const rate: Rate = ({ shards }) => (shards === 2 ? 1.25e5 : 1e5);
  // Trial 3 is the only one of this pair before the finals.
  for (const factor of [0.7, 1.36])
    for (const position of [0, 1, 2, 4, 5, 6, 7, 8, 9, 10, 11]) {
      const { best, noisePercent } = runWithOutlier(rate, position, factor);
      assert.equal([best, noisePercent], [{ shards: 2, workers: 2 }, 8], `trial ${position} × ${factor}`);
    }
});

for (const cores of [2, 16, 64]) {
  test(`${cores} cores: with 5 % of noise, the advice is within 15 % of the best pair for light and heavy machines`, () => {
    for (const applyUs of [0.5, 4, 100]) {
      const rate = host(cores, 1.5, applyUs);
      const top = Math.max(...[BASELINE, ...pairsFor(cores)].map(rate));
      const seed = noisyRuns(cores, rate, 0.05).findIndex(({ best }) => rate(best) < 0.85 * top);
      assert.is(seed, -1, `${applyUs} µs, seed ${seed}`);
    }
  });

  test(`${cores} cores: with 40 % of noise, the advice is rarely slower than the baseline, and large gains are found`, () => {
    const rate = host(cores, 1.5, 100);
    const runs = noisyRuns(cores, rate, 0.4);
    assert.ok(shareOf(runs, ({ best }) => rate(best) < rate(BASELINE)) <= 0.02);
    if (cores > 2) assert.ok(shareOf(runs, ({ best }) => rate(best) > 2 * rate(BASELINE)) >= 0.95);
  });

  test(`${cores} cores: if all pairs are equal, noise is reported and the baseline is kept`, () => {
    assert.is(
      shareOf(
        noisyRuns(cores, () => 1e5, 0.03),
        ({ verdict }) => verdict === 'unchanged',
      ),
      1,
    );
    const runs = noisyRuns(cores, () => 1e5, 0.4);
    assert.ok(shareOf(runs, ({ best }) => best === BASELINE) >= 0.97);
    assert.ok(shareOf(runs, ({ verdict }) => verdict === 'noisy') >= 0.8);
  });
}

test.run();
