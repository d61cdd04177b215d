/** Tests which values and texts each value type accepts. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import * as ranges from '../../../src/config/value-types.ts';

const test = suite('config/value-types');

/** Parses and validates text as if it came from a flag. */
const fromText = (range: ranges.Range, text: string): unknown => range.read(range.parse?.(text));

function takes(range: ranges.Range, values: readonly unknown[], refused: readonly unknown[]): void {
  for (const value of values) assert.is(range.read(value), value);
  for (const value of refused) assert.is(range.read(value), undefined, String(value));
}

test('integers are checked against their range', () => {
  const range = ranges.integer(1, 9);
  takes(range, [1, 9], [0, 10, 1.5, '5', Number.NaN, Number.POSITIVE_INFINITY, null, [5], 5n]);
  assert.is(fromText(range, '7'), 7);
  for (const text of ['', ' 7', '7 ', '+7', '-7', '7.0', '0x7', '1e0', '99999999999999999999']) {
    assert.is(fromText(range, text), undefined, text);
  }
});

test('odd numbers, powers of two and multiples are checked', () => {
  takes(ranges.odd(1, 15), [1, 15], [2, 17, -1]);
  takes(ranges.powerOfTwo(4, 64), [4, 64], [2, 48, 128, 0]);
  takes(ranges.multiple(16, 32, 64), [32, 48, 64], [16, 33, 80]);
  assert.is(fromText(ranges.odd(1, 15), '3'), 3);
});

test('a list may be one value, an array or comma-separated text', () => {
  const range = ranges.listOf(ranges.integer(1, 9));
  for (const [value, read] of [
    [
      [3, 1, 1],
      [3, 1, 1],
    ],
    [4, [4]],
    ['3, 1', [3, 1]],
  ])
    assert.equal(range.read(value), read);
  for (const value of [[], '', '1,', [0], [1, [2]], null, {}]) assert.is(range.read(value), undefined);
});

test('a keyword is accepted from a fixed set, or in addition to another type', () => {
  takes(ranges.oneOf('auto', 'fs'), ['auto', 'fs'], ['', 'AUTO', 1, undefined]);
  const range = ranges.wordOr(['auto'], ranges.integer(1, 4));
  takes(range, ['auto', 4], ['all', 5, '4']);
  assert.is(fromText(range, '4'), 4);
  assert.is(fromText(range, 'auto'), 'auto');
  assert.is(range.allowed, "a whole number, 1 to 4, or 'auto'");
});

test('text must be non-empty and free of zero bytes, and a URL becomes its href', () => {
  takes(ranges.text('a path'), ['./data'], ['', 'a\0b', 'C:\temp', 5, null]);
  assert.is(ranges.textOrUrl('a module').read(new URL('file:///m.js')), 'file:///m.js');
  assert.is(ranges.text('a path').read(new URL('file:///m.js')), undefined);
});

test('words such as yes and no are booleans only when parsed from text', () => {
  const range = ranges.yesOrNo();
  takes(range, [true, false], ['true', 1, null]);
  for (const [text, value] of [
    ['true', true],
    ['1', true],
    ['no', false],
    ['', undefined],
    ['toString', undefined],
  ]) {
    assert.is(fromText(range, text as string), value);
  }
});

test('an object with the required methods is accepted, and cannot be given as text', () => {
  const range = ranges.withMethods('info', 'warn');
  const logger = { info() {}, warn() {} };
  takes(range, [logger], [{ info() {} }, null, 'pino']);
  assert.is(range.parse, undefined);
  assert.is(range.allowed, 'an object with info and warn');
});

test('long values are shortened in error messages', () => {
  assert.is(ranges.show(undefined), 'nothing');
  assert.is(ranges.show({ key: 'secret' }), '[object Object]');
  assert.is(ranges.show('text'), '"text"');
  assert.is(ranges.show('C:\temp\new'), '"C:<tab>emp<line end>ew"');
  assert.is(ranges.show(5n).length > 0, true);
  assert.ok(ranges.show('x'.repeat(5000)).length < 210);
});

test.run();
