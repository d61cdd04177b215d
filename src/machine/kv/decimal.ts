/**
 * Whole numbers as decimal digits in words: what a counter of the kv machine holds, so that text and JSON read it as it is.
 *
 * @hot
 */

const MINUS = 45;
const ZERO = 48;
const DIGITS_MAX = 16;
/** Sign and digits. */
export const DECIMAL_WORDS = 5;

const byteAt = (words: Int32Array, at: number, index: number): number =>
  (words[at + (index >> 2)] >>> (8 * (index & 3))) & 0xff;

/** The number in `length` bytes from word `at` on: a minus or none, and 1 to 16 digits; NaN for anything else, and beyond 2^53. */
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

/** Writes a whole number within 2^53 into DECIMAL_WORDS words; returns how many bytes it takes. */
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
