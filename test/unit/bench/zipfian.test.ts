import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { zipfian } from '../../../bench/loads/zipfian.ts';
import { Prng } from '../../../src/base/prng.ts';

const test = suite('bench zipfian');

test('each rank is drawn in proportion to 1 / (rank + 1) ** 0.99', () => {
  const [rankAt, draws] = [zipfian(4, new Prng(1)), 200_000];
  const counts = [0, 0, 0, 0];
  for (let n = 0; n < draws; n++) counts[rankAt(n)] += 1;
  assert.is(counts.length, 4);
  for (const [rank, share] of [0.477, 0.24, 0.161, 0.121].entries())
    assert.ok(Math.abs(counts[rank] / draws - share) < 0.005, `rank ${rank} was drawn ${counts[rank]} times`);
});

test.run();
