/** Values as bytes and back. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { bytes, codecByKey, json, type Schema, text } from '../../../src/api/codecs.ts';
import { SynodError } from '../../../src/base/errors.ts';

const noValue = (error: unknown): boolean => error instanceof SynodError && error.code === 'ERR_SYNOD_VALUE';
const written = (value: Uint8Array): string => new TextDecoder().decode(value);

const test = suite('api/codecs');

test('each codec gives back what it took, and refuses what it does not take', () => {
  for (const one of ['Zoë', '\ufeffa', '']) assert.is(text.decode(text.encode(one)), one);
  assert.equal(bytes.decode(bytes.encode(Uint8Array.of(255, 0))), Uint8Array.of(255, 0));
  assert.equal(json.decode(json.encode({ a: [1, null] })), { a: [1, null] });
  assert.throws(() => text.encode(5 as unknown as string), noValue);
  assert.throws(() => bytes.encode('x' as unknown as Uint8Array), noValue);
  assert.throws(() => json.encode(undefined), noValue);
  assert.throws(() => json.decode(text.encode('{')), noValue);
});

test('a schema checks when written and when read', () => {
  const schema: Schema<number> = {
    '~standard': {
      validate: (value) => (typeof value === 'number' ? { value: value + 0 } : { issues: [{ message: 'no number' }] }),
    },
  };
  const codec = json.of(schema);
  assert.is(written(codec.encode(5)), '5');
  assert.throws(() => codec.encode('5' as unknown as number), /no number/);
  assert.throws(() => codec.decode(text.encode('"5"')), /no number/);
  const late: Schema<number> = { '~standard': { validate: () => Promise.resolve({ value: 1 }) } };
  assert.throws(() => json.of(late).encode(1), /answer at once/);
});

test('the longest prefix of a key decides on its codec; a key without one is refused', () => {
  const find = codecByKey({ 'a/': text, 'a/b/': json });
  assert.is(find('a/x'), text);
  assert.is(find('a/b/x'), json);
  assert.throws(() => find('c'), /none of the prefixes.*'a\/b\/', 'a\/'/);
  assert.is(codecByKey(bytes as never)('anything'), bytes);
});

test.run();
