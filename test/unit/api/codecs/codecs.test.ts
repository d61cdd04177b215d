/** Tests the built-in codecs and schemas. */
import { runInNewContext } from 'node:vm';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { bytes, codecByKey, json, type Schema, text } from '../../../../src/api/codecs/codecs.ts';
import { enterJsonRules, leaveJsonRules } from '../../../../src/api/codecs/json-rules.ts';
import { textFormOf } from '../../../../src/api/codecs/text-form.ts';
import { SynodError } from '../../../../src/base/errors.ts';
import { RULES_08 } from '../../../../src/base/rules.ts';
import { typedProtocol } from '../../../../src/wire/typed-protocol.ts';

const noValue = (error: unknown): boolean => error instanceof SynodError && error.code === 'ERR_SYNOD_VALUE';
const written = (value: Uint8Array): string => new TextDecoder().decode(value);

const test = suite('api/codecs/codecs');

test('a promise is refused also if it is no instance of the global Promise', () => {
  const promise = runInNewContext('Promise.resolve({ value: 1 })');
  assert.throws(() => json.encode(promise), /Await it first/);
  assert.is(textFormOf(json)?.toText(promise), undefined);
  const command: Schema<unknown> = { '~standard': { validate: () => promise } };
  assert.throws(() => typedProtocol({ codec: json, command }, false).encodeCommand('key', 1), /asynchronous/);
});

test('the text form of a codec with a schema agrees with the codec, also in its refusals', () => {
  const validate = (value: unknown) =>
    typeof value === 'number' ? { value: Math.abs(value) } : { issues: [{ message: 'no number' }] };
  const codec = json.of<unknown>({ '~standard': { validate } });
  const form = textFormOf(codec);
  assert.is(form?.toText(-3), text.decode(codec.encode(-3)));
  assert.equal([form?.fromText('-4'), form?.fromText('\ufeff5'), form?.toText('x')], [4, 5, undefined]);
  const isMismatch = (error: Error) => noValue(error) && /the stored value.*no number/.test(error.message);
  assert.throws(() => form?.fromText('"x"'), isMismatch);
  assert.is(textFormOf({ ...codec, decode: json.decode }), undefined);
  assert.is(textFormOf({ ...codec, encode: json.encode }), undefined);
});

test("a codec's schema runs once for a refused message, because it may draw a handler's random numbers", () => {
  let runs = 0;
  const codec = json.of<unknown>({ '~standard': { validate: () => ({ issues: [{ message: `run ${++runs}` }] }) } });
  assert.throws(() => typedProtocol({ codec }).encodeCommand('key', 1), /run 1/);
  assert.is(runs, 1);
});

test('a command schema that throws or rejects fails only its call', async () => {
  const encode = (validate: () => unknown) => () =>
    typedProtocol({ command: { '~standard': { validate } } }).encodeCommand('key', 1);
  const unhandled: unknown[] = [];
  const note = (error: unknown): number => unhandled.push(error);
  process.on('unhandledRejection', note);
  const throwing = encode(() => new URL('none'));
  // This is what Zod returns if a refinement throws.
  const rejecting = encode(async () => new URL('none'));
  assert.throws(throwing, (error: Error) => noValue(error) && error.cause instanceof TypeError);
  assert.throws(rejecting, noValue);
  await new Promise(setImmediate);
  process.off('unhandledRejection', note);
  assert.equal(unhandled, []);
});

test('each codec round-trips its values and rejects values of other types', () => {
  for (const one of ['Zoë', '\ufeffa', '']) assert.is(text.decode(text.encode(one)), one);
  assert.equal(bytes.decode(bytes.encode(Uint8Array.of(255, 0))), Uint8Array.of(255, 0));
  assert.equal(json.decode(json.encode({ a: [1, null] })), { a: [1, null] });
  assert.throws(() => text.encode(5 as unknown as string), noValue);
  assert.throws(() => bytes.encode('x' as unknown as Uint8Array), noValue);
  assert.throws(() => json.encode(undefined), noValue);
  assert.throws(() => json.decode(text.encode('{')), noValue);
});

test('a schema validates on write and on read', () => {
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
  assert.throws(() => json.of(late).encode(1), /synchronous schema/);
});

test("the longest matching prefix selects a key's codec, and a key without a match is rejected", () => {
  const find = codecByKey({ 'a/': text, 'a/b/': json });
  assert.is(find('a/x'), text);
  assert.is(find('a/b/x'), json);
  assert.throws(() => find('c'), /has no codec.*'a\/b\/', 'a\/'/);
  assert.is(codecByKey(bytes as never)('anything'), bytes);
});

const schemaOf = (validate: (value: never) => unknown): Schema<unknown> => ({
  '~standard': { validate: validate as (value: unknown) => unknown },
});

test('a transform is applied once, and a default is fixed when the value is written', () => {
  const cents = json.of(schemaOf((value: number) => ({ value: value * 100 })));
  assert.is(cents.decode(cents.encode(5)), 500);
  let next = 1;
  const numbered = json.of(schemaOf(({ id = next++ }: { id?: number }) => ({ value: { id } })));
  assert.is(written(numbered.encode({ unknown: true })), '{"id":1}');
});

test('a value that could not be read back is rejected, with the path of the field', () => {
  const issues = [{ message: 'expected a date', path: ['order', { key: 'at' }] }];
  const dated = json.of(schemaOf((value: unknown) => (value instanceof Date ? { value } : { issues })));
  assert.throws(() => dated.encode(new Date()), /could not be read back.*order\.at: expected a date/);
  assert.throws(() => json.of(schemaOf(() => Promise.reject(new Error('late')))).encode(1), noValue);
});

const parsing = (parse: (input: never) => unknown) =>
  json.of<unknown, unknown>({ '~standard': { validate: (input) => ({ value: parse(input as never) }) } });

test('an output whose content JSON drops is read back whole', () => {
  class Secret {
    readonly #text: string;
    constructor(text: unknown) {
      this.#text = typeof text === 'string' ? text : 'default';
    }
    get text() {
      return this.#text;
    }
  }
  const cases: [(input: never) => unknown, unknown, (read: never) => unknown][] = [
    [(record) => new Map(Object.entries(record)), { a: 1 }, (map) => Object.fromEntries(map)],
    [({ n }) => ({ n: new Map(Object.entries(n)) }), { n: { a: 1 } }, ({ n }) => ({ n: Object.fromEntries(n) })],
    [(list) => new Set(Array.isArray(list) ? list : []), ['a'], (set: Set<string>) => [...set]],
    [(text) => new Secret(text), 'kept', ({ text }) => text],
    [(time) => (typeof time === 'number' ? new Date(time) : time), 7, (date: Date) => date.getTime()],
  ];
  for (const [parse, input, asInput] of cases) {
    const codec = parsing(parse);
    assert.equal(asInput(codec.decode(codec.encode(input)) as never), input);
  }
});

test('a value whose content neither the input nor the output can keep is rejected', () => {
  const anything = parsing((input) => input);
  assert.throws(() => anything.encode({ tags: new Set(['a']) }), /JSON drops the content/);
  const lenient = parsing((input: unknown) => (input instanceof Map ? input : new Map()));
  assert.throws(() => lenient.encode(new Map([['a', 1]])), /JSON drops the content/);
});

test('unknown fields are still dropped from an output that JSON changes without losing content', () => {
  const codec = parsing(({ at, note }) => ({ at, note }));
  const stored = codec.encode({ at: -0, password: 'secret' });
  assert.is(text.decode(stored), '{"at":0}');
});

test('an instance is stored without unknown fields, unless it has private fields that would be lost', () => {
  class User {
    name: string;
    constructor({ name }: { name: string }) {
      this.name = name;
    }
  }
  class Account extends User {
    readonly #cents: number;
    constructor({ name, cents = 0 }: { name: string; cents?: number }) {
      super({ name });
      this.#cents = cents;
    }
    balance(): number {
      return this.#cents;
    }
  }
  assert.is(text.decode(parsing((input) => new User(input)).encode({ name: 'ann', password: 'x' })), '{"name":"ann"}');
  const accounts = parsing((input) => new Account(input));
  assert.is((accounts.decode(accounts.encode({ name: 'ann', cents: 5 })) as Account).balance(), 5);
});

test('text refuses a lone surrogate, except in a command that was logged under earlier rules', () => {
  assert.throws(() => text.encode('a\ud800'), /toWellFormed/);
  const before = enterJsonRules(RULES_08);
  try {
    assert.is(text.decode(text.encode('a\ud800')), 'a\ufffd');
  } finally {
    leaveJsonRules(before);
  }
});

test.run();
