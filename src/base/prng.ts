/**
 * A seeded random number generator, xoshiro128** by Blackman and Vigna. The consensus core and the simulator use no
 * other randomness, so one seed reproduces a whole run.
 * @hot
 */
import { assert } from './assert.ts';
import { fromWords, highWord, lowWord, TWO_POW_32 } from './bits.ts';

const TWO_POW_53 = 2 ** 53;

export class Prng {
  /** The integer below 2^53 that the generator was created with. Print it so that a run can be reproduced. */
  readonly seed: number;
  readonly #state = new Uint32Array(4);

  constructor(seed: number) {
    assert(Number.isSafeInteger(seed) && seed >= 0, 'a seed must be an integer from 0 to 2^53 - 1');
    this.seed = seed;
    let hash = mix(lowWord(seed), highWord(seed));
    for (let i = 0; i < 4; i++) {
      hash = mix(hash, i);
      this.#state[i] = hash;
    }
    // xoshiro must not start from an all-zero state. That cannot happen here: if one state word is zero, the next is
    // mix(0, i), which is not zero.
  }

  /** Returns a uniformly distributed integer in [0, 2^32). */
  next32(): number {
    return this.#step() >>> 0;
  }

  /** Returns a uniformly distributed number in [0, 1), with 53 random bits. */
  float(): number {
    const high = this.#step() >>> 11;
    return (high * TWO_POW_32 + (this.#step() >>> 0)) / TWO_POW_53;
  }

  /** Returns true with probability `p`. It always draws exactly one number, even if `p` is 0 or 1. */
  chance(p: number): boolean {
    return this.float() < p;
  }

  /** A uniform integer in [low, high). */
  range(low: number, high: number): number {
    assert(low < high, 'a range must not be empty');
    const span = high - low;
    if (span <= TWO_POW_32) return low + Math.floor(((this.#step() >>> 0) / TWO_POW_32) * span);
    return Math.min(low + Math.floor(this.float() * span), high - 1);
  }

  pick<T>(items: readonly T[]): T {
    assert(items.length > 0, 'cannot pick from an empty list');
    return items[this.range(0, items.length)] as T;
  }

  /**
   * Returns an independent generator that depends only on this generator's seed and on `label`. If each part of a
   * simulation has its own fork, drawing more numbers in one part does not change the numbers of the others.
   */
  fork(label: string): Prng {
    let low = mix(lowWord(this.seed), 0x5eed);
    let high = mix(highWord(this.seed), low);
    for (let i = 0; i < label.length; i++) {
      low = mix(low, label.charCodeAt(i));
      high = mix(high, low);
    }
    return new Prng(fromWords(low, high >>> 11));
  }

  #step(): number {
    const state = this.#state;
    const s1 = state[1];
    const product = Math.imul(s1, 5);
    const result = Math.imul((product << 7) | (product >>> 25), 9);
    state[2] = state[2] ^ state[0];
    state[3] = state[3] ^ s1;
    state[1] = s1 ^ state[2];
    state[0] = state[0] ^ state[3];
    state[2] = state[2] ^ (s1 << 9);
    const s3 = state[3];
    state[3] = (s3 << 11) | (s3 >>> 21);
    return result;
  }
}

/** Mixes the 32-bit integer `word` into `hash`, using the block and finalization steps of MurmurHash3. */
function mix(hash: number, word: number): number {
  let k = Math.imul(word, 0xcc9e2d51);
  k = Math.imul((k << 15) | (k >>> 17), 0x1b873593);
  let h = hash ^ k;
  h = (Math.imul((h << 13) | (h >>> 19), 5) + 0xe6546b64) | 0;
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return h ^ (h >>> 16);
}
