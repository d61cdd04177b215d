/** A fixed share of the random stories. The mutations of `story-mutations.ts` and `outdated-mutations.ts` must fail here. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { freePorts } from '../../support/node-process.ts';
import { pairOf } from './coverage.ts';
import { expectToPass } from './expect.ts';
import { runOnProcesses } from './real-world.ts';
import { seedsFrom } from './simulate.ts';
import { FEATURES } from './story.ts';

const test = suite('sim nodes');

/** A search among random seeds has selected these, because each fails under a mutation. */
const SELECTED: readonly [seeds: number[], episodes: number, only: string[]][] = [
  [[12, 65, 230, 1230], 1, ['rollbacks']],
  [[71], 2, ['added machine', 'offline backup']],
  [[2, 7, 51], 1, ['failing migration', 'offline backup', 'older backup']],
  [[499], 2, ['outage', 'restart']],
];

for (const [seeds, episodes, only] of SELECTED)
  test(`stories of ${only.join(' and ')} pass every oracle`, async () => {
    await expectToPass(seeds, { episodes, only });
  });

test('random stories pass every oracle, and use nearly every feature', async () => {
  const results = await expectToPass(seedsFrom(1, 30));
  const unused = FEATURES.filter((name) => results.every(({ pairs }) => pairs[pairOf(name, name)] === undefined));
  assert.ok(unused.length < FEATURES.length / 4, `unused: ${unused}`);
});

test('a story runs on real processes', async () => {
  const story = { episodes: 1, only: ['offline backup'] };
  const { violation, trace, counts } = await runOnProcesses(2, story, await freePorts(40));
  assert.is(violation, '', `${trace.join('\n')}\n${violation}`);
  assert.ok(counts['writes'] > 0);
});

test.run();
