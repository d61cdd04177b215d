/** Compares the indexes of the kv machine with a model, on enough keys for a tree with several levels. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import { effort } from '../support/effort.ts';
import { checkScript, scripts } from '../support/kv-index-scripts.ts';

const test = suite('property: kv indexes');

test('ranges, counts and the order of expiry agree with a sorted map', async () => {
  await fc.assert(fc.property(scripts(4000), checkScript), { numRuns: effort(8, 40) });
});

test.run();
