/** Tests the conversion of integers to and from decimal text. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DECIMAL_WORDS, readDecimal, writeDecimal } from '../../../../src/machine/kv/decimal.ts';

const wordsOf = (text: string): Int32Array =>
  new Int32Array(new Uint8Array(Buffer.from(text.padEnd(24, '\0'), 'latin1')).buffer);

const test = suite('machine/kv/decimal');

test('an integer is formatted as in JavaScript, and round-trips', () => {
  for (const number of [
    0,
    7,
    -7,
    10,
    99,
    100,
    -1000,
    2 ** 31,
    -(2 ** 40),
    Number.MAX_SAFE_INTEGER,
    Number.MIN_SAFE_INTEGER,
  ]) {
    const words = new Int32Array(DECIMAL_WORDS + 1).fill(-1);
    const length = writeDecimal(number, words, 1);
    assert.is(Buffer.from(words.buffer, 4, length).toString(), String(number));
    assert.is(readDecimal(words, 1, length), number);
  }
});

test('any text other than a safe integer is read as NaN', () => {
  for (const text of ['', '-', '1.5', '1e3', ' 1', '+1', '0x1', '9007199254740992', '12345678901234567', '"1"'])
    assert.ok(Number.isNaN(readDecimal(wordsOf(text), 0, text.length)), text);
  assert.is(readDecimal(wordsOf('-0'), 0, 2), 0);
});

test.run();
