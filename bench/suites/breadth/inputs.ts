/** The keys, values and codecs of the suite `breadth`, which follow from a case's input and the seed. */
import { bytes, type Codec, json, type Schema, structured, text } from '../../../src/index.ts';

export interface Input {
  /** The bytes of a value. */
  size: number;
  /** The keys of the store, or the entries of a batch or a list. */
  count: number;
  shards: number;
  /** The watches or subscriptions of each key. */
  watchers: number;
  codec: 'text' | 'bytes' | 'json' | 'structured' | 'schema';
  shape: 'records' | 'dictionary';
  seed: number;
  /** Separates the keys of the cases that share a cluster. */
  prefix: string;
}

export const DEFAULT_INPUT = {
  ...{ size: 64, count: 128, shards: 4, watchers: 1 },
  ...({ codec: 'text', shape: 'records' } as const),
};
export const LARGE_VALUE = { size: 65_536 };
export const HOUR_MS = 3_600_000;

export const callersOf = ({ size }: Input): number => (size < LARGE_VALUE.size ? 64 : 8);
export const keyOf = (n: number): string => `key/${String(n).padStart(7, '0')}`;

const WORDS = ['lamp', 'desk', 'chair', 'paper', 'window', 'garden', 'silver', 'river', 'orange', 'ticket'];

function randomOf(seed: number): (below: number) => number {
  let state = Math.imul(seed, 2654435761) | 1;
  return (below) => {
    state = (Math.imul(state, 1103515245) + 12345) | 0;
    return (state >>> 8) % below;
  };
}

export function textOf({ size, seed }: Input): string {
  const random = randomOf(seed);
  const words = Array.from({ length: size / 4 + 1 }, () => WORDS[random(WORDS.length)]);
  // The conversion flattens the string.
  return Buffer.from(words.join(' ').slice(0, size)).toString();
}

export interface Document {
  turn: number;
  items: object;
}

/** Returns an object whose JSON text has about `size` bytes. */
export function documentOf({ size, shape, seed }: Input): Document {
  const random = randomOf(seed);
  const members: [string, object][] = [];
  for (let length = 20; length < size;) {
    const [id, name] = [`id-${random(1e7).toString(16)}`, WORDS[random(WORDS.length)]];
    const fields = { name, quantity: 1 + random(9), price: random(1e5) / 100 };
    members.push([id, shape === 'records' ? { id, ...fields } : fields]);
    length += JSON.stringify({ id, ...fields }).length;
  }
  return { turn: 0, items: shape === 'records' ? members.map(([, one]) => one) : Object.fromEntries(members) };
}

function copyOf(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(copyOf);
  const copy: Record<string, unknown> = {};
  for (const name in value) copy[name] = copyOf(value[name as keyof object]);
  return copy;
}

/** It does the least that a real schema does, which is to copy the value. */
const SCHEMA: Schema<unknown> = { '~standard': { validate: (value) => ({ value: copyOf(value) }) } };

/** A value, Synod's codec for it, and the floor's way to and from bytes. */
export interface Form {
  value: unknown;
  codec: Codec<unknown>;
  encode(value: unknown): Buffer;
  decode(stored: Buffer): unknown;
}

export function formOf(input: Input): Form {
  const copy = (value: unknown): Buffer => Buffer.from(value as string);
  const encode = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));
  const decode = (stored: Buffer): unknown => JSON.parse(stored.toString());
  switch (input.codec) {
    case 'text':
      return { value: textOf(input), codec: text as Codec<unknown>, encode: copy, decode: (one) => one.toString() };
    case 'bytes':
      return { value: copy(textOf(input)), codec: bytes as Codec<unknown>, encode: copy, decode: copy };
    case 'schema':
      return {
        ...{ value: documentOf(input), codec: json.of(SCHEMA) },
        ...{ encode: (value) => encode(copyOf(value)), decode: (stored) => copyOf(decode(stored)) },
      };
    default:
      return { value: documentOf(input), codec: input.codec === 'json' ? json : structured, encode, decode };
  }
}
