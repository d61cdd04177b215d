/**
 * Parses a large JSON image of a machine's state in short steps. `JSON.parse` would block the thread, and needs the
 * image as one string, which V8 limits to 512 MiB.
 */
import { addMember, decodeUtf8 } from './state-reader.ts';
import { VALUES_PER_STEP } from './state-walk.ts';

const [QUOTE, BACKSLASH, OPEN_ARRAY, CLOSE_ARRAY, OPEN_OBJECT, CLOSE_OBJECT] = Buffer.from('"\\[]{}');
const SEPARATORS = new Set(Buffer.from(',: \t\r\n'));
/** `indexOf` of a `Buffer` cannot return an offset of 2^31 or more, so long strings are searched in such windows. */
const WINDOW_BYTES = 1 << 24;
const STEP_BYTES = 1 << 22;

const truncated = (): RangeError => new RangeError('The image of the state is truncated.');

class JsonReader {
  readonly #bytes: Buffer;
  /** The containers that are being filled. The first only receives the state. */
  readonly open: object[] = [[]];
  #key: string | undefined;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  /** Returns true if bytes remain. */
  step(): boolean {
    const bytes = this.#bytes;
    const end = Math.min(bytes.length, this.#at + STEP_BYTES);
    for (let left = VALUES_PER_STEP; left > 0 && this.#at < end; left--) {
      const byte = bytes[this.#at++];
      if (byte === OPEN_ARRAY || byte === OPEN_OBJECT) this.open.push(this.#add(byte === OPEN_ARRAY ? [] : {}));
      else if (byte === CLOSE_ARRAY || byte === CLOSE_OBJECT) this.open.pop();
      else if (!SEPARATORS.has(byte)) this.#add(byte === QUOTE ? this.#string() : this.#literal());
    }
    return this.#at < bytes.length;
  }

  #add<Value>(value: Value): Value {
    const container = this.open[this.open.length - 1];
    if (Array.isArray(container)) container.push(value);
    else if (this.#key === undefined) this.#key = value as string;
    else {
      addMember(container, this.#key, value);
      this.#key = undefined;
    }
    return value;
  }

  #string(): string {
    const bytes = this.#bytes;
    const from = this.#at - 1;
    for (let isEscaped = true; isEscaped;) {
      this.#at = this.#nextQuote() + 1;
      isEscaped = false;
      for (let at = this.#at - 2; bytes[at] === BACKSLASH; at--) isEscaped = !isEscaped;
    }
    return JSON.parse(decodeUtf8(bytes, from, this.#at)) as string;
  }

  #nextQuote(): number {
    for (let at = this.#at; at < this.#bytes.length; at += WINDOW_BYTES) {
      const found = this.#bytes.subarray(at, at + WINDOW_BYTES).indexOf(QUOTE);
      if (found >= 0) return at + found;
    }
    throw truncated();
  }

  #literal(): unknown {
    const bytes = this.#bytes;
    const from = this.#at - 1;
    const isEnd = (byte: number): boolean => SEPARATORS.has(byte) || byte === CLOSE_ARRAY || byte === CLOSE_OBJECT;
    while (this.#at < bytes.length && !isEnd(bytes[this.#at])) this.#at += 1;
    return JSON.parse(bytes.toString('latin1', from, this.#at));
  }
}

/** `bytes` must come from a JSON encoder. Snapshots have checksums, so the syntax is not fully checked. */
export function* readJsonState(bytes: Buffer): Generator<void, unknown> {
  const reader = new JsonReader(bytes);
  while (reader.step()) yield;
  const [values] = reader.open as unknown[][];
  if (reader.open.length !== 1 || values.length !== 1) throw truncated();
  return values[0];
}
