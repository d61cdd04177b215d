/**
 * Integer helpers: powers of two, and 53-bit numbers that are stored as two 32-bit words.
 * @hot
 */
import { assert } from './assert.ts';

export const TWO_POW_32 = 4294967296;

export function isPowerOfTwo(value: number): boolean {
  return value > 0 && (value & (value - 1)) === 0;
}

/** Rounds `value` up to a multiple of `alignment`. `alignment` must be a power of two and `value` below 2^31. */
export function align(value: number, alignment: number): number {
  return (value + (alignment - 1)) & ~(alignment - 1);
}

/** Returns the low 32 bits of a number below 2^53, as a signed integer. */
export function lowWord(value: number): number {
  return value | 0;
}

/** Returns the high 21 bits of a number below 2^53. */
export function highWord(value: number): number {
  return Math.floor(value / TWO_POW_32);
}

/** Joins the results of `lowWord` and `highWord` into one number. */
export function fromWords(low: number, high: number): number {
  return high * TWO_POW_32 + (low >>> 0);
}

export function popcount(bits: number): number {
  let n = bits - ((bits >>> 1) & 0x55555555);
  n = (n & 0x33333333) + ((n >>> 2) & 0x33333333);
  return Math.imul((n + (n >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24;
}

export function assertPowerOfTwo(value: number): void {
  assert(isPowerOfTwo(value), 'capacity must be a power of two');
}

/** Returns a copy of the array with twice the length. The second half is zero. */
export function doubled<Numbers extends Int32Array | Float64Array>(numbers: Numbers): Numbers {
  const longer = new (numbers.constructor as new (length: number) => Numbers)(2 * numbers.length);
  longer.set(numbers);
  return longer;
}

/**
 * Reads a little-endian 32-bit integer at any offset. A DataView would be slower: creating it needs `bytes.buffer`, and
 * for a short array V8 allocates that ArrayBuffer on first access.
 */
export function wordAt(bytes: Uint8Array, at: number): number {
  return bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16) | (bytes[at + 3] << 24);
}
