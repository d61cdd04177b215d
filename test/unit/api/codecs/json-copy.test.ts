import { deepStrictEqual } from 'node:assert';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../../src/api/codecs/codecs.ts';
import { copyPlainJson, isSameJson } from '../../../../src/api/codecs/json-copy.ts';
import { deepen } from '../../../support/deepen.ts';

const test = suite('api/codecs/json-copy');

test('a copy equals what JSON gives, with the same order of names, or is left to the codec', async () => {
  // Random names would fill the table of api/codecs/json-names, which the other tests of this process share.
  const key = fc.constantFrom('__proto__', 'toString', '1', '0', '', 'type', 'a', 'é"', 'n'.repeat(99));
  const values = fc.anything({ key, withDate: true, withMap: true, withBoxedValues: true, withSparseArray: true });
  let copied = 0;
  const property = fc.property(deepen(fc.oneof(values, fc.anything({ key })), key), (value) => {
    const copy = copyPlainJson(value);
    if (copy === undefined) return;
    copied += 1;
    deepStrictEqual([copy, JSON.stringify(copy)], [JSON.parse(JSON.stringify(value)), JSON.stringify(value)]);
  });
  await fc.assert(property, { numRuns: 300 });
  assert.ok(copied > 50);
});

test('a copy shares nothing, and a circular value is left to the codec', () => {
  const value = JSON.parse('{ "__proto__": { "list": [-0] } }');
  const copy = copyPlainJson(value) as object;
  deepStrictEqual(copy, JSON.parse('{ "__proto__": { "list": [0] } }'));
  assert.is.not(Object.values(copy)[0].list, Object.values<{ list: unknown }>(value)[0].list);
  const circle: unknown[] = [];
  circle.push(circle, circle);
  assert.is(copyPlainJson(circle), undefined);
});

test('isSameJson sees values, prototypes and the order of names', () => {
  const plain = { a: [0, { b: 'x' }], c: null };
  assert.ok(isSameJson(plain, structuredClone(plain)));
  for (const other of [
    { c: null, a: [0, { b: 'x' }] },
    { a: [-0, { b: 'x' }], c: null },
    { a: [0, { b: 'x' }, 1], c: null },
    { a: [0, { b: 'x', d: undefined }], c: null },
    { a: [0, {}], c: null },
    { a: { 0: 0, 1: { b: 'x' }, length: 2 }, c: null },
    Object.assign(Object.create(null), plain),
    null,
  ])
    assert.not.ok(isSameJson(plain, other), JSON.stringify(other));
});

test('a value reads back whose schema moves a field to a symbol, or to a name in an array', () => {
  const NOTE = Symbol('note');
  for (const move of [(note: unknown) => ({ [NOTE]: note }), (note: unknown) => Object.assign([1], { note })]) {
    const validate = (input: unknown) => ({ value: { inner: [move((input as { note?: string }).note)] } });
    const codec = json.of({ '~standard': { validate } });
    deepStrictEqual(codec.decode(codec.encode({ note: 'kept' })), { inner: [move('kept')] });
  }
});

test.run();
