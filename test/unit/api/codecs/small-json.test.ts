/** The fast path for small JSON values agrees with the built-ins wherever it gives a result. */

import { deepStrictEqual } from 'node:assert';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { enterJsonRules, leaveJsonRules } from '../../../../src/api/codecs/json-rules.ts';
import { readSmallJson, SMALL_JSON_BYTES, writeSmallJson } from '../../../../src/api/codecs/small-json.ts';
import { RULES_08 } from '../../../../src/base/rules.ts';

const test = suite('api/codecs/small-json');
const RUNS = { seed: 1, numRuns: 3000 };

/** The text is followed by bytes that would continue a number or close a string or container. */
const read = (text: string, rest = '1"]}'): unknown =>
  readSmallJson(Buffer.from(`"${text}${rest}`), 1, 1 + Buffer.byteLength(text));
const write = (value: unknown): string | undefined => {
  const bytes = writeSmallJson(value);
  return bytes && Buffer.from(bytes).toString();
};

test('typical commands take the fast path', () => {
  for (const value of [
    { from: 'ann', to: '', amount: -30 },
    [0, 9, 10, 2 ** 31 - 1, -(2 ** 31), 2 ** 31, true, false, null, {}, []],
    'x'.repeat(190),
  ]) {
    assert.is(write(value), JSON.stringify(value));
    deepStrictEqual(read(JSON.stringify(value)), value);
  }
});

test('any text is either read as JSON.parse reads it or left to it', async () => {
  const tokens = [...'{}[]",:-019.e\\ é', '"a"', '"b":', '""', '"__proto__":', 'true', 'tru', 'null', '999999999'];
  const texts = fc.oneof(
    fc.json({ maxDepth: 2 }),
    fc.array(fc.constantFrom(...tokens)).map((parts) => parts.join('')),
  );
  const check = (text: string, rest: string): void => {
    const value = read(text, rest);
    if (value !== undefined) deepStrictEqual(value, JSON.parse(text));
  };
  await fc.assert(fc.property(texts, fc.constantFrom(...tokens), check), RUNS);
  for (const text of ['-0', '01', '-', '', '{"a":1,"a":2}', '{"__proto__":{}}', '{"":1}', '[1,]', '{"a', '1.5'])
    check(text, '"');
});

test('any value is either written as JSON.stringify writes it or left to it', async () => {
  const values = fc.anything({ maxDepth: 2, maxKeys: 3, withMap: true, withDate: true, withBoxedValues: true });
  const check = (value: unknown): void => {
    const text = write(value);
    if (text !== undefined) assert.is(text, JSON.stringify(value));
  };
  await fc.assert(fc.property(values, check), RUNS);
  const cycle: unknown[] = [];
  cycle.push(cycle);
  for (const value of [
    cycle,
    new Set(),
    [undefined],
    { a: Number.NaN },
    { toJSON: () => 1 },
    'x'.repeat(SMALL_JSON_BYTES),
  ])
    assert.is(write(value), undefined);
});

test('a getter that encodes another value does not disturb the first', () => {
  const value = {
    a: 1,
    get b() {
      return write([7, 8, 9]) ?? 'left';
    },
  };
  assert.is(write(value), '{"a":1,"b":"left"}');
});

test('a string of any length is read, with and without bytes after it', () => {
  for (let length = 0; length < 20; length++) {
    const text = 'abcdefghijklmnopqrst'.slice(0, length);
    for (const rest of ['', 'x'.repeat(20)])
      assert.is(readSmallJson(Buffer.from(`"${text}"${rest}`), 0, length + 2), text);
  }
});

test('a text that begins with digits is read as JSON.parse reads it', () => {
  for (const text of ['0', '7', '999999999', '4294967296', '1.5', '10']) assert.is(read(text), JSON.parse(text));
  for (const text of ['1e3', '1/', '1:', '007', '1 ']) assert.is(read(text), undefined);
});

test('a text that begins with a minus is read as JSON.parse reads it', () => {
  for (const text of ['-0', '-7', '-999999999', '-4294967296', '-1.5', '-10'])
    deepStrictEqual(read(text), JSON.parse(text));
  for (const text of ['-', '--1', '-1e3', '-1-', '-07', '- 1']) assert.is(read(text), undefined);
});

test('a name that differs from the expected one in any one character is recognized', () => {
  for (let length = 1; length < 20; length++)
    for (let at = 0; at < length; at++)
      for (const name of ['n'.repeat(length), `${'n'.repeat(at)}m`.padEnd(length, 'n')])
        deepStrictEqual(read(`{"${name}":1}`) ?? { [name]: 1 }, { [name]: 1 });
});

test('a decimal fraction is the same double as that of JSON.parse', async () => {
  const digits = fc.stringMatching(/^[0-9]{1,9}$/);
  const check = (sign: string, whole: string, fraction: string): void => {
    const text = `${sign}${Number(whole)}.${fraction}`;
    const isShort = `${Number(whole)}${fraction}`.length <= 15;
    assert.ok(Object.is(read(text), isShort ? JSON.parse(text) : undefined), text);
  };
  await fc.assert(fc.property(fc.constantFrom('', '-'), digits, digits, check), RUNS);
  for (const text of ['1.', '.5', '-.5', '1.e1', '01.5', '+1', ' 1']) assert.is(read(text), undefined);
});

test('objects with similar, odd and ever new names come back unchanged', async () => {
  const names = fc.oneof(
    fc.constantFrom('', 'a', 'ab', 'abc', 'abd', 'type', '0', '7', '__proto__', 'toString', 'a"', 'n'.repeat(70)),
    fc.stringMatching(/^[a-c]{1,9}$/),
  );
  const large = Buffer.alloc(1 << 16);
  const values = fc.oneof(fc.integer(), names, fc.constant({ type: ['a'] }));
  const check = (entries: [string, unknown][]): void => {
    const text = JSON.stringify(Object.fromEntries(entries));
    assert.is(write(Object.fromEntries(entries)) ?? text, text);
    for (const value of [read(text), readSmallJson(large, 0, large.write(text))]) {
      if (value === undefined) continue;
      deepStrictEqual(value, JSON.parse(text));
      assert.is(JSON.stringify(value), text);
    }
  };
  await fc.assert(fc.property(fc.array(fc.tuple(names, values), { maxLength: 60, size: 'max' }), check), {
    numRuns: 500,
  });
});

test('a value of any length up to the limit is written, wherever its last name falls', () => {
  for (let length = SMALL_JSON_BYTES - 40; length < SMALL_JSON_BYTES; length++) {
    const value = { a: 'x'.repeat(length), abc: 1 };
    const text = JSON.stringify(value);
    assert.is(write(value), text.length <= SMALL_JSON_BYTES ? text : undefined);
  }
});

function writeUnderOldRules(value: unknown): string | undefined {
  const before = enterJsonRules(RULES_08);
  const written = write(value);
  leaveJsonRules(before);
  return written;
}

test('beyond 192 bytes, the old rules leave a value in which JSON loses something to their check, as in release 0.8', () => {
  for (const odd of [Object.assign([1], { total: Number.NaN }), { [Symbol.toStringTag]: 'Odd' }]) {
    const padded = (length: number): unknown => [odd, 'x'.repeat(length - JSON.stringify([odd, '']).length)];
    assert.is(writeUnderOldRules(padded(192))?.length, 192);
    assert.is(writeUnderOldRules(padded(193)), undefined);
  }
});

test('text that is not ASCII is written directly, unless it needs escapes or JSON loses something beside it', () => {
  for (const value of ['é', { näme: 'Zoë \u2028\x7f€😀', next: 1 }]) assert.is(write(value), JSON.stringify(value));
  for (const value of ['é"', 'é\\', 'é\n', 'é\ud800', '\udc00', ['é', { [Symbol.toStringTag]: 'Odd' }]])
    assert.is(writeUnderOldRules(value), undefined);
  for (let length = SMALL_JSON_BYTES - 16; length < SMALL_JSON_BYTES; length++)
    for (const last of ['é', '€', '😀']) {
      const value = 'x'.repeat(length) + last;
      assert.is(write(value) ?? JSON.stringify(value), JSON.stringify(value));
    }
});

test.run();
