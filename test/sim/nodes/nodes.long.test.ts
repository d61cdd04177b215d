/** A fixed share of the random stories. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { freePorts } from '../../support/node-process.ts';
import { pairOf } from './harness/coverage.ts';
import { expectToPass } from './harness/expect.ts';
import { runOnProcesses } from './harness/real-world.ts';
import { seedsFrom } from './harness/simulate.ts';
import { FEATURES } from './harness/story.ts';

const test = suite('sim nodes');

/** Stories of one episode each, for features that the other seeds seldom reach. */
const SELECTED: readonly [seeds: number[], only: string[]][] = [
  [[2, 9], ['offline backup']],
  [[2, 18], ['failing migration']],
  [[7], ['older backup']],
  [[992], []],
  [[12], ['long absence']],
  [
    [146, 153],
    ['added machine', 'offline backup'],
  ],
  [[10, 138, 220, 139, 185, 92, 230], ['rollbacks']],
];

for (const [seeds, only] of SELECTED)
  test(`stories of ${only.join(' and ') || 'mass expiry'} pass every oracle`, async () => {
    await expectToPass(seeds, { episodes: 1, only });
  });

test("a node that starts during another process's offline backup keeps its own clock", async () => {
  const [{ counts }] = await expectToPass([21_619_001_285]);
  assert.ok(counts['offline backup during another episode'] > 0);
});

test('random stories pass every oracle, and use nearly every feature', async () => {
  const results = await expectToPass(seedsFrom(1, 16));
  const expected = FEATURES.filter((name) => name !== 'partitioned machine');
  const unused = expected.filter((name) => results.every(({ pairs }) => pairs[pairOf(name, name)] === undefined));
  assert.ok(unused.length < expected.length / 5, `unused: ${unused}`);
  for (const what of ['values', 'states', 'restored copies'])
    assert.ok(results.filter(({ counts }) => counts[`compared ${what}`] > 0).length > results.length / 2, what);
});

test('a story runs on real processes', async () => {
  const story = { episodes: 1, only: ['offline backup'] };
  const { violation, trace, counts } = await runOnProcesses(9, story, await freePorts(40));
  assert.is(violation, '', `${trace.join('\n')}\n${violation}`);
  assert.ok(counts['writes'] > 0);
});

test.run();
