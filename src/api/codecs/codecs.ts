/** The built-in codecs `text`, `bytes` and `json`, and the choice of a codec by key prefix. */

import { isDeepStrictEqual } from 'node:util';
import { type SchemaIssue, SynodError } from '../../base/errors.ts';
import { isPromise } from '../../base/promises.ts';
import { encodeUtf8 } from '../../base/utf8.ts';
import { copyPlainJson, hasUncopied, isSameJson } from './json-copy.ts';
import {
  hasPrivateFields,
  isInstance,
  JSON_DEPTH_MAX,
  refuseJsonLoss,
  refuseUnrestored,
  suitsStructured,
} from './json-loss.ts';
import { jsonRules } from './json-rules.ts';

/**
 * Converts values to bytes and back. Both functions must be synchronous and free of side effects.
 *
 * @typeParam Value The type that reads return.
 * @typeParam Input The type that writes accept. It differs from `Value` for a schema with a transform or a default.
 */
export interface Codec<Value, Input = Value> {
  /** Returns the bytes to store for a value. It throws if the value cannot be stored. */
  readonly encode: (value: Input) => Uint8Array;
  /** Returns the value that stored bytes stand for. */
  readonly decode: (bytes: Uint8Array) => Value;
}

/** Maps key prefixes to codecs. The longest prefix that matches a key is used. */
export interface CodecsByPrefix {
  // biome-ignore lint/suspicious/noExplicitAny: reason: each prefix has its own value type
  readonly [prefix: string]: Codec<any>;
}

/** The part of the Standard Schema interface that `json.of` uses. Zod, Valibot, ArkType and others implement it. */
export interface Schema<Value, Input = unknown> {
  /** The property under which a schema library offers the standard interface. */
  readonly '~standard': {
    /** The schema's types. They exist only for the compiler. */
    readonly types?:
      | {
          /** The type that the schema accepts. */
          readonly input?: Input;
          /** The type that validation yields. */
          readonly output: Value;
        }
      | undefined;
    /** Returns `{ value }` or `{ issues }`. Synod rejects a schema that returns a promise. */
    readonly validate: (value: unknown) => unknown;
  };
}

interface Issue {
  message: string;
  path?: readonly (PropertyKey | { key: PropertyKey })[];
}

type Validation = { value: unknown; issues?: undefined } | { issues: readonly Issue[] };

const ISSUES_SHOWN_MAX = 10;
const decoder = new TextDecoder();
/** A UTF-8 decoder that keeps a leading byte order mark, because that character is part of the stored string. */
const exactDecoder = new TextDecoder('utf-8', { ignoreBOM: true });

export function noValue(message: string, options?: ErrorOptions): SynodError {
  return new SynodError('ERR_SYNOD_VALUE', message, options);
}

/** Stores strings as UTF-8. This is the default codec. It refuses a lone surrogate, which UTF-8 cannot hold. */
export const text: Codec<string> = {
  encode(value) {
    if (typeof value !== 'string')
      throw noValue(
        `The codec \`text\` takes strings, got ${typeof value}. Open the store with a codec such as \`json\`.`,
      );
    if (value.isWellFormed() || jsonRules.areOld) return encodeUtf8(value);
    throw noValue(
      'The string has a lone surrogate, such as half of an emoji, which the codec `text` cannot keep. Write the result of its toWellFormed(), or use the codec `json`.',
    );
  },
  decode: (value) => exactDecoder.decode(value),
};

/** Stores a `Uint8Array` as it is. */
export const bytes: Codec<Uint8Array> = {
  encode(value) {
    if (!(value instanceof Uint8Array)) throw noValue(`The codec \`bytes\` takes a Uint8Array, got ${typeof value}.`);
    return value;
  },
  decode: (value) => value,
};

/** Returns the JSON text of a value, whatever that loses. */
export function stringify(value: unknown): string {
  // Reject a promise that the caller forgot to await, because JSON.stringify would silently write it as {}.
  if (isPromise(value)) throw noValue('The value is a promise. Await it first.');
  let written: string | undefined;
  try {
    written = JSON.stringify(value);
  } catch (cause) {
    throw noValue(`The value cannot be written as JSON: ${String(cause)}`, { cause });
  }
  if (written === undefined) throw noValue(`A value of type ${typeof value} cannot be written as JSON.`);
  return written;
}

/** Returns the JSON text of a value that JSON reads back. `what` names the value at the start of an error's message. */
export function exactJson(value: unknown, what: string, isSchemaOutput = false): string {
  refuseJsonLoss(value, what, isSchemaOutput ? 'schemaOutput' : 'value');
  return stringify(value);
}

/** Returns the text that the codec `json` writes. */
export const jsonText = (value: unknown): string =>
  jsonRules.areOld ? stringify(value) : exactJson(value, 'The value');

/** Returns a built-in codec's error for unreadable bytes. Only its `cause` may quote them, and callers say whose they are. */
export function notInFormat(format: string, cause: unknown): SynodError {
  const text = jsonRules.areOld
    ? `The stored value is not ${format}: ${String(cause)}`
    : `The bytes are not ${format}.`;
  return noValue(text, { cause });
}

/** Adds to a codec's error what was being decoded, such as 'the command'. */
export function cannotDecode(subject: string, cause: unknown): SynodError {
  const error = noValue(`Cannot decode ${subject}. ${(cause as Error)?.message ?? cause}`, { cause });
  if (cause instanceof SynodError && cause.issues !== undefined) error.issues = cause.issues;
  return error;
}

/** Decodes `bytes`, and names them in an error. */
export function decodeNamed<Value>(codec: Codec<Value>, bytes: Uint8Array, subject: string): Value {
  try {
    return codec.decode(bytes);
  } catch (cause) {
    throw cannotDecode(subject, cause);
  }
}

function readJson(value: Uint8Array): unknown {
  try {
    return JSON.parse(decoder.decode(value));
  } catch (cause) {
    throw notInFormat('JSON', cause);
  }
}

/**
 * True for the errors of a schema. Not all have `issues`, and a machine's codec may come from another release, so each of
 * their messages in this file must name the schema.
 */
export function isSchemaError(error: unknown): boolean {
  return error instanceof SynodError && error.code === 'ERR_SYNOD_VALUE' && error.message.includes('schema');
}

/** Throws ERR_SYNOD_VALUE if the schema returns a promise. Zod also does that if a transform or refinement throws. */
export function validate(schema: Schema<unknown>, value: unknown): Validation {
  const result = schema['~standard'].validate(value) as Validation | PromiseLike<Validation>;
  if (!('then' in result)) return result;
  // The schema returned a promise, which this function will not await. Attach a handler so that a failure of that
  // promise does not become an unhandled rejection.
  result.then(undefined, () => {});
  throw noValue(
    'The schema is asynchronous, or one of its transforms or refinements threw. Use a synchronous schema that reports issues.',
  );
}

/** Returns the error for a value that does not match a schema. Its `issues` are plain data, so a node can send them. */
export function schemaMismatch(text: string, issues: readonly Issue[]): SynodError {
  const error = noValue(`${text}: ${describeIssues(issues)}`);
  error.issues = Array.from(issues, ({ message, path }): SchemaIssue => {
    const keys = path && Array.from(path, (part) => (typeof part === 'object' ? part.key : part));
    return { message, ...(keys && { path: keys.map((key) => (typeof key === 'number' ? key : String(key))) }) };
  });
  return error;
}

function describeIssues(issues: readonly Issue[]): string {
  const described = Array.from(issues)
    .slice(0, ISSUES_SHOWN_MAX)
    .map(({ message, path = [] }) => {
      const field = Array.from(path, (part) => String(typeof part === 'object' ? part.key : part)).join('.');
      return field === '' ? message : `${field}: ${message}`;
    });
  return described.join('; ');
}

function parse(schema: Schema<unknown>, value: unknown): unknown {
  const result = validate(schema, value);
  if (result.issues === undefined) return result.value;
  throw schemaMismatch('The value does not match the schema', result.issues);
}

/** A value's JSON text, and what a reader with the schema gets from that text. */
interface RoundTrip {
  written: string;
  read: unknown;
}

/** Returns undefined unless the schema accepts the JSON form of its own `output`, and then yields the same JSON. */
function stableRoundTrip(schema: Schema<unknown>, output: unknown): RoundTrip | undefined {
  try {
    const written = stringify(output);
    const read = parse(schema, JSON.parse(written));
    return stringify(read) === written ? { written, read } : undefined;
  } catch {
    return undefined;
  }
}

/** True if `output` is plain data that its schema leaves unchanged, as nearly all is. That needs no text to prove. */
function isPlainAndStable(schema: Schema<unknown>, output: unknown): boolean {
  try {
    const copy = copyPlainJson(output);
    return copy !== undefined && !hasUncopied(output) && isSameJson(output, parse(schema, copy));
  } catch {
    return false;
  }
}

/** Returns the objects in `value` that JSON writes by their public fields although they are not plain data. */
function instancesIn(value: unknown, found: object[] = []): object[] {
  if (typeof value !== 'object' || value === null || 'toJSON' in value) return found;
  if (!Array.isArray(value) && isInstance(value)) found.push(value);
  for (const member of Object.values(value)) instancesIn(member, found);
  return found;
}

/** True if an instance may have state that neither JSON nor a comparison sees: it has private fields, or no others. */
function mayHideState(instance: object): boolean {
  return hasPrivateFields(Object.getPrototypeOf(instance)) || Object.keys(instance).length === 0;
}

/** True if JSON writes `{}` for an object with content, such as a Map or an instance with only private fields. */
function dropsContent(value: unknown): boolean {
  return instancesIn(value).some((one) => Object.keys(one).length === 0 && (one as Set<unknown>).size !== 0);
}

/**
 * Returns the JSON text to store for a value that has a schema. Every read passes the stored value through the schema
 * again. The schema's output is stored if it survives that, which persists defaults and drops unknown fields. Otherwise
 * the input is stored, so that the reader sees a transform applied exactly once.
 */
function stringifyWith(schema: Schema<unknown>, input: unknown): string {
  const output = parse(schema, input);
  if (isPlainAndStable(schema, output)) return JSON.stringify(output);
  const stable = stableRoundTrip(schema, output);
  const isExact =
    stable !== undefined && isDeepStrictEqual(stable.read, output) && !instancesIn(output).some(mayHideState);
  const written = isExact ? stable.written : secondChoice(schema, input, output, stable);
  if (jsonRules.areOld) return written;
  if (!isExact) refuseUnrestored(output, parse(schema, JSON.parse(written)));
  // A shorter text cannot be nested too deeply.
  if (written.length > 2 * JSON_DEPTH_MAX) refuseJsonLoss(JSON.parse(written), 'The value');
  return written;
}

/** Chooses between the JSON of the input and that of the output, if the output is not certain to be read back. */
function secondChoice(schema: Schema<unknown>, input: unknown, output: unknown, stable: RoundTrip | undefined): string {
  // An output that changes only as JSON changes it, such as by losing an undefined field, is the fallback.
  const fallback = stable === undefined || dropsContent(output) ? undefined : stable.written;
  let written: string;
  try {
    written = stringify(input);
  } catch (error) {
    if (fallback === undefined) throw error;
    return fallback;
  }
  const result = validate(schema, JSON.parse(written));
  const isLossless = !dropsContent(input);
  if (result.issues === undefined && isLossless && isDeepStrictEqual(result.value, output)) return written;
  if (fallback !== undefined) return fallback;
  if (result.issues === undefined && (isLossless || (!dropsContent(output) && isDeepStrictEqual(result.value, output))))
    return written;
  const reason =
    result.issues === undefined
      ? 'JSON drops the content of a Map, a Set or a class instance in it'
      : `its JSON form does not match the schema: ${describeIssues(result.issues)}`;
  const other = suitsStructured(output) ? ', or the codec `structured`' : '';
  throw noValue(
    `The value could not be read back, because ${reason}. Use a schema that accepts the JSON form, such as z.coerce.date()${other}.`,
  );
}

/** What a JSON codec does apart from converting between text and bytes. */
export interface JsonSteps {
  readonly codec: Codec<unknown>;
  readonly write: (value: unknown) => string;
  /** Turns parsed JSON into the value that a read returns. */
  readonly check: (parsed: unknown) => unknown;
}

/** The steps of each codec that has a schema, by its `encode`. */
export const schemaSteps = new WeakMap<Codec<unknown>['encode'], JsonSteps>();

/**
 * Returns a JSON codec for one type. With a schema, every write and every read is validated.
 *
 * @param schema A synchronous Standard Schema. Writes take its input type, and reads return its output type.
 * @throws {SynodError} `ERR_SYNOD_VALUE`, from a write or read: the value or its JSON form does not match the schema.
 * @example
 * const carts = kv(cluster, { codec: json.of(z.object({ items: z.array(z.string()) })) });
 */
function jsonOf<Value, Input>(schema: Schema<Value, Input>): Codec<Value, Input>;
function jsonOf<Value>(schema?: Schema<Value>): Codec<Value>;
function jsonOf(...given: [schema?: Schema<unknown> | undefined]): Codec<unknown> {
  const [schema] = given;
  // A schema that is present but undefined usually comes from a failed lookup.
  if (schema === undefined && (given.length === 0 || jsonRules.areOld))
    return { encode: json.encode, decode: readJson };
  if (typeof schema?.['~standard']?.validate !== 'function')
    throw new SynodError('ERR_SYNOD_CONFIG', 'Invalid schema: json.of takes a Standard Schema, such as one of Zod.');
  const encode = (value: unknown): Uint8Array => encodeUtf8(stringifyWith(schema, value));
  const decode = (value: Uint8Array): unknown => parse(schema, readJson(value));
  schemaSteps.set(encode, {
    codec: { encode, decode },
    write: (value) => stringifyWith(schema, value),
    check: (value) => parse(schema, value),
  });
  return { encode, decode };
}

/**
 * Stores values as JSON, and refuses those that it would not read back. Use `structured` for dates, Temporal values,
 * maps, sets and bigints.
 */
// biome-ignore lint/suspicious/noExplicitAny: reason: JSON values are of any type
export const json: Codec<any> & {
  /** Returns a JSON codec for one type. With a schema, every write and every read is validated. */
  of: typeof jsonOf;
} = {
  encode: (value) => encodeUtf8(jsonText(value)),
  decode: readJson,
  of: jsonOf,
};

const isCodec = (codec: unknown): codec is Codec<unknown> => typeof (codec as Codec<unknown>)?.encode === 'function';

/**
 * Returns a function that finds the codec for a key by the longest matching prefix. That function throws ERR_SYNOD_KEY
 * if no prefix matches.
 */
export function codecByKey(codec: Codec<unknown> | CodecsByPrefix): (key: string) => Codec<unknown> {
  if (isCodec(codec)) return () => codec;
  const codecs = Object.entries(codec ?? {}).sort(([a], [b]) => b.length - a.length);
  if (codecs.length === 0 || !codecs.every(([, one]) => isCodec(one)))
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      'Invalid codec: expected a codec such as `json`, or an object with a codec for each key prefix.',
    );
  return (key) => {
    const found = codecs.find(([prefix]) => key.startsWith(prefix));
    if (found !== undefined) return found[1];
    const names = codecs.map(([prefix]) => `'${prefix}'`).join(', ');
    throw new SynodError('ERR_SYNOD_KEY', `The key '${key}' has no codec. This store has codecs for ${names}.`);
  };
}
