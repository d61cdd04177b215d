/**
 * Decodes a machine's state from the binary snapshot format that machine/plain-state/state-writers produces, a superset of the
 * `structured` codec's format. It works in short steps, so that a large state does not block the thread.
 */
import { StringDecoder } from 'node:string_decoder';
import { readTemporal } from '../../api/temporal.ts';
import { ARRAY, MAP, OBJECT, SET, VALUES_PER_STEP } from './state-walk.ts';
import { CONTAINER_TAGS, VIEW_TYPES } from './state-writers.ts';

const HOLE = Symbol('hole');
const TEXT_PIECE_BYTES = 1 << 26;

/** Decodes a long text in pieces, because Node.js refuses 512 MiB of UTF-8 even if the string would be shorter. */
export function decodeUtf8(bytes: Buffer, from: number, to: number): string {
  if (to - from <= TEXT_PIECE_BYTES) return bytes.toString('utf8', from, to);
  const decoder = new StringDecoder();
  let text = '';
  for (let at = from; at < to; at += TEXT_PIECE_BYTES)
    text += decoder.write(bytes.subarray(at, Math.min(to, at + TEXT_PIECE_BYTES)));
  return text + decoder.end();
}

export function addMember(object: object, key: string, value: unknown): void {
  if (key !== '__proto__') (object as Record<string, unknown>)[key] = value;
  else Object.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true });
}

interface OpenContainer {
  value: object;
  kind: number;
  /**
   * The number of values still to read for this container. Objects and maps have two per entry, and `key` holds an
   * entry's key until its value is read.
   */
  left: number;
  key: unknown;
}

class StateReader {
  readonly #bytes: Buffer;
  readonly #objects: object[] = [];
  readonly #open: OpenContainer[] = [];
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  /** Reads up to VALUES_PER_STEP values. Returns true if more may remain. */
  step(): boolean {
    const open = this.#open;
    for (let i = 0; i < VALUES_PER_STEP; i++) {
      const container = open.at(-1);
      if (container === undefined) return false;
      if (container.left === 0) open.pop();
      else add(container, this.read());
    }
    return true;
  }

  #skip(count: number): number {
    this.#at += count;
    if (this.#at > this.#bytes.length) throw new RangeError('The image of the state is truncated.');
    return this.#at - count;
  }

  #count(): number {
    return this.#bytes.readUInt32LE(this.#skip(4));
  }

  #text(encoding: BufferEncoding): string {
    const from = this.#skip(this.#count());
    return encoding === 'utf8'
      ? decodeUtf8(this.#bytes, from, this.#at)
      : this.#bytes.toString(encoding, from, this.#at);
  }

  #content(): Uint8Array<ArrayBuffer> {
    return new Uint8Array(this.#bytes.subarray(this.#skip(this.#count()), this.#at));
  }

  /** Reads one value. An array, object, map or set is returned empty, and later calls of `step` fill it. */
  read(): unknown {
    const tag = String.fromCharCode(this.#bytes[this.#skip(1)]);
    switch (tag) {
      case 's':
        return this.#text('utf8');
      case 'i':
        return this.#count() | 0;
      case 'n':
        return this.#bytes.readDoubleLE(this.#skip(8));
      case 't':
      case 'f':
        return tag === 't';
      case '0':
        return null;
      case 'u':
        return undefined;
      case 'b':
        return BigInt(this.#text('utf8'));
      case 'w':
        return this.#text('utf16le');
      case 'r':
        return this.#objects[this.#count()];
      case 'h':
        return HOLE;
      default: {
        // Objects are numbered in the order written, so that later values can refer back to them. Reserve this object's
        // number before reading it, because the writer numbers a typed array before the `ArrayBuffer` nested in it.
        const index = this.#objects.push(this) - 1;
        this.#objects[index] = this.#readObject(tag);
        return this.#objects[index];
      }
    }
  }

  #readObject(tag: string): object {
    if (tag === 'd') return new Date(this.#bytes.readDoubleLE(this.#skip(8)));
    if (tag === 'T') return readTemporal(this.#text('utf8'));
    if (tag === 'y') return this.#content();
    if (tag === 'x')
      return Object.assign(new RegExp(this.read() as string, this.read() as string), { lastIndex: this.read() });
    if (tag === 'V') return this.#readSharingView();
    if (tag === 'v') return this.#readView();
    const kind = tag === 'p' ? OBJECT : CONTAINER_TAGS.indexOf(tag);
    if (kind < 0) throw new RangeError(`The image of the state has the unknown tag '${tag}'.`);
    const count = this.#count();
    const value = tag === 'p' ? (Object.create(null) as object) : emptyContainer(kind);
    this.#open.push({ value, kind, left: kind === OBJECT || kind === MAP ? 2 * count : count, key: undefined });
    return value;
  }

  #readSharingView(): object {
    const type = VIEW_TYPES[this.#count()] as { new (...args: unknown[]): object; BYTES_PER_ELEMENT?: number };
    const [offset, length, buffer] = [this.read(), this.read(), this.read()];
    return new type(buffer, offset, (length as number) / (type.BYTES_PER_ELEMENT ?? 1));
  }

  #readView(): object {
    const type = VIEW_TYPES[this.#count()];
    this.#skip(1);
    const { buffer } = this.#content();
    if (type === ArrayBuffer) return buffer;
    return type === Buffer ? Buffer.from(buffer) : new (type as new (buffer: ArrayBuffer) => object)(buffer);
  }
}

function emptyContainer(kind: number): object {
  return kind === OBJECT ? {} : kind === ARRAY ? [] : kind === SET ? new Set() : new Map();
}

function add(container: OpenContainer, value: unknown): void {
  const { kind, key } = container;
  container.left -= 1;
  if (value === HOLE) (container.value as unknown[]).length += 1;
  else if (kind === ARRAY) (container.value as unknown[]).push(value);
  else if (kind === SET) (container.value as Set<unknown>).add(value);
  else if (container.left % 2 === 1) container.key = value;
  else if (kind === MAP) (container.value as Map<unknown, unknown>).set(key, value);
  else addMember(container.value, key as string, value);
}

/**
 * Decodes a state from the binary snapshot format and returns it, yielding periodically so that the thread is not
 * blocked. Throws if the bytes are not in that format.
 */
export function* readState(bytes: Buffer): Generator<void, unknown> {
  const reader = new StateReader(bytes);
  const state = reader.read();
  while (reader.step()) yield;
  if (!reader.isAtEnd) throw new RangeError('The image of the state has bytes after its end.');
  return state;
}
