/** Random stories of the whole product. The mutations of `outdated-mutations.ts` must fail here. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { pairOf } from './coverage.ts';
import { expectToPass } from './expect.ts';
import { seedsFrom } from './simulate.ts';
import { FEATURES } from './story.ts';

const SEEDS = 30;
const without = ['request ids', 'rollbacks'];

const test = suite('sim nodes');

test('random stories pass every oracle, and use most features', async () => {
  const results = await expectToPass(seedsFrom(1, SEEDS), { without });
  const used = FEATURES.filter((name) => results.some(({ pairs }) => pairs[pairOf(name, name)] !== undefined));
  assert.ok(used.length > 0.8 * FEATURES.length);
});

test.run();
