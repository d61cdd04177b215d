/**
 * A codec for values that JSON loses: maps, sets, dates, bigints, bytes and undefined. It has its own format because
 * replicas compare bytes, and the output of `v8.serialize` changes between versions. Equal values whose members were
 * added in the same order have equal bytes. A tag byte precedes each value; lengths and numbers are little-endian.
 *
 *   'm' count key value key value …        's' length UTF-8        'n' eight bytes        'i' four bytes        't' | 'f' | '0' | 'u'
 */
import { types } from 'node:util';
import { SynodError } from '../base/errors.ts';
import { type Codec, noValue } from './codecs.ts';

const DEPTH_MAX = 1000;
const NAN_BITS = 0x7ff8_0000_0000_0000n;
const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

class Writer {
  #bytes = new Uint8Array(256);
  #view = new DataView(this.#bytes.buffer);
  #at = 0;
  /**
   * The objects that contain the value being written. If one of them is visited again, the value has a circular
   * reference.
   */
  readonly #ancestors = new Set<object>();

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

  write(value: unknown, depth: number): this {
    if (depth > DEPTH_MAX) throw noValue('The value is nested deeper than 1,000 levels.');
    if (value === undefined) this.#tag('u');
    else if (value === null) this.#tag('0');
    else if (typeof value === 'boolean') this.#tag(value ? 't' : 'f');
    else if (typeof value === 'number') this.#number(value);
    else if (typeof value === 'string') this.#content('s', encoder.encode(value));
    else if (typeof value === 'bigint') this.#content('b', encoder.encode(String(value)));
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
    if (this.#ancestors.has(value)) throw noValue('The value contains itself. Remove the circular reference.');
    this.#ancestors.add(value);
    this.#members(value, depth);
    this.#ancestors.delete(value);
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
        const entries = Object.entries(value);
        this.#entries('o', entries.length, entries, depth);
      } else this.#members(inThisRealm(value, prototype), depth);
    }
  }

  #entries(tag: string, count: number, entries: Iterable<readonly [unknown, unknown]>, depth: number): void {
    this.#count(tag, count);
    for (const [key, value] of entries) this.write(key, depth).write(value, depth);
  }

  get bytes(): Uint8Array {
    return this.#bytes.slice(0, this.#at);
  }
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

class Reader {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  #skip(count: number): number {
    this.#at += count;
    return this.#at - count;
  }

  #content(): Uint8Array {
    const length = this.#view.getUint32(this.#skip(4), true);
    const at = this.#skip(length);
    if (this.#at > this.#bytes.length) throw new RangeError('too short');
    return this.#bytes.slice(at, this.#at);
  }

  #list(depth: number): unknown[] {
    const count = this.#view.getUint32(this.#skip(4), true);
    const items: unknown[] = [];
    for (let i = 0; i < count; i++) items.push(this.read(depth));
    return items;
  }

  #entries(depth: number): [unknown, unknown][] {
    const count = this.#view.getUint32(this.#skip(4), true);
    const entries: [unknown, unknown][] = [];
    for (let i = 0; i < count; i++) entries.push([this.read(depth), this.read(depth)]);
    return entries;
  }

  read(depth = 0): unknown {
    if (depth > DEPTH_MAX) throw new RangeError('too deep');
    const tag = String.fromCharCode(this.#view.getUint8(this.#skip(1)));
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
        return this.#view.getInt32(this.#skip(4), true);
      case 'n':
        return this.#view.getFloat64(this.#skip(8), true);
      case 's':
        return decoder.decode(this.#content());
      case 'y':
        return this.#content();
      default:
        return this.#readObject(tag, depth + 1);
    }
  }

  #readObject(tag: string, depth: number): unknown {
    switch (tag) {
      case 'b':
        return BigInt(decoder.decode(this.#content()));
      case 'd':
        return new Date(this.#view.getFloat64(this.#skip(8), true));
      case 'a':
        return this.#list(depth);
      case 'e':
        return new Set(this.#list(depth));
      case 'm':
        return new Map(this.#entries(depth));
      case 'o':
        return Object.fromEntries(this.#entries(depth));
      default:
        throw new RangeError(`unknown type tag '${tag}'`);
    }
  }
}

/**
 * Stores plain data including maps, sets, dates, bigints and bytes. It rejects cycles and instances of other classes.
 */
// biome-ignore lint/suspicious/noExplicitAny: reason: it takes values of any type
export const structured: Codec<any> = {
  encode: (value: unknown) => new Writer().write(value, 0).bytes,
  decode(value) {
    try {
      const reader = new Reader(value);
      const read = reader.read();
      if (!reader.isAtEnd) throw new RangeError('extra bytes follow the value');
      return read;
    } catch (cause) {
      if (cause instanceof SynodError) throw cause;
      throw noValue(`The stored value is not in the format of \`structured\`: ${String(cause)}`, { cause });
    }
  },
};
