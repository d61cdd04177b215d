/**
 * A latency histogram in a typed array. One thread writes it, and any thread may read it at the same time.
 *
 * A value's bucket is given by the exponent and the top five mantissa bits of its double, so each power of two has 32
 * equal buckets. A quantile is the midpoint of its bucket, with a relative error of at most 1/64 (1.6 %).
 *
 *   Float64 index   0       1     2     3 …
 *                   COUNT   SUM   MAX   bucket counts, from VALUE_MIN to VALUE_MAX
 * @hot
 */
import { assert } from './assert.ts';

/** The lower bound of the histogram's range. Smaller values are counted in the first bucket. */
export const VALUE_MIN = 2 ** -5;
/**
 * The upper bound of the histogram's range (over an hour, in microseconds). All values from this bound up share the
 * last bucket. A quantile that falls into that bucket is reported as the largest recorded value.
 */
export const VALUE_MAX = 2 ** 32;

const MANTISSA_BITS = 5;
const COUNT = 0;
const SUM = 1;
const MAX = 2;
const BUCKETS = 3;
/**
 * Shifting the upper 32 bits of a double right by this amount leaves its exponent and the top MANTISSA_BITS bits of its
 * mantissa, which together select the bucket.
 */
const KEY_SHIFT = 20 - MANTISSA_BITS;
const EXPONENT_BIAS = 1023;
const KEY_MIN = (Math.log2(VALUE_MIN) + EXPONENT_BIAS) << MANTISSA_BITS;
const BUCKET_COUNT = (Math.log2(VALUE_MAX / VALUE_MIN) << MANTISSA_BITS) + 1;

export const HISTOGRAM_BYTES = (BUCKETS + BUCKET_COUNT) * 8;

const scratch = new Float64Array(1);
const scratchWords = new Uint32Array(scratch.buffer);

export class Histogram {
  readonly #words: Float64Array;

  /** Uses the histogram that is already in `memory`. Zeroed memory is an empty histogram. */
  constructor(memory: ArrayBufferLike = new ArrayBuffer(HISTOGRAM_BYTES), byteOffset = 0) {
    this.#words = new Float64Array(memory, byteOffset, HISTOGRAM_BYTES / 8);
  }

  get count(): number {
    return this.#words[COUNT];
  }

  /** The largest recorded value. It is exact, not rounded to a bucket. */
  get max(): number {
    return this.#words[MAX];
  }

  /** The exact mean, or 0 if the histogram is empty. */
  get mean(): number {
    return this.count === 0 ? 0 : this.#words[SUM] / this.count;
  }

  record(value: number, times = 1): void {
    assert(value >= 0, 'a recorded value must not be negative');
    const words = this.#words;
    const bucket = BUCKETS + bucketOf(value);
    words[bucket] = words[bucket] + times;
    words[SUM] = words[SUM] + times * value;
    if (value > words[MAX]) words[MAX] = value;
    words[COUNT] = words[COUNT] + times;
  }

  /** Returns the `q` quantile for `q` from 0 to 1, or 0 if the histogram is empty. */
  quantile(q: number): number {
    assert(q >= 0 && q <= 1, 'a quantile must be between 0 and 1');
    const words = this.#words;
    const rank = Math.max(1, Math.ceil(q * this.count));
    let seen = 0;
    for (let bucket = 0; bucket < BUCKET_COUNT - 1; bucket++) {
      seen += words[BUCKETS + bucket];
      if (seen >= rank) return Math.min(middleOf(bucket), this.max);
    }
    return this.max;
  }

  merge(other: Histogram): void {
    const words = this.#words;
    const others = other.#words;
    const max = Math.max(this.max, other.max);
    for (let i = 0; i < words.length; i++) words[i] = words[i] + others[i];
    words[MAX] = max;
  }

  reset(): void {
    this.#words.fill(0);
  }
}

function bucketOf(value: number): number {
  scratch[0] = value;
  const key = (scratchWords[1] >>> KEY_SHIFT) - KEY_MIN;
  return Math.max(0, Math.min(key, BUCKET_COUNT - 1));
}

function middleOf(bucket: number): number {
  const perOctave = 1 << MANTISSA_BITS;
  const low = VALUE_MIN * 2 ** Math.floor(bucket / perOctave);
  return low * (1 + ((bucket % perOctave) + 0.5) / perOctave);
}

/**
 * A cumulative histogram of the latencies of sampled commands: `within[i]` commands took at most `boundsMs[i]`
 * milliseconds.
 */
export interface StageHistogram {
  /** The upper bound of each bucket, in milliseconds. */
  boundsMs: number[];
  /** For each bound, the number of samples that were at most that long. */
  within: number[];
  /** The number of all samples. */
  count: number;
  /** The sum of all samples, in milliseconds. */
  sumMs: number;
}
