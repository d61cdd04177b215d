/** Values as bytes and back: text, bytes and JSON, and which codec a key has. `structured` stands in a file of its own. */
import { SynodError } from '../base/errors.ts';
import { encodeUtf8 } from '../base/utf8.ts';

/** Both ways are synchronous and pure. */
export interface Codec<Value> {
  readonly encode: (value: Value) => Uint8Array;
  readonly decode: (bytes: Uint8Array) => Value;
}

/** Codecs by the prefix of a key. */
export interface CodecsByPrefix {
  // biome-ignore lint/suspicious/noExplicitAny: reason: codecs of any values stand side by side
  readonly [prefix: string]: Codec<any>;
}

/** The part of the Standard Schema interface that is used: zod, valibot, arktype and others have it. */
export interface Schema<Value> {
  readonly '~standard': {
    readonly types?: { readonly output: Value } | undefined;
    readonly validate: (value: unknown) => unknown;
  };
}

const decoder = new TextDecoder();
/** What was put is what comes back: a mark of the byte order at its beginning too. */
const exactDecoder = new TextDecoder('utf-8', { ignoreBOM: true });

export function noValue(message: string, options?: ErrorOptions): SynodError {
  return new SynodError('ERR_SYNOD_VALUE', message, options);
}

/** Strings as UTF-8. */
export const text: Codec<string> = {
  encode(value) {
    if (typeof value !== 'string') throw noValue('The codec `text` takes strings; give the store another one.');
    return encodeUtf8(value);
  },
  decode: (value) => exactDecoder.decode(value),
};

export const bytes: Codec<Uint8Array> = {
  encode(value) {
    if (!(value instanceof Uint8Array)) throw noValue('The codec `bytes` takes a Uint8Array.');
    return value;
  },
  decode: (value) => value,
};

function writeJson(value: unknown): Uint8Array {
  // It would be written as {}.
  if (value instanceof Promise) throw noValue('A promise is no value: await it first.');
  const written = stringify(value);
  if (written === undefined) throw noValue('JSON has no form for undefined, functions and symbols.');
  return encodeUtf8(written);
}

function stringify(value: unknown): string | undefined {
  try {
    return JSON.stringify(value);
  } catch (cause) {
    throw noValue(`The value has no form in JSON: ${String(cause)}`, { cause });
  }
}

function readJson(value: Uint8Array): unknown {
  try {
    return JSON.parse(decoder.decode(value));
  } catch (cause) {
    throw noValue(`What stands there is no JSON: ${String(cause)}`, { cause });
  }
}

function checked<Value>(schema: Schema<Value> | undefined, value: unknown): Value {
  if (schema === undefined) return value as Value;
  const result = schema['~standard'].validate(value) as { value?: Value; issues?: readonly { message: string }[] };
  if (result instanceof Promise) throw noValue('The schema answers later: a codec takes schemas that answer at once.');
  if (result.issues === undefined) return result.value as Value;
  throw noValue(`The value is not what its schema says: ${result.issues.map(({ message }) => message).join('; ')}`);
}

/** What `JSON.stringify` keeps: no dates, maps, bigints. `json.of<Cart>()` is the same for one type; `json.of(schema)` checks too. */
// biome-ignore lint/suspicious/noExplicitAny: reason: the values of JSON are of any type
export const json: Codec<any> & { of<Value>(schema?: Schema<Value>): Codec<Value> } = {
  encode: writeJson,
  decode: readJson,
  of: <Value>(schema?: Schema<Value>): Codec<Value> => ({
    encode: (value) => writeJson(checked(schema, value)),
    decode: (value) => checked(schema, readJson(value)),
  }),
};

/** The codec of each key: one for all, or by the longest prefix that the key has. */
export function codecByKey(codec: Codec<unknown> | CodecsByPrefix): (key: string) => Codec<unknown> {
  if (typeof codec.encode === 'function') return () => codec as Codec<unknown>;
  const codecs = Object.entries(codec as CodecsByPrefix).sort(([a], [b]) => b.length - a.length);
  if (codecs.length === 0 || codecs.some(([, one]) => typeof one?.encode !== 'function'))
    throw new SynodError('ERR_SYNOD_CONFIG', '`codec` is one such as `json`, or has one for each prefix of keys.');
  return (key) => {
    const found = codecs.find(([prefix]) => key.startsWith(prefix));
    if (found !== undefined) return found[1];
    const names = codecs.map(([prefix]) => `'${prefix}'`).join(', ');
    throw new SynodError(
      'ERR_SYNOD_KEY',
      `'${key}' has none of the prefixes that this store has codecs for: ${names}.`,
    );
  };
}
