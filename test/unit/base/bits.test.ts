import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  align,
  assertPowerOfTwo,
  fromWords,
  highWord,
  isPowerOfTwo,
  lowWord,
  popcount,
} from '../../../src/base/bits.ts';

const test = suite('base/bits');

test('powers of two are recognized', () => {
  for (const value of [1, 2, 4, 4096, 2 ** 30]) assert.ok(isPowerOfTwo(value), `${value}`);
  for (const value of [0, -1, -2, 3, 6, 4097]) assert.not(isPowerOfTwo(value), `${value}`);
  assert.throws(() => assertPowerOfTwo(12), /must be a power of two/);
  assertPowerOfTwo(16);
});

test('align rounds up and leaves aligned values unchanged', () => {
  assert.equal(
    [0, 1, 7, 8, 9].map((value) => align(value, 8)),
    [0, 8, 8, 8, 16],
  );
});

test('numbers beyond 2^31 and 2^32 are split into words correctly', () => {
  assert.is(lowWord(2 ** 31), -(2 ** 31));
  assert.is(highWord(2 ** 32 - 1), 0);
  assert.is(highWord(2 ** 32), 1);
  assert.is(highWord(2 ** 53 - 1), 2 ** 21 - 1);
  assert.is(fromWords(-1, 0), 2 ** 32 - 1);
  assert.is(fromWords(-1, 2 ** 21 - 1), 2 ** 53 - 1);
});

test('popcount counts the set bits', () => {
  assert.is(popcount(0), 0);
  assert.is(popcount(0b1011), 3);
  assert.is(popcount(-1), 32);
});

test.run();
