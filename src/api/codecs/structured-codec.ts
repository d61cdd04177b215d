/**
 * A codec for values that JSON loses: maps, sets, dates, Temporal values, bigints, bytes and undefined. It has its own format
 * because replicas compare bytes, and the output of `v8.serialize` changes between versions. Equal values whose members were
 * added in the same order have equal bytes. A tag byte precedes each value; lengths and numbers are little-endian.
 *
 *   'm' count key value key value …        's' length UTF-8        'n' eight bytes        'i' four bytes        't' | 'f' | '0' | 'u'
 *   'T' length text, from TEMPORAL_VALUES_FROM on (api/temporal)
 */
import { types } from 'node:util';
import { SynodError } from '../../base/errors.ts';
import { readUtf8 } from '../../base/utf8.ts';
import { copyBytes } from '../calls.ts';
import { readTemporal, writeTemporal } from '../temporal.ts';
import { type Codec, notInFormat, noValue } from './codecs.ts';
import { temporalRules } from './json-rules.ts';
import { addProperty, SHORT_STRING_LENGTH, setProperty, shortString } from './small-json.ts';

const DEPTH_MAX = 1000;
const NAN_BITS = 0x7ff8_0000_0000_0000n;
/** A writer's buffer has this size at first, and is dropped after use if it has grown. */
const KEPT_BYTES = 1 << 16;
const CACHED_VIEW_BYTES = 1024;
/** For ASCII strings up to this length, a loop is faster than `encodeInto`. */
const LOOP_LENGTH_MAX = 64;
const CACHED_NAMES = 256;
/** Objects that serve as maps have ever new names, so only one miss in this many replaces a cached name. */
const REPLACED_EVERY = 61;
const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

class Writer {
  #bytes = new Uint8Array(KEPT_BYTES);
  #view = new DataView(this.#bytes.buffer);
  #at = 0;
  /**
   * The objects that contain the value being written. If one of them is visited again, the value has a circular
   * reference.
   */
  readonly #ancestors: object[] = [];
  readonly #views = new Array<Uint8Array | undefined>(CACHED_VIEW_BYTES + 1).fill(undefined);

  get hasGrown(): boolean {
    return this.#bytes.length > KEPT_BYTES;
  }

  /** Returns the bytes of `value`, which are valid until the next call. */
  encode(value: unknown): Uint8Array {
    this.#at = 0;
    this.write(value, 0);
    const length = this.#at;
    if (length > CACHED_VIEW_BYTES) return this.#bytes.subarray(0, length);
    this.#views[length] ??= this.#bytes.subarray(0, length);
    return this.#views[length];
  }

  #reserve(count: number): number {
    const at = this.#at;
    this.#at += count;
    if (this.#at > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(2 * this.#bytes.length, this.#at));
      grown.set(this.#bytes);
      this.#bytes = grown;
      this.#view = new DataView(grown.buffer);
    }
    return at;
  }

  #tag(tag: string): void {
    const at = this.#reserve(1);
    this.#bytes[at] = tag.charCodeAt(0);
  }

  #count(tag: string, count: number): void {
    this.#tag(tag);
    const at = this.#reserve(4);
    this.#view.setUint32(at, count, true);
  }

  #double(tag: string, value: number): void {
    this.#tag(tag);
    const at = this.#reserve(8);
    this.#view.setFloat64(at, value, true);
    // Write NaN with one fixed bit pattern. Processors and compilers choose different patterns, but all replicas must
    // produce the same bytes.
    if (Number.isNaN(value)) this.#view.setBigUint64(at, NAN_BITS, true);
  }

  #content(tag: string, content: Uint8Array): void {
    this.#count(tag, content.length);
    const at = this.#reserve(content.length);
    this.#bytes.set(content, at);
  }

  #text(tag: string, text: string): void {
    this.#count(tag, 0);
    const at = this.#reserve(text.length);
    const bytes = this.#bytes;
    let length = 0;
    if (text.length <= LOOP_LENGTH_MAX)
      for (; length < text.length && text.charCodeAt(length) < 0x80; length++)
        bytes[at + length] = text.charCodeAt(length);
    if (length < text.length) {
      length = Buffer.byteLength(text);
      this.#reserve(length - text.length);
      encoder.encodeInto(text, this.#bytes.subarray(at));
    }
    this.#view.setUint32(at - 4, length, true);
  }

  write(value: unknown, depth: number): this {
    if (depth > DEPTH_MAX) throw noValue('The value is nested deeper than 1,000 levels.');
    if (value === undefined) this.#tag('u');
    else if (value === null) this.#tag('0');
    else if (typeof value === 'boolean') this.#tag(value ? 't' : 'f');
    else if (typeof value === 'number') this.#number(value);
    else if (typeof value === 'string') this.#text('s', value);
    else if (typeof value === 'bigint') this.#text('b', String(value));
    else if (typeof value === 'object') this.#object(value, depth + 1);
    else throw noValue(`The codec \`structured\` cannot store a ${typeof value}.`);
    return this;
  }

  #number(value: number): void {
    if ((value | 0) === value && !Object.is(value, -0)) {
      this.#tag('i');
      const at = this.#reserve(4);
      this.#view.setInt32(at, value, true);
    } else this.#double('n', value);
  }

  #object(value: object, depth: number): void {
    if (this.#ancestors.includes(value)) throw noValue('The value contains itself. Remove the circular reference.');
    this.#ancestors.push(value);
    this.#members(value, depth);
    this.#ancestors.pop();
  }

  #members(value: object, depth: number): void {
    if (value instanceof Uint8Array) this.#content('y', value);
    else if (value instanceof Date) this.#double('d', value.getTime());
    else if (value instanceof Map) this.#entries('m', value.size, value, depth);
    else if (Array.isArray(value) || value instanceof Set) {
      const items = [...value];
      this.#count(Array.isArray(value) ? 'a' : 'e', items.length);
      for (const item of items) this.write(item, depth);
    } else {
      const prototype = Object.getPrototypeOf(value);
      if (prototype === Object.prototype || prototype === null) {
        const names = Object.keys(value);
        this.#count('o', names.length);
        for (const name of names) this.write(name, depth).write((value as Record<string, unknown>)[name], depth);
      } else this.#instance(value, prototype, depth);
    }
  }

  #instance(value: object, prototype: object, depth: number): void {
    const temporal = temporalRules.areOld ? undefined : writeTemporal(value);
    if (temporal === undefined) this.#members(inThisRealm(value, prototype), depth);
    else this.#text('T', temporal);
  }

  #entries(tag: string, count: number, entries: Iterable<readonly [unknown, unknown]>, depth: number): void {
    this.#count(tag, count);
    for (const [key, value] of entries) this.write(key, depth).write(value, depth);
  }
}

/** The writer that the next call uses. It is absent during a call, because a getter in the value may encode too. */
let idleWriter: Writer | undefined;

/** Returns the same bytes as `structured.encode` without allocating them. They are valid until the next call. */
export function writeStructured(value: unknown): Uint8Array {
  const writer = idleWriter ?? new Writer();
  idleWriter = undefined;
  const bytes = writer.encode(value);
  if (!writer.hasGrown) idleWriter = writer;
  return bytes;
}

/**
 * Returns a shallow copy of a value whose built-in class belongs to another realm, and throws for any other class. Under
 * Jest, Node.js itself returns such values, for example from `structuredClone` and `response.json()`.
 */
function inThisRealm(value: object, prototype: object): object {
  if (types.isUint8Array(value)) return new Uint8Array(value);
  if (types.isDate(value)) return new Date(value.getTime());
  if (types.isMap(value)) return new Map(value);
  if (types.isSet(value)) return new Set(value);
  if (Object.getPrototypeOf(prototype) === null && prototype.constructor?.name === 'Object') return { ...value };
  throw noValue(
    `The codec \`structured\` cannot store an instance of ${value.constructor?.name}. Convert it to plain data.`,
  );
}

/** Old rules must fail as 0.13 does, whose text a handler can see. */
const EARLY_TEMPORAL = new RangeError("unknown type tag 'T'");

/** True if `structured` could not decode a value only because it has a Temporal value, and the rules are too old. */
export const isEarlyTemporal = (error: unknown): boolean => (error as Error | undefined)?.cause === EARLY_TEMPORAL;

const double = new DataView(new ArrayBuffer(8));
/** Recently read property names, indexed by their hash. V8 has interned them already. */
const names = new Array<string>(CACHED_NAMES).fill('');
let misses = 0;

class Reader {
  readonly #bytes: Uint8Array;
  readonly #end: number;
  #at: number;

  constructor(bytes: Uint8Array, from: number, to: number) {
    this.#bytes = bytes;
    this.#at = from;
    this.#end = to;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#end;
  }

  #skip(count: number): number {
    if (count > this.#end - this.#at) throw new RangeError('too short');
    this.#at += count;
    return this.#at - count;
  }

  #int(): number {
    const bytes = this.#bytes;
    const at = this.#skip(4);
    return bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16) | (bytes[at + 3] << 24);
  }

  #double(): number {
    double.setInt32(0, this.#int(), true);
    double.setInt32(4, this.#int(), true);
    return double.getFloat64(0, true);
  }

  #content(): Uint8Array {
    const length = this.#int() >>> 0;
    return copyBytes(this.#bytes, this.#skip(length), length);
  }

  #text(): string {
    const bytes = this.#bytes;
    const length = this.#int() >>> 0;
    const at = this.#skip(length);
    let all = 0;
    for (let i = at; i < at + length; i++) all |= bytes[i];
    if (all >= 0x80) return decoder.decode(copyBytes(bytes, at, length));
    return length <= SHORT_STRING_LENGTH ? shortString(bytes, at, length) : readUtf8(bytes, at, at + length);
  }

  /** Reads the next value if it is a cached name. */
  #cachedName(slot: number): string | undefined {
    const bytes = this.#bytes;
    const name = names[slot];
    const at = this.#at + 5;
    if (name === '' || at + name.length > this.#end || bytes[at - 5] !== 0x73 || bytes[at - 4] !== name.length)
      return undefined;
    if ((bytes[at - 3] | bytes[at - 2] | bytes[at - 1]) !== 0) return undefined;
    for (let i = 0; i < name.length; i++) if (bytes[at + i] !== name.charCodeAt(i)) return undefined;
    this.#at = at + name.length;
    return name;
  }

  #plainObject(depth: number): object {
    const bytes = this.#bytes;
    const object: Record<string, unknown> = {};
    for (let index = 0, count = this.#int() >>> 0; index < count; index++) {
      const at = this.#at;
      const slot = (31 * bytes[at + 1] + 7 * bytes[at + 5] + bytes[at + 4 + bytes[at + 1]]) & (CACHED_NAMES - 1);
      const cached = this.#cachedName(slot);
      if (cached !== undefined) {
        setProperty(object, index, cached, this.read(depth));
        continue;
      }
      const name = this.read(depth) as string;
      misses = (misses + 1) % REPLACED_EVERY;
      const isDue = misses === 0 || names[slot] === '';
      // A cached name is assigned, so it must not be one of Object.prototype.
      if (isDue && typeof name === 'string' && /^[ -~]{1,64}$/.test(name) && !(name in Object.prototype))
        [names[slot]] = Object.keys({ [name]: 0 });
      addProperty(object, name, this.read(depth));
    }
    return object;
  }

  #list(depth: number): unknown[] {
    const count = this.#int() >>> 0;
    const items: unknown[] = [];
    for (let i = 0; i < count; i++) items.push(this.read(depth));
    return items;
  }

  #entries(depth: number): [unknown, unknown][] {
    const count = this.#int() >>> 0;
    const entries: [unknown, unknown][] = [];
    for (let i = 0; i < count; i++) entries.push([this.read(depth), this.read(depth)]);
    return entries;
  }

  read(depth = 0): unknown {
    if (depth > DEPTH_MAX) throw new RangeError('too deep');
    const tag = String.fromCharCode(this.#bytes[this.#skip(1)]);
    switch (tag) {
      case 'u':
        return undefined;
      case '0':
        return null;
      case 't':
        return true;
      case 'f':
        return false;
      case 'i':
        return this.#int();
      case 'n':
        return this.#double();
      case 's':
        return this.#text();
      case 'y':
        return this.#content();
      default:
        return this.#readObject(tag, depth + 1);
    }
  }

  #readObject(tag: string, depth: number): unknown {
    switch (tag) {
      case 'b':
        return BigInt(this.#text());
      case 'd':
        return new Date(this.#double());
      case 'a':
        return this.#list(depth);
      case 'e':
        return new Set(this.#list(depth));
      case 'm':
        return new Map(this.#entries(depth));
      case 'o':
        return this.#plainObject(depth);
      case 'T':
        if (temporalRules.areOld) throw EARLY_TEMPORAL;
        return readTemporal(this.#text());
      default:
        throw new RangeError(`unknown type tag '${tag}'`);
    }
  }
}

/** Decodes `bytes[from, to)` in place. The result keeps no view of `bytes`. */
export function readStructured(bytes: Uint8Array, from: number, to: number): unknown {
  try {
    const reader = new Reader(bytes, from, to);
    const read = reader.read();
    if (!reader.isAtEnd) throw new RangeError('extra bytes follow the value');
    return read;
  } catch (cause) {
    if (cause instanceof SynodError) throw cause;
    throw notInFormat('in the format of `structured`', cause);
  }
}

/**
 * Stores plain data including maps, sets, dates, Temporal values, bigints and bytes. It rejects cycles and instances of
 * other classes.
 */
// biome-ignore lint/suspicious/noExplicitAny: reason: it takes values of any type
export const structured: Codec<any> = {
  encode(value: unknown) {
    const bytes = writeStructured(value);
    return copyBytes(bytes, 0, bytes.length);
  },
  decode: (value) => readStructured(value, 0, value?.length),
};

/** Encodes a value with any codec. The bytes are valid only until the next value is encoded. */
export function encodeBriefly(codec: Codec<unknown>, value: unknown): Uint8Array {
  return codec.encode === structured.encode ? writeStructured(value) : codec.encode(value);
}
