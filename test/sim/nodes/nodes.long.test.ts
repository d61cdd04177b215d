/** Random histories of whole nodes. The mutations of `outdated-mutations.ts` must fail here. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { EPISODES } from './episodes.ts';
import { expectToPass } from './expect.ts';
import { seedsFrom } from './simulate.ts';

const SEEDS = 120;

const test = suite('sim nodes');

test('random histories stay linearizable and make progress, and include every episode', async () => {
  const results = await expectToPass(seedsFrom(1, SEEDS));
  const situations = [...Object.keys(EPISODES), 'one voter', 'two voters', 'power cut during a start'];
  assert.equal(
    situations.filter((name) => results.every(({ counts }) => counts[name] === undefined)),
    [],
  );
});

test.run();
