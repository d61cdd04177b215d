/**
 * Reads and writes integers as decimal text. Counters are stored this way so that the text and JSON codecs can read
 * them.
 * @hot
 */

import { byteAt, setByte } from './block.ts';

const MINUS = 45;
const ZERO = 48;
const DIGITS_MAX = 16;
/** The number of 32-bit words needed for a sign and 19 digits. */
export const DECIMAL_WORDS = 5;

/** Parses an optional minus sign and 1 to 16 digits. Returns NaN for any other text or an unsafe integer. */
export function readDecimal(words: Int32Array, at: number, length: number): number {
  const isNegative = length > 0 && byteAt(words, at, 0) === MINUS;
  const first = isNegative ? 1 : 0;
  if (length <= first || length > first + DIGITS_MAX) return Number.NaN;
  let number = 0;
  for (let i = first; i < length; i++) {
    const digit = byteAt(words, at, i) - ZERO;
    if (digit < 0 || digit > 9) return Number.NaN;
    number = 10 * number + digit;
  }
  if (!Number.isSafeInteger(number)) return Number.NaN;
  return isNegative ? 0 - number : number;
}

/**
 * Writes a safe integer as decimal text into the DECIMAL_WORDS words at `words[at]`, and returns the text's length in
 * bytes.
 */
export function writeDecimal(number: number, words: Int32Array, at: number): number {
  for (let i = 0; i < DECIMAL_WORDS; i++) words[at + i] = 0;
  let rest = Math.abs(number);
  let length = number < 0 ? 2 : 1;
  for (let power = 10; power <= rest; power *= 10) length += 1;
  for (let i = length - 1; i >= (number < 0 ? 1 : 0); i--) {
    const digit = rest % 10;
    words[at + (i >> 2)] = words[at + (i >> 2)] | ((ZERO + digit) << (8 * (i & 3)));
    rest = (rest - digit) / 10;
  }
  if (number < 0) words[at] = words[at] | MINUS;
  return length;
}

const BILLION = 1e9;
/** 2^63 is HIGH_MAX * 10^9 + LOW_MAX. */
const HIGH_MAX = 9_223_372_036;
const LOW_MAX = 854_775_808;

/** A sum of signed 64-bit integers, held as high * 10^9 + low with both parts of the same sign. */
export class Int64Sum {
  #high = 0;
  #low = 0;

  clear(): void {
    this.#high = 0;
    this.#low = 0;
  }

  get isInRange(): boolean {
    return isInRange(this.#high, this.#low);
  }

  /**
   * Parses decimal text as a signed 64-bit integer and adds it to the sum. Returns false if the text is not such an
   * integer in canonical form (no plus sign or leading zeros).
   */
  add(words: Int32Array, at: number, length: number): boolean {
    const first = length > 0 && byteAt(words, at, 0) === MINUS ? 1 : 0;
    if (length <= first || length > first + 19 || (length > 1 && byteAt(words, at, first) === ZERO)) return false;
    const sign = first === 1 ? -1 : 1;
    let high = 0;
    let low = 0;
    for (let i = first; i < length; i++) {
      const digit = byteAt(words, at, i) - ZERO;
      if (digit < 0 || digit > 9) return false;
      if (i < length - 9) high = 10 * high + sign * digit;
      else low = 10 * low + sign * digit;
    }
    if (!isInRange(high, low)) return false;
    low += this.#low;
    high += this.#high + Math.trunc(low / BILLION);
    low %= BILLION;
    const borrow = high * low < 0 ? Math.sign(high) : 0;
    this.#high = high - borrow;
    this.#low = low + borrow * BILLION;
    return true;
  }

  /**
   * Writes the sum as decimal text into `words`, which needs DECIMAL_WORDS elements, and returns the text's length in
   * bytes.
   */
  write(words: Int32Array): number {
    if (this.#high === 0) return writeDecimal(this.#low, words, 0);
    const length = writeDecimal(this.#high, words, 0) + 9;
    let rest = Math.abs(this.#low);
    for (let i = 1; i <= 9; i++, rest = Math.floor(rest / 10)) setByte(words, 0, length - i, ZERO + (rest % 10));
    return length;
  }
}

function isInRange(high: number, low: number): boolean {
  return Math.abs(high) < HIGH_MAX || (Math.abs(high) === HIGH_MAX && low < LOW_MAX && low >= -LOW_MAX);
}
