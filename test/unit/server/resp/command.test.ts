/** The parsers of arguments that commands share. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { parseExpiry, word } from '../../../../src/server/resp/command.ts';

const test = suite('server/resp/command');

test('a word is its lower-case text, whatever words came before', () => {
  for (let round = 0; round < 2; round++)
    for (let code = 0; code < 256; code++)
      for (const start of ['', 'E', 'ex', 'GET']) {
        const text = start + String.fromCharCode(code);
        assert.is(word(Buffer.from(text, 'latin1')), text.toLowerCase());
        assert.is(word(Buffer.from(start)), start.toLowerCase());
      }
});

test('times are clamped on both sides of 15 digits, and refused if they overflow', () => {
  const parse = (time: string): number => parseExpiry(Buffer.from(time), 'ex', 'set', true).ms;
  assert.equal(['7', '999999999999999', '1000000000000000'].map(parse), [7000, 2 ** 47, 2 ** 47]);
  for (const time of ['0', '-1', '9223372036854775']) assert.throws(() => parse(time), /invalid expire time/);
  for (const time of ['', '07', '1.5', '+1']) assert.throws(() => parse(time), /not an integer/);
});

test.run();
