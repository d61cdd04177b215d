/**
 * Simulates a few hundred power cuts, which exercise every rule. `npm run verify -- powercuts` simulates ten thousand.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../src/base/prng.ts';
import { DirectoryRig, RuleCounts } from './directory-rig.ts';

const SEEDS = 10;
const CUTS = 60;

const test = suite('power cuts');

test('after any power cut, every acknowledged record is recovered, none is invented, and every recovery rule is exercised', () => {
  const counts = new RuleCounts();
  const first = Math.floor(Math.random() * 2 ** 31);
  for (let seed = first; seed < first + SEEDS; seed++) {
    const rig = new DirectoryRig(new Prng(seed), counts);
    rig.run(CUTS);
    assert.is(rig.violation, '', `npm run verify -- powercuts --cuts ${CUTS} --seed ${seed}`);
    assert.is(rig.cuts, CUTS);
  }
  for (const [rule, count] of Object.entries(counts)) assert.ok(count > 0, `${rule} never mattered`);
});

test.run();
