/**
 * Reads and writes small JSON values directly as bytes. For the commands, replies and stored values of a typical machine,
 * that takes about half the time of `JSON.parse` or `JSON.stringify` plus the UTF-8 conversion. It handles common JSON
 * without white space, of at most SMALL_JSON_BYTES. For anything else, callers fall back to those two functions.
 */

import { encodeUtf8, readUtf8 } from '../../base/utf8.ts';
import { isRefusedEmpty } from './json-loss.ts';
import { knownName, type Name, NO_NAME, slotAfter, successors } from './json-names.ts';
import { jsonRules } from './json-rules.ts';

/** The longest JSON text that this file handles. */
export const SMALL_JSON_BYTES = 1024;
/** Up to this length, little work is lost if a text is left to the fallback after all. */
const TINY_JSON_BYTES = 192;

const QUOTE = 0x22;
const COMMA = 0x2c;
const MINUS = 0x2d;
const POINT = 0x2e;
const ZERO = 0x30;
const COLON = 0x3a;
const OPEN_ARRAY = 0x5b;
const BACKSLASH = 0x5c;
const CLOSE_ARRAY = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;
/** Integers of up to this many digits are exact in a double. */
const DIGITS_MAX = 15;
/** Integers of up to this many digits have 31 bits. */
const COUNT_DIGITS_MAX = 9;
export const INTEGER_BYTES_MAX = 11;
const POWERS_OF_TEN = Float64Array.from({ length: DIGITS_MAX + 1 }, (_, power) => Number(`1e${power}`));
/** After a failure with a text that is not tiny, this many such texts are left to `JSON.parse`. */
const SKIPPED_TEXTS = 16;
const VIEWED_BYTES_MIN = 1 << 16;
const LITERALS = [true, false, null].map((value) => ({ value, text: encodeUtf8(String(value)) }));

const isPlain = (code: number): boolean => code >= 0x20 && code < 0x7f && code !== QUOTE && code !== BACKSLASH;

/**
 * One reusable scratch array for each string length. The parser fills an array with character codes and passes it to
 * `String.fromCharCode`.
 */
const codes = Array.from({ length: TINY_JSON_BYTES }, (_, length) => Array.from({ length }, () => 0));

/** The longest string that `shortString` builds. */
export const SHORT_STRING_LENGTH = 16;
const { fromCharCode } = String;

/** Builds an ASCII string. A call with a fixed number of arguments takes half the time of `apply`. */
export function shortString(bytes: Uint8Array, at: number, length: number): string {
  // biome-ignore format: reason: a table
  const a = bytes[at + 0], b = bytes[at + 1], c = bytes[at + 2], d = bytes[at + 3],
    e = bytes[at + 4], f = bytes[at + 5], g = bytes[at + 6], h = bytes[at + 7],
    i = bytes[at + 8], j = bytes[at + 9], k = bytes[at + 10], l = bytes[at + 11],
    m = bytes[at + 12], n = bytes[at + 13], o = bytes[at + 14], p = bytes[at + 15];
  // biome-ignore format: reason: a table
  switch (length) {
    case 0: return '';
    case 1: return fromCharCode(a);
    case 2: return fromCharCode(a, b);
    case 3: return fromCharCode(a, b, c);
    case 4: return fromCharCode(a, b, c, d);
    case 5: return fromCharCode(a, b, c, d, e);
    case 6: return fromCharCode(a, b, c, d, e, f);
    case 7: return fromCharCode(a, b, c, d, e, f, g);
    case 8: return fromCharCode(a, b, c, d, e, f, g, h);
    case 9: return fromCharCode(a, b, c, d, e, f, g, h, i);
    case 10: return fromCharCode(a, b, c, d, e, f, g, h, i, j);
    case 11: return fromCharCode(a, b, c, d, e, f, g, h, i, j, k);
    case 12: return fromCharCode(a, b, c, d, e, f, g, h, i, j, k, l);
    case 13: return fromCharCode(a, b, c, d, e, f, g, h, i, j, k, l, m);
    case 14: return fromCharCode(a, b, c, d, e, f, g, h, i, j, k, l, m, n);
    case 15: return fromCharCode(a, b, c, d, e, f, g, h, i, j, k, l, m, n, o);
    default: return fromCharCode(a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p);
  }
}

/** Like `readUtf8`, but faster for a short ASCII text, such as most keys. */
export function readShortUtf8(bytes: Uint8Array, from: number, to: number): string {
  // `shortString` reads SHORT_STRING_LENGTH bytes.
  let bits = to - from > SHORT_STRING_LENGTH || from + SHORT_STRING_LENGTH > bytes.length ? 0x80 : 0;
  for (let i = from; i < to && bits < 0x80; i++) bits |= bytes[i];
  return bits < 0x80 ? shortString(bytes, from, to - from) : readUtf8(bytes, from, to);
}

/**
 * V8 caches a keyed store only while its site sees a single name, and a cached store is ten times as fast. `site`
 * selects a site, and all higher numbers share the last one.
 */
export function setProperty(object: Record<string, unknown>, site: number, name: string, value: unknown): void {
  // biome-ignore format: reason: a table
  switch (site) {
    case 0: object[name] = value; return; case 1: object[name] = value; return; case 2: object[name] = value; return;
    case 3: object[name] = value; return; case 4: object[name] = value; return; case 5: object[name] = value; return;
    case 6: object[name] = value; return; case 7: object[name] = value; return; case 8: object[name] = value; return;
    case 9: object[name] = value; return; case 10: object[name] = value; return; case 11: object[name] = value; return;
    case 12: object[name] = value; return; case 13: object[name] = value; return; case 14: object[name] = value; return;
    case 15: object[name] = value; return; case 16: object[name] = value; return; case 17: object[name] = value; return;
    case 18: object[name] = value; return; case 19: object[name] = value; return; case 20: object[name] = value; return;
    case 21: object[name] = value; return; case 22: object[name] = value; return; case 23: object[name] = value; return;
    case 24: object[name] = value; return; case 25: object[name] = value; return; case 26: object[name] = value; return;
    case 27: object[name] = value; return; case 28: object[name] = value; return; case 29: object[name] = value; return;
    case 30: object[name] = value; return; case 31: object[name] = value; return; case 32: object[name] = value; return;
    case 33: object[name] = value; return; case 34: object[name] = value; return; case 35: object[name] = value; return;
    case 36: object[name] = value; return; case 37: object[name] = value; return; case 38: object[name] = value; return;
    case 39: object[name] = value; return; case 40: object[name] = value; return; case 41: object[name] = value; return;
    case 42: object[name] = value; return; case 43: object[name] = value; return; case 44: object[name] = value; return;
    case 45: object[name] = value; return; case 46: object[name] = value; return; case 47: object[name] = value; return;
    default: object[name] = value;
  }
}

/** Adds a property with any name. An assignment is faster, but would run a setter of `Object.prototype`, such as __proto__. */
export function addProperty(object: Record<string, unknown>, name: string, value: unknown): void {
  if (name in Object.prototype)
    Object.defineProperty(object, name, { value, writable: true, enumerable: true, configurable: true });
  else object[name] = value;
}

/** Only memory as large as a log or a ring gets a view, because creating one costs as much as parsing a text. */
const views = new WeakMap<Uint8Array, DataView>();
/** A text in any other memory is copied here. */
const copied = new Uint8Array(SMALL_JSON_BYTES + SHORT_STRING_LENGTH);
const copiedView = new DataView(copied.buffer);

/** Each method returns undefined if it cannot parse the text. */
class Reader {
  bytes: Uint8Array = copied;
  view: DataView = copiedView;
  at = 0;
  end = 0;
  /** The last name in the text so far. */
  last = NO_NAME;

  /** Switches to a text in other memory. */
  open(bytes: Uint8Array, from: number, to: number): void {
    if (bytes.length >= VIEWED_BYTES_MIN) {
      let view = views.get(bytes);
      if (view === undefined) views.set(bytes, (view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)));
      this.bytes = bytes;
      this.view = view;
      return;
    }
    const target = copied;
    if (to - from === bytes.length) target.set(bytes);
    else for (let at = from; at < to; at++) target[at - from] = bytes[at];
    this.bytes = target;
    this.view = copiedView;
    this.at = 0;
    this.end = to - from;
  }

  /** Consumes the next byte and returns it, or returns 0 at the end. */
  #next(): number {
    return this.at < this.end ? this.bytes[this.at++] : 0;
  }

  #take(code: number): boolean {
    if (this.at >= this.end || this.bytes[this.at] !== code) return false;
    this.at += 1;
    return true;
  }

  value(): unknown {
    const code = this.#next();
    if (code === QUOTE) return this.#string();
    if (code < COLON) return code === 0 ? undefined : this.#number(code === MINUS);
    if (code === OPEN_OBJECT) return this.#object();
    return code === OPEN_ARRAY ? this.#array() : this.#literal(this.at - 1);
  }

  /** Parses a number whose first byte has been consumed. An exponent is left unread, which fails the whole text. */
  #number(isNegative: boolean): unknown {
    const { bytes, end } = this;
    const from = isNegative ? this.at : this.at - 1;
    let at = from;
    let value = 0;
    for (; at < end && bytes[at] >= ZERO && bytes[at] < COLON; at++) value = 10 * value + (bytes[at] - ZERO);
    if (at === from || at - from > DIGITS_MAX || (bytes[from] === ZERO && at > from + 1)) return undefined;
    if (at < end && bytes[at] === POINT) return this.#fraction(from, at + 1, value, isNegative);
    this.at = at;
    return isNegative ? -value : value;
  }

  #fraction(from: number, first: number, whole: number, isNegative: boolean): unknown {
    const { bytes, end } = this;
    let at = first;
    let digits = whole;
    for (; at < end && bytes[at] >= ZERO && bytes[at] < COLON; at++) digits = 10 * digits + (bytes[at] - ZERO);
    if (at === first || at - from - 1 > DIGITS_MAX) return undefined;
    this.at = at;
    // Both operands are exact, so the quotient is the nearest double.
    return (isNegative ? -digits : digits) / POWERS_OF_TEN[at - first];
  }

  #literal(from: number): unknown {
    for (const { value, text } of LITERALS) if (this.#skip(from, text)) return value;
    return undefined;
  }

  /** Continues after `text` if it is at `from`. */
  #skip(from: number, text: Uint8Array): boolean {
    const { bytes } = this;
    const { length } = text;
    if (from + length > this.end) return false;
    for (let i = 0; i < length; i++) if (bytes[from + i] !== text[i]) return false;
    this.at = from + length;
    return true;
  }

  #string(): string | undefined {
    const { bytes, end, at: from } = this;
    let at = from;
    while (at < end && isPlain(bytes[at])) at++;
    if (at === end || bytes[at] !== QUOTE || at - from >= TINY_JSON_BYTES) return undefined;
    this.at = at + 1;
    if (at - from <= SHORT_STRING_LENGTH && from + SHORT_STRING_LENGTH <= bytes.length)
      return shortString(bytes, from, at - from);
    const characters = codes[at - from];
    for (let i = 0; i < characters.length; i++) characters[i] = bytes[from + i];
    return String.fromCharCode.apply(undefined, characters);
  }

  /** Parses a string that probably followed the last name before. */
  #name(): Name | undefined {
    const { view, at } = this;
    if (at + 4 > this.end) return this.#otherName(0);
    const first = view.getInt32(at, true);
    const slot = slotAfter(this.last, (first >> 8) & 0xff, (first >> 16) & 0xff);
    const name = successors[slot];
    const end = at + name.length;
    if (end > this.end || (first & name.firstMask) !== name.first) return this.#otherName(slot);
    if (end > at + 4 && view.getInt32(end - 4, true) !== name.last) return this.#otherName(slot);
    for (let i = 4; at + i + 4 < end; i += 4)
      if (view.getInt32(at + i, true) !== name.words[i >> 2]) return this.#otherName(slot);
    this.at = end;
    this.last = name;
    return name;
  }

  #otherName(slot: number): Name | undefined {
    const text = this.#take(QUOTE) ? this.#string() : undefined;
    const name = text === undefined ? undefined : knownName(text);
    if (name === undefined) return undefined;
    successors[slot] = name;
    this.last = name;
    return name;
  }

  #object(): unknown {
    const object: Record<string, unknown> = {};
    if (this.#take(CLOSE_OBJECT)) return object;
    for (;;) {
      const name = this.#name();
      if (name === undefined || this.#next() !== COLON) return undefined;
      const value = name.text === 'type' ? this.#type() : this.value();
      if (value === undefined) return undefined;
      setProperty(object, name.site, name.text, value);
      const code = this.#next();
      if (code !== COMMA) return code === CLOSE_OBJECT ? object : undefined;
    }
  }

  /** A type selects a handler, and looking up a string that is not interned costs more than parsing the command. */
  #type(): unknown {
    return this.bytes[this.at] === QUOTE ? this.#name()?.text : this.value();
  }

  #array(): unknown {
    const array: unknown[] = [];
    if (this.#take(CLOSE_ARRAY)) return array;
    do {
      const value = this.value();
      if (value === undefined) return undefined;
      array.push(value);
    } while (this.#take(COMMA));
    return this.#take(CLOSE_ARRAY) ? array : undefined;
  }
}

const reader = new Reader();
let textsToSkip = 0;

/**
 * Parses `bytes[from, to)` with the same result as `JSON.parse`. Returns undefined if the text is too long or uses
 * syntax that this fast parser does not support.
 */
export function readSmallJson(bytes: Uint8Array, from: number, to: number): unknown {
  const first = bytes[from] === MINUS ? from + 1 : from;
  const mayBeCount = to > first && to - first <= COUNT_DIGITS_MAX && bytes[first] > ZERO && bytes[first] < COLON;
  const size = mayBeCount ? readDigits(bytes, first, to) : undefined;
  if (size === undefined) return readText(bytes, from, to);
  return first === from ? size : -size;
}

/** Most stored values and replies that are no object are a count or an amount. */
function readDigits(bytes: Uint8Array, from: number, to: number): number | undefined {
  let value = 0;
  for (let at = from; at < to; at++) {
    const digit = bytes[at] - ZERO;
    if (digit < 0 || digit > 9) return undefined;
    value = (10 * value + digit) | 0;
  }
  return value;
}

function readText(bytes: Uint8Array, from: number, to: number): unknown {
  const isTiny = to - from <= TINY_JSON_BYTES;
  if (!isTiny && (to - from > SMALL_JSON_BYTES || textsToSkip-- > 0)) return undefined;
  reader.at = from;
  reader.end = to;
  reader.last = NO_NAME;
  if (bytes !== reader.bytes) reader.open(bytes, from, to);
  const value = reader.value();
  const result = reader.at === reader.end ? value : undefined;
  if (!isTiny) textsToSkip = result === undefined ? SKIPPED_TEXTS : 0;
  return result;
}

const output = new Uint8Array(SMALL_JSON_BYTES);
const outputView = new DataView(output.buffer);
const outputBuffer = Buffer.from(output.buffer);
const outputViews = Array.from<Uint8Array | undefined>({ length: SMALL_JSON_BYTES + 1 });
/**
 * The write functions in this file return the next offset in the output buffer, or FAILED. FAILED lies beyond the end
 * of the buffer, so every write that continues from it fails too.
 */
const FAILED = SMALL_JSON_BYTES + 1;
/** Matches a character that JSON escapes: a control character, a quote, a backslash or a lone surrogate. */
const ESCAPED = /[^ !#-[\]-\ud7ff\ue000-\u{10ffff}]/u;
let isWriting = false;
let isAscii = true;
let lastWritten = NO_NAME;
/** The first `containerCount` entries are the objects and arrays inside the value that is being written. */
const containers: (object | undefined)[] = [];
let containerCount = 0;

function writeByte(at: number, code: number): number {
  if (at >= SMALL_JSON_BYTES) return FAILED;
  output[at] = code;
  return at + 1;
}

function writeText(at: number, text: string): number {
  const bytes = output;
  const { length } = text;
  if (at + length > SMALL_JSON_BYTES) return FAILED;
  for (let i = 0; i < length; i++) {
    const code = text.charCodeAt(i);
    if (code < 0x20 || code >= 0x7f || code === QUOTE || code === BACKSLASH)
      return code < 0x80 ? FAILED : writeNonAscii(at, text);
    bytes[at + i] = code;
  }
  return at + length;
}

/** Writes a text as UTF-8, unless it needs escapes or may not fit. */
function writeNonAscii(at: number, text: string): number {
  if (ESCAPED.test(text)) return FAILED;
  isAscii = false;
  const end = at + outputBuffer.write(text, at);
  // A character of up to four bytes that does not fit is left out.
  return end + 4 > SMALL_JSON_BYTES ? FAILED : end;
}

function digitsOf(size: number): number {
  if (size < 1e4) return size < 100 ? (size < 10 ? 1 : 2) : size < 1000 ? 3 : 4;
  if (size < 1e7) return size < 1e5 ? 5 : size < 1e6 ? 6 : 7;
  return size < 1e8 ? 8 : size < 1e9 ? 9 : 10;
}

/** Writes the decimal digits of a 32-bit integer and returns the next offset. */
export function writeInteger(bytes: Uint8Array, from: number, value: number): number {
  if (value < 0) bytes[from] = MINUS;
  const first = value < 0 ? from + 1 : from;
  let rest = (value < 0 ? -value : value) >>> 0;
  const end = first + digitsOf(rest);
  for (let at = end - 1; at >= first; at--) {
    const tens = (rest / 10) >>> 0;
    bytes[at] = (ZERO + rest - Math.imul(10, tens)) | 0;
    rest = tens;
  }
  return end;
}

const writeString = (at: number, text: string): number => writeByte(writeText(writeByte(at, QUOTE), text), QUOTE);

/** Writes `"name":`. Values mostly repeat their names, and copying words is faster than reading characters. */
function writeName(at: number, text: string): number {
  const slot = slotAfter(lastWritten, text.length, text.length === 0 ? 0 : text.charCodeAt(0));
  const name = successors[slot].text === text ? successors[slot] : knownName(text);
  if (name === undefined || at + name.length + 4 > SMALL_JSON_BYTES) return writeByte(writeString(at, text), COLON);
  if (successors[slot] !== name) successors[slot] = name;
  lastWritten = name;
  const { words } = name;
  for (let i = 0; i < words.length; i++) outputView.setInt32(at + 4 * i, words[i], true);
  return at + name.length + 1;
}

function writeValue(at: number, value: unknown): number {
  if (typeof value === 'string') return writeString(at, value);
  if (typeof value === 'number') {
    if ((value | 0) === value && at + INTEGER_BYTES_MAX <= SMALL_JSON_BYTES) return writeInteger(output, at, value);
    return Number.isFinite(value) ? writeText(at, `${value}`) : FAILED;
  }
  if (typeof value === 'boolean' || value === null) return writeText(at, `${value}`);
  if (typeof value !== 'object') return FAILED;
  containers[containerCount++] = value;
  return writeContainer(at, value);
}

function writeContainer(at: number, value: object): number {
  if (at >= SMALL_JSON_BYTES || 'toJSON' in value) return FAILED;
  if (Array.isArray(value)) return writeArray(at, value);
  return Object.getPrototypeOf(value) === Object.prototype ? writeObject(at, value as Record<string, unknown>) : FAILED;
}

function writeArray(from: number, array: readonly unknown[]): number {
  if (array.length === 0 && isRefusedEmpty(array)) return FAILED;
  let at = writeByte(from, OPEN_ARRAY);
  for (let i = 0; i < array.length && at !== FAILED; i++)
    at = writeValue(i === 0 ? at : writeByte(at, COMMA), array[i]);
  return writeByte(at, CLOSE_ARRAY);
}

function writeObject(from: number, object: Record<string, unknown>): number {
  let at = writeByte(from, OPEN_OBJECT);
  for (const name in object) {
    // biome-ignore lint/suspicious/noPrototypeBuiltins: reason: V8 removes this form of the check inside for-in
    if (at === FAILED || !Object.prototype.hasOwnProperty.call(object, name)) return FAILED;
    if (at > from + 1) at = writeByte(at, COMMA);
    at = writeValue(writeName(at, name), object[name]);
  }
  return at === from + 1 && isRefusedEmpty(object) ? FAILED : writeByte(at, CLOSE_OBJECT);
}

/**
 * True if the old rules of `refuseJsonLoss` find nothing in a container that the writer has not seen. Whether a value is
 * refused must not depend on the release, so tiny ASCII values must never be checked, and all others must be.
 */
function isOrdinary(container: object): boolean {
  return Array.isArray(container)
    ? Object.values(container).length === container.length
    : Object.prototype.toString.call(container) === '[object Object]';
}

function areOrdinary(value: object): boolean {
  if (!isOrdinary(value)) return false;
  for (let i = 0; i < containerCount; i++) if (!isOrdinary(containers[i] as object)) return false;
  return true;
}

/**
 * Returns `JSON.stringify(value)` as bytes, which are valid until the next call. Returns undefined if the text would be
 * too long or would need escapes, or if JSON would change or omit any part of the value. The
 * first `headerBytes` bytes are left for the caller to fill.
 */
export function writeSmallJson(value: unknown, headerBytes = 0): Uint8Array | undefined {
  // A getter in the value being written may call this function again. Decline that nested call, because it would
  // overwrite the shared output buffer.
  if (isWriting) return undefined;
  isWriting = true;
  try {
    lastWritten = NO_NAME;
    isAscii = true;
    const isContainer = typeof value === 'object' && value !== null;
    const end = isContainer ? writeContainer(headerBytes, value) : writeValue(headerBytes, value);
    if (end === FAILED) return undefined;
    if (isContainer && (end > TINY_JSON_BYTES || !isAscii) && jsonRules.areOld && !areOrdinary(value)) return undefined;
    return written(end);
  } catch {
    // A getter in the value threw. The caller then falls back to `JSON.stringify`, which hits the same error and
    // reports it.
    return undefined;
  } finally {
    isWriting = false;
    while (containerCount > 0) containers[--containerCount] = undefined;
  }
}

/** A faster `writeSmallJson([one, other], headerBytes)`. */
export function writeSmallPair(one: string, other: string, headerBytes: number): Uint8Array | undefined {
  if (isWriting) return undefined;
  const comma = writeString(writeByte(headerBytes, OPEN_ARRAY), one);
  const end = writeByte(writeString(writeByte(comma, COMMA), other), CLOSE_ARRAY);
  return end === FAILED ? undefined : written(end);
}

function written(end: number): Uint8Array {
  outputViews[end] ??= output.subarray(0, end);
  return outputViews[end];
}
