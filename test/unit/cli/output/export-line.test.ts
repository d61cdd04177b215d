/** A line of `synod export` has one form for all values of a machine. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { structured } from '../../../../src/api/codecs/structured-codec.ts';
import type { MachineIdentity } from '../../../../src/api/machine-identity.ts';
import { exportLineOf } from '../../../../src/cli/output/export-line.ts';

const test = suite('cli/output/export-line');

function lineOf(
  key: string,
  value: string | Uint8Array,
  kind: MachineIdentity['kind'],
  codec?: MachineIdentity['codec'],
) {
  let warning = {};
  const exported = { key: Buffer.from(key), value: Buffer.from(value), machine: { kind, codec, version: 1 } };
  const line = exportLineOf(exported, () => (warning = { isUndecoded: true }));
  return { ...JSON.parse(line), ...warning };
}

test("a machine's value has the parts of its key, and its name may have braces", () => {
  const json = { value: '{"a":1}', decoded: { a: 1 } };
  for (const [key, kind, partition] of [
    ['{ann}{x}é', 'store', null],
    ['{acme}{ann}{x}é', 'partitioned', 'acme'],
  ] as const)
    assert.equal(lineOf(key, json.value, kind, 'json'), { key, partition, routingKey: 'ann', name: '{x}é', ...json });
});

test("the store's own values stay as they are", () => {
  assert.equal(lineOf('a{b}c', 'text', 'store', 'structured'), { key: 'a{b}c', value: 'text' });
  assert.equal(lineOf('{a}b', 'text', 'user', 'structured'), { key: '{a}b', value: 'text' });
});

test('the fields do not depend on the bytes', () => {
  const fields = ['key', 'partition', 'routingKey', 'name', 'valueBase64'];
  for (const bytes of [100, 200].map(structured.encode)) {
    assert.equal(Object.keys(lineOf('{a}v', bytes, 'store', 'structured')), [...fields, 'decoded']);
    for (const codec of ['custom', undefined] as const)
      assert.equal(Object.keys(lineOf('{a}v', bytes, 'store', codec)), fields);
  }
});

test('what JSON lacks has a tag, which no stored object can imitate', () => {
  const pairs = [
    [12n, { $bigint: '12' }],
    [{ $bigint: '12' }, { $object: { $bigint: '12' } }],
    [
      { $a: 1n, b: [undefined] },
      { $a: { $bigint: '1' }, b: [{ $undefined: true }] },
    ],
    [
      [Number.NaN, -0, 0.5, null],
      [{ $number: 'NaN' }, { $number: '-0' }, 0.5, null],
    ],
    [new Date(0), { $date: '1970-01-01T00:00:00.000Z' }],
    [Uint8Array.of(255), { $bytes: '/w==' }],
    [new Map([[1n, new Set(['a'])]]), { $map: [[{ $bigint: '1' }, { $set: ['a'] }]] }],
    [Temporal.PlainDate.from('2027-03-01'), { $PlainDate: '2027-03-01' }],
  ];
  for (const [value, decoded] of pairs)
    assert.equal(lineOf('{a}v', structured.encode(value), 'store', 'structured').decoded, decoded);
});

test('bytes that the codec cannot read are kept and reported', () => {
  const place = { key: '{a}v', partition: null, routingKey: 'a', name: 'v', isUndecoded: true };
  assert.equal(lineOf('{a}v', '?', 'store', 'json'), { ...place, value: '?' });
  assert.equal(lineOf('{a}v', '?', 'store', 'structured'), { ...place, valueBase64: 'Pw==' });
});

test.run();
