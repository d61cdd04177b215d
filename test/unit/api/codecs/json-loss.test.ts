import { runInNewContext } from 'node:vm';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json, type Schema, text } from '../../../../src/api/codecs/codecs.ts';
import { copyPlainJson } from '../../../../src/api/codecs/json-copy.ts';
import { JSON_DEPTH_MAX } from '../../../../src/api/codecs/json-loss.ts';
import { enterJsonRules, leaveJsonRules } from '../../../../src/api/codecs/json-rules.ts';
import { writeSmallJson } from '../../../../src/api/codecs/small-json.ts';
import { structured } from '../../../../src/api/codecs/structured-codec.ts';
import { textFormOf } from '../../../../src/api/codecs/text-form.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { RULES_08 } from '../../../../src/base/rules.ts';
import { jsonObject } from '../../../../src/config/value-types.ts';
import { typedProtocol } from '../../../../src/wire/typed-protocol.ts';
import { deepen } from '../../../support/deepen.ts';

const test = suite('api/codecs/json-loss');

class Money {
  readonly #cents = 5;
  currency = 'NZD';
  cents(): number {
    return this.#cents;
  }
}
class Coupon {
  hidden = 5;
  get endsAt(): number {
    return this.hidden;
  }
}
class Point {
  x = 1;
}

const schemaOf = (parse: (input: never) => unknown): Schema<unknown> => ({
  '~standard': { validate: (value) => ({ value: parse(value as never) }) },
});
const anything = schemaOf((input) => input);
const nested = (depth: number): unknown => JSON.parse(`${'['.repeat(depth)}${']'.repeat(depth)}`);
const ENCODERS: ((value: unknown) => unknown)[] = [
  json.encode,
  json.of().encode,
  ...[{}, { state: 'store' as const }].flatMap((definition) => [
    (value: unknown) => typedProtocol(definition).encodeCommand('k', value),
    (value: unknown) => typedProtocol(definition).encodeQuery('k', value),
    (value: unknown) => typedProtocol({ ...definition, command: anything }).encodeCommand('k', value),
  ]),
];

test('every encoder refuses a part that would not be read back, with its path and the remedy', () => {
  const parts: [unknown, string, RegExp][] = [
    [new Date(0), 'a Date', /toISOString\(\).*schema.*structured/],
    [new Date(Number.NaN), 'an invalid Date', /Write null/],
    [new URL('a:b'), 'a URL', /toJSON/],
    [Buffer.of(1), 'a Buffer', /structured/],
    [new Set([1]), 'a Set', /structured/],
    [new Map(), 'a Map', /structured/],
    [new Error('no'), 'an Error', /plain objects/],
    [Promise.resolve(), 'a Promise', /Await/],
    [Number.NaN, 'NaN', /null/],
    [-Infinity, '-Infinity', /structured/],
    [1n, 'a bigint', /string/],
    [() => {}, 'a function', /Remove/],
    [undefined, 'undefined', /null/],
    [Object.assign([], { ann: 5 }), 'an array that has only named properties', /an object/],
    [{ [Symbol('above')]: 5 }, 'an object that has only symbol keys', /strings/],
    [new Money(), 'a Money with hidden state', /plain objects/],
    [new Coupon(), 'a Coupon with hidden state', /plain objects/],
    [Object.assign(Object.create({ inherited: 1 }), { own: 1 }), 'an Object with hidden state', /plain objects/],
  ];
  for (const [part, kind, remedy] of parts) {
    const value = { order: { 'all items': [0, part] } };
    const isRight = ({ code, message }: SynodError): boolean =>
      code === 'ERR_SYNOD_VALUE' && message.includes(`${kind} at .order["all items"][1],`) && remedy.test(message);
    for (const encode of ENCODERS) assert.throws(() => encode(value), isRight, kind);
    assert.is(textFormOf(json)?.toText(value), undefined, kind);
  }
});

test('undefined fields, -0, public fields and plain objects of any origin are accepted', () => {
  const values = [{ a: undefined, b: -0 }, new Point(), Object.create(null), runInNewContext('({ a: [{}] })')];
  for (const value of [...values, { toJSON: 1 }]) {
    for (const encode of ENCODERS) encode(value);
    assert.is(text.decode(json.encode(value)), JSON.stringify(value));
  }
});

test('names and symbols are accepted beside other members, and alone under earlier rules', () => {
  const note = Symbol('note');
  const beside = [/a/.exec('a'), { a: 1, [note]: 2 }, Object.defineProperty({}, note, { value: 1 })];
  for (const value of beside) for (const encode of ENCODERS) encode(value);
  for (const value of [Object.assign([], { ann: Number.NaN }), { [note]: 2 }]) {
    assert.equal([writeSmallJson(value), copyPlainJson(value)], [undefined, undefined]);
    const before = enterJsonRules(RULES_08);
    const [written, copy] = [writeSmallJson(value), copyPlainJson(value)];
    leaveJsonRules(before);
    assert.equal([text.decode(written as Uint8Array), copy], Array.isArray(value) ? ['[]', []] : ['{}', {}]);
  }
});

test('the depth is fixed, and a cycle is refused', () => {
  const cycle: unknown[] = [];
  cycle.push(cycle, cycle);
  for (const encode of [...ENCODERS, json.of(anything).encode]) {
    encode(nested(JSON_DEPTH_MAX));
    assert.throws(() => encode(nested(JSON_DEPTH_MAX + 1)), /more than 1,000 levels/);
  }
  for (const value of [cycle, nested(50_000)]) assert.throws(() => json.encode(value), /^.{0,250}$/);
  assert.throws(() => json.encode(cycle), /a cycle/);
});

test('a schema may take what JSON changes, if it converts or restores it', () => {
  const at = new Date(7);
  const dated = json.of(schemaOf(({ at, note }: { at: Date; note?: string }) => ({ at: new Date(at), note })));
  assert.equal(dated.decode(dated.encode({ at })), { at, note: undefined });
  const optional = json.of(schemaOf((input: { at: Date }) => ({ ...input, at: new Date(input.at) })));
  assert.equal(optional.decode(optional.encode({ at, note: undefined })), { at });
  for (const part of [at, Buffer.of(1), Number.NaN, new Money(), Object.assign([], { ann: 5 }), { [Symbol()]: 5 }])
    assert.throws(() => json.of(anything).encode({ part }), /at \.part, which JSON cannot keep/);
  const protocol = typedProtocol({ command: schemaOf((date: Date) => date.getTime()) });
  assert.is(text.decode(protocol.encodeInput(at)), JSON.stringify(at));
  assert.is(text.decode(protocol.encodeCommand('k', at)).at(-1), '7');
});

test("if a command's schema has made the date, the remedy is not another schema", () => {
  const { encodeCommand } = typedProtocol({ command: schemaOf((text: string) => new Date(text)) });
  assert.throws(
    () => encodeCommand('k', '2027-01-01'),
    /toISOString\(\), convert it in the handler instead of the schema, or/,
  );
});

test('a schema may restore an instance whose constructor creates functions, but must restore all its data', () => {
  class Price extends Coupon {
    format = (): string => `${this.hidden}`;
    parts: unknown[] = [{ round: () => 1 }];
  }
  const priced = json.of(schemaOf(({ hidden }: Coupon) => Object.assign(new Price(), { hidden })));
  assert.is((priced.decode(priced.encode({ hidden: 7 })) as Price).format(), '7');
  const lossy = json.of(schemaOf(({ parts }: Price) => Object.assign(new Price(), { parts })));
  assert.throws(() => lossy.encode({ parts: [new Date(0)] }), /JSON cannot keep/);
});

test('an accepted value is read back, and the fast paths accept no other', async () => {
  const all = { withDate: true, withMap: true, withBigInt: true, withBoxedValues: true, withSparseArray: true };
  const normal = (value: unknown): unknown => {
    if (typeof value !== 'object' || value === null) return value === 0 ? 0 : value;
    if (Array.isArray(value)) return Array.from(value, normal);
    const fields = Object.entries(value).filter(([, member]) => member !== undefined);
    return [Object.prototype.toString.call(value), fields.map(([name, member]) => [name, normal(member)])];
  };
  const property = fc.property(deepen(fc.anything(all)), (value) => {
    if (textFormOf(json)?.toText(value) !== undefined)
      return assert.equal(normal(json.decode(json.encode(value))), normal(value));
    assert.throws(() => json.encode(value), /JSON cannot keep/);
    assert.equal([writeSmallJson(value), copyPlainJson(value)], [undefined, undefined]);
  });
  await fc.assert(property, { numRuns: 500 });
});

test('machineOptions have the same check', () => {
  const { read, expectedFor } = jsonObject();
  assert.is(read({ price: new Money() }), undefined);
  assert.match(expectedFor?.({ since: new Date() }) as string, 'contains a Date at .since');
  assert.match(expectedFor?.({ fees: { card: undefined } }) as string, 'contains undefined at .fees.card');
  assert.equal(read({ origin: new Point() }), { origin: { x: 1 } });
});

test('a codec neither quotes unreadable bytes nor says whose they are', () => {
  assert.throws(() => json.decode(text.encode('secret')), /^The bytes are not JSON\.$/);
  assert.throws(() => structured.decode(text.encode('secret')), /^The bytes are not in the format of `structured`\.$/);
});

test.run();
