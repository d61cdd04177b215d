/** Follows each piece of advice in the errors of the codecs. */
import { deepStrictEqual } from 'node:assert/strict';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Codec, json, type Schema, text } from '../../../../src/api/codecs/codecs.ts';
import { refuseJsonLoss } from '../../../../src/api/codecs/json-loss.ts';
import { enterJsonRules, leaveJsonRules } from '../../../../src/api/codecs/json-rules.ts';
import { structured } from '../../../../src/api/codecs/structured-codec.ts';
import { isTemporal } from '../../../../src/api/temporal.ts';
import { RULES_13 } from '../../../../src/base/rules.ts';
import { typedProtocol } from '../../../../src/wire/typed-protocol.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the values are of any type
type Any = any;

const test = suite('api/codecs/advice');
const schemaOf = (parse: (input: Any) => unknown): Schema<unknown> => ({
  '~standard': { validate: (value) => ({ value: parse(value) }) },
});
/** Deep equality does not look into Temporal values, nor take an invalid date for itself. */
const comparable = (part: unknown): unknown =>
  isTemporal(part) || part instanceof Date ? [part.constructor, String(part)] : part;
const keeps = (codec: Codec<Any>, part: unknown, expected = part): void =>
  deepStrictEqual(comparable(codec.decode(codec.encode([part]))[0]), comparable(expected));
const plainData = (part: Any): unknown => (part[Symbol.iterator] ? [...part] : { text: String(part) });

function errorOf(encode: () => unknown): string {
  try {
    encode();
  } catch (error) {
    return (error as Error).message;
  }
  throw new Error('The value was accepted.');
}

class Money {
  readonly #cents = 5;
  toString(): string {
    return `${this.#cents}`;
  }
}

const NOW = Temporal.ZonedDateTime.from('2027-03-01T09:30:00.000000007[Europe/Berlin]');
const PARTS: unknown[] = [
  ...[NOW, NOW.toInstant(), NOW.toPlainDate(), NOW.toPlainTime(), NOW.toPlainDateTime(), NOW.until(NOW)],
  ...[NOW.toPlainDate().toPlainYearMonth(), NOW.toPlainDate().toPlainMonthDay(), new Date(0), new Date(Number.NaN)],
  ...[new Map([[1, 2]]), new Set([1]), Uint8Array.of(1), Float32Array.of(1), new ArrayBuffer(1), new WeakMap()],
  ...[new URL('a:b'), /a/, new Error('no'), new Money(), { toJSON: () => 1 }, JSON.rawJSON('12345678901234567891')],
  ...[5n, Number.NaN, Number.POSITIVE_INFINITY, undefined, () => {}, Symbol('a')],
  ...[Object.assign([], { a: 1 }), { [Symbol('a')]: 1 }],
];

/** Each remedy, and what a user does about it. */
const REMEDIES: Record<string, (part: Any) => void> = {
  'Write the result of its toISOString()': (part) => keeps(json, part.toISOString()),
  'Write the result of its toJSON()': (part) => keeps(json, part.toJSON()),
  'Convert it to plain objects and arrays': (part) => keeps(json, plainData(part)),
  'Write it as a string': (part) => keeps(json, String(part)),
  'Write its text as a string': (part) => keeps(json, part.rawJSON),
  'Write null or a finite number': () => keeps(json, null),
  'Write null': () => keeps(json, null),
  'Remove it': () => json.encode([]),
  'Use an object': (part) => keeps(json, { ...part }),
  'Use strings as keys': () => keeps(json, { a: 1 }),
  'use the codec `structured` (only for new data)': (part) => keeps(structured, part),
  'use a schema that converts it': (part) => keeps(json.of(schemaOf(([one]) => [String(one)])), part, String(part)),
  'convert it in the handler instead of the schema': () =>
    typedProtocol({ command: schemaOf((input) => input) }).encodeCommand('k', ['text']),
};

const remediesIn = (message: string): string[] =>
  (/cannot keep\. (.*?)\.(?: A job is JSON.*)?$/.exec(message)?.[1] ?? message).split(/, (?:or )?/);

test('every remedy for a value, for the output of a schema and for a job works', () => {
  const followed = new Set<string>();
  for (const part of PARTS) {
    const ofValue = errorOf(() => json.encode([part]));
    const ofOutput = errorOf(() => typedProtocol({ command: schemaOf(() => [part]) }).encodeCommand('k', 0));
    const ofJob = errorOf(() => refuseJsonLoss([part], 'The job', 'job'));
    assert.not.match(ofJob, /structured|schema/, 'a job has neither');
    for (const remedy of [ofValue, ofOutput, ofJob].flatMap(remediesIn)) {
      assert.ok(remedy in REMEDIES, remedy);
      REMEDIES[remedy](part);
      followed.add(remedy);
    }
  }
  assert.equal([...followed].sort(), Object.keys(REMEDIES).sort());
});

test('structured is advised for every class that it keeps', () => {
  for (const part of [NOW, new Date(0), new Map(), new Set(), Uint8Array.of(1), 5n, Number.NaN])
    assert.match(
      errorOf(() => json.encode([part])),
      'structured',
    );
});

test('a schema that refuses the JSON form is told of structured only if that keeps the value', () => {
  for (const [part, parse, isKept] of [
    [NOW, Temporal.ZonedDateTime.from, true],
    [new URL('a:b'), (href: string) => new URL(href), false],
  ] as const) {
    const validate = (value: Any) => (typeof value[0] === 'object' ? { value } : { issues: [{ message: 'no' }] });
    const message = errorOf(() => json.of({ '~standard': { validate } }).encode([part]));
    assert.match(message, 'Use a schema that accepts the JSON form');
    keeps(json.of(schemaOf(([one]) => [parse(String(one))])), part);
    assert.is(message.includes('structured'), isKept);
  }
});

test('the remedies of text and structured work', () => {
  assert.match(
    errorOf(() => text.encode({} as Any)),
    'a codec such as `json`',
  );
  keeps(json, {});
  const half = 'a\ud800';
  assert.match(
    errorOf(() => text.encode(half)),
    /toWellFormed\(\), or use the codec `json`/,
  );
  assert.is(text.decode(text.encode(half.toWellFormed())), half.toWellFormed());
  keeps(json, half);
  assert.match(
    errorOf(() => structured.encode(new URL('a:b'))),
    'Convert it to plain data',
  );
  keeps(structured, plainData(new URL('a:b')));
});

test('the rules of 0.13 keep their verdicts and texts, which a handler can store', () => {
  const others = 'use a schema that converts it, or use the codec `structured` (only for new data).';
  const before = enterJsonRules(RULES_13);
  try {
    assert.is(text.decode(json.encode([JSON.rawJSON('12345678901234567891')])), '[12345678901234567891]');
    assert.equal(
      [/a/, new Date(Number.NaN), new Money()].map((part) => errorOf(() => refuseJsonLoss(part, 'The job', 'job'))),
      [
        `The job is a RegExp, which JSON cannot keep. Convert it to plain objects and arrays, ${others}`,
        `The job is a Date, which JSON cannot keep. Write the result of its toISOString(), ${others}`,
        'The job is a Money with hidden state, which JSON cannot keep. Convert it to plain objects and arrays, or use a schema that converts it.',
      ],
    );
    assert.is(
      errorOf(() => structured.encode(NOW)),
      'The codec `structured` cannot store an instance of ZonedDateTime. Convert it to plain data.',
    );
  } finally {
    leaveJsonRules(before);
  }
});

test.run();
