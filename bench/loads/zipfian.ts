/** The skewed distribution of the YCSB benchmark, under which a few records get most of the calls. */
import type { Prng } from '../../src/base/prng.ts';

/** The rank `r` is drawn in proportion to 1 / (r + 1) ** SKEW. Of 100,000 ranks, the first gets 8 % of the draws. */
const SKEW = 0.99;
/** The draws are made in advance, so that they cost a load almost nothing. They repeat after this many. */
const DRAWS = 1 << 20;

/** Returns a function that gives the `n`th draw: a rank from 0, the most frequent, to `count - 1`. */
export function zipfian(count: number, prng: Prng): (n: number) => number {
  const sums = new Float64Array(count);
  for (let rank = 0, sum = 0; rank < count; rank++) {
    sum += (rank + 1) ** -SKEW;
    sums[rank] = sum;
  }
  const draws = new Uint32Array(DRAWS).map(() => {
    const target = prng.float() * sums[count - 1];
    let [low, high] = [0, count - 1];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (sums[middle] > target) high = middle;
      else low = middle + 1;
    }
    return low;
  });
  return (n) => draws[n % DRAWS];
}
