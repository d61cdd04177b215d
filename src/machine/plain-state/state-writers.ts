/**
 * Serializes a machine's JavaScript state in a binary format, which extends that of api/codecs/structured-codec with the
 * tags below.
 *
 *   'r' index                  an object that was written before, counted in the order of writing
 *   'p' count key value …      an object without a prototype
 *   'w' length UTF-16          a string with a lone surrogate
 *   'v' type length bytes      a typed array, `DataView` or `ArrayBuffer`; the type is an index into VIEW_TYPES
 *   'V' type offset length buffer   a view of an `ArrayBuffer` that the state also reaches in another way
 *   'x' source flags lastIndex a regular expression
 *   'h'                        a hole in an array
 */
import { types } from 'node:util';
import { writeTemporal } from '../../api/temporal.ts';
import { SHORT_LENGTH } from '../../base/utf8.ts';
import { prototypeOf } from '../../platform/realm.ts';
import { bytesOfView, extraPropertyOf, OBJECT, type StateVisitor } from './state-walk.ts';

export const CHUNK_BYTES = 1 << 18;
export const ACCESSOR = 'the getter or setter';
/** The buffer and view types that can be stored. Snapshots refer to them by index, so the order must not change. */
export const VIEW_TYPES = [
  ...[ArrayBuffer, DataView, Buffer, Int8Array, Uint8ClampedArray, Int16Array, Uint16Array, Int32Array, Uint32Array],
  ...[Float32Array, Float64Array, BigInt64Array, BigUint64Array, Uint8Array],
] as const;
/** The tag characters for arrays, sets, objects and maps, indexed by the kind constants of machine/plain-state/state-walk. */
export const CONTAINER_TAGS = 'aeom';

/**
 * The most objects to track in one `Set` before another is started. V8 limits a `Set` to 2^24 entries, and growing a
 * large one blocks the thread.
 */
const SET_SIZE_MAX = 1 << 22;
const LONE_SURROGATE = /\p{Surrogate}/u;

const viewTypeOf = (prototype: unknown): number => VIEW_TYPES.findIndex((view) => view.prototype === prototype);

class ChunkWriter {
  readonly #chunks: Uint8Array[] = [];
  /**
   * The output buffer being filled. It starts small, because a worker may serialize thousands of shards with tiny
   * states.
   */
  protected bytes = new Uint8Array(1024);
  protected view = new DataView(this.bytes.buffer);
  protected at = 0;

  /**
   * Ensures that `count` contiguous bytes can be written, by starting a new chunk if necessary. `count` must be small
   * enough to fit in a new chunk.
   */
  protected reserve(count: number): void {
    if (this.at + count <= this.bytes.length) return;
    this.#chunks.push(this.bytes.subarray(0, this.at));
    this.bytes = new Uint8Array(Math.min(16 * this.bytes.length, CHUNK_BYTES));
    this.view = new DataView(this.bytes.buffer);
    this.at = 0;
  }

  protected byte(value: number): void {
    this.reserve(1);
    this.bytes[this.at++] = value;
  }

  protected copy(content: Uint8Array): void {
    for (let from = 0; from < content.length;) {
      this.reserve(1);
      const part = content.subarray(from, from + this.bytes.length - this.at);
      this.bytes.set(part, this.at);
      this.at += part.length;
      from += part.length;
    }
  }

  get chunks(): Uint8Array[] {
    return [...this.#chunks, this.bytes.subarray(0, this.at)];
  }
}

/** Finds objects that are referenced more than once. */
class SeenObjects {
  readonly #sets = [new Set<object>()];
  /**
   * Maps each object to its number in the order of first appearance. The maps are built only when the first repeated
   * object is found, because most states have none and a `Set` is faster to fill.
   */
  readonly #indices: Map<object, number>[] = [];
  #count = 0;

  /** Returns the index of an object that was added before. Otherwise it adds the object and returns -1. */
  add(value: object): number {
    if (this.#indices.length > 0) return this.#addIndexed(value);
    const sets = this.#sets;
    if (sets[0].size === SET_SIZE_MAX) sets.unshift(new Set());
    const { size } = sets[0];
    let isNew = true;
    for (let i = 1; i < sets.length && isNew; i++) isNew = !sets[i].has(value);
    if (isNew && sets[0].add(value).size > size) return -1;
    for (const set of sets.splice(0).reverse()) for (const object of set) this.#index(object);
    return this.#addIndexed(value);
  }

  #addIndexed(value: object): number {
    for (const indices of this.#indices) {
      const index = indices.get(value);
      if (index !== undefined) return index;
    }
    this.#index(value);
    return -1;
  }

  #index(value: object): void {
    if (this.#count % SET_SIZE_MAX === 0) this.#indices.unshift(new Map());
    this.#indices[0].set(value, this.#count++);
  }
}

export class BinaryWriter extends ChunkWriter implements StateVisitor {
  isDone = false;
  /**
   * Describes a value that the format cannot store, such as "a function". The output is then useless, but the walk
   * continues until it finds an accessor.
   */
  unstorable: string | undefined;
  hasAccessor = false;
  readonly #seen = new SeenObjects();
  readonly #buffers = new Set<object>();
  /**
   * The `ArrayBuffer`s that several values in the state share. Sharing is detected only at the second use, after the
   * first was already written as a copy. So if a pass adds a buffer to this set, the caller must serialize the state
   * again with a new writer that is given the set.
   */
  readonly sharedBuffers: Set<object>;

  constructor(sharedBuffers: Iterable<object> = []) {
    super();
    this.sharedBuffers = new Set(sharedBuffers);
  }

  #tag(tag: string): void {
    this.byte(tag.charCodeAt(0));
  }

  #word(tag: string, value: number): void {
    this.reserve(5);
    this.bytes[this.at] = tag.charCodeAt(0);
    this.view.setInt32(this.at + 1, value, true);
    this.at += 5;
  }

  #double(tag: string, value: number): void {
    this.reserve(9);
    this.bytes[this.at] = tag.charCodeAt(0);
    if (Number.isNaN(value)) this.view.setBigUint64(this.at + 1, 0x7ff8_0000_0000_0000n, true);
    else this.view.setFloat64(this.at + 1, value, true);
    this.at += 9;
  }

  #content(tag: string, content: Uint8Array): void {
    this.#word(tag, content.length);
    this.copy(content);
  }

  #string(tag: string, text: string): void {
    if (text.length <= SHORT_LENGTH) {
      this.reserve(5 + text.length);
      const { bytes } = this;
      const at = this.at + 5;
      let all = 0;
      for (let i = 0; i < text.length; i++) {
        const code = text.charCodeAt(i);
        all |= code;
        bytes[at + i] = code;
      }
      if (all < 0x80) {
        this.#word(tag, text.length);
        this.at += text.length;
        return;
      }
    }
    if (!LONE_SURROGATE.test(text)) this.#content(tag, Buffer.from(text));
    else this.#content('w', Buffer.from(text, 'utf16le'));
  }

  #refuse(what: string): void {
    this.unstorable ??= what;
  }

  primitive(value: unknown): void {
    if (typeof value === 'string') this.#string('s', value);
    else if (typeof value === 'number') {
      if ((value | 0) === value && !Object.is(value, -0)) this.#word('i', value);
      else this.#double('n', value);
    } else if (typeof value === 'boolean') this.#tag(value ? 't' : 'f');
    else if (typeof value === 'bigint') this.#string('b', String(value));
    else if (value === undefined || value === null) this.#tag(value === null ? '0' : 'u');
    else this.#refuse(`a ${typeof value}`);
  }

  accessor(key: string): void {
    this.hasAccessor = true;
    this.unstorable = `${ACCESSOR} '${key}'`;
    this.isDone = true;
  }

  /** If the object was written before, writes a reference to it and returns true. */
  #isRepeated(value: object): boolean {
    const index = this.#seen.add(value);
    if (index < 0) return false;
    this.#word('r', index);
    return true;
  }

  leaf(value: object): void {
    if (this.#isRepeated(value)) return;
    const prototype = prototypeOf(value);
    if (this.#isSharingView(value, prototype)) this.#sharingView(value as ArrayBufferView, prototype);
    else if (prototype === Date.prototype) this.#double('d', (value as Date).getTime());
    else if (prototype === Uint8Array.prototype) this.#content('y', value as Uint8Array);
    else this.#extendedLeaf(value, prototype);
  }

  hole(): void {
    this.#tag('h');
  }

  /**
   * True if `value` is a view of an `ArrayBuffer` that other values in the state also use. A Node.js `Buffer` never
   * counts, because unrelated buffers share Node's allocation pool.
   */
  #isSharingView(value: object, prototype: unknown): boolean {
    const buffer = ArrayBuffer.isView(value) ? value.buffer : value;
    if (!types.isArrayBuffer(buffer) || prototype === Buffer.prototype || viewTypeOf(prototype) < 0) return false;
    if (this.#buffers.size === this.#buffers.add(buffer).size) this.sharedBuffers.add(buffer);
    return buffer !== value && this.sharedBuffers.has(buffer);
  }

  #sharingView({ buffer, byteOffset, byteLength }: ArrayBufferView, prototype: unknown): void {
    this.#word('V', viewTypeOf(prototype));
    this.primitive(byteOffset);
    this.primitive(byteLength);
    this.leaf(buffer);
  }

  #extendedLeaf(value: object, prototype: unknown): void {
    const type = viewTypeOf(prototype);
    if (type >= 0) {
      this.#word('v', type);
      this.#content('y', bytesOfView(value) as Uint8Array);
    } else if (prototype === RegExp.prototype) {
      this.#tag('x');
      this.#string('s', (value as RegExp).source);
      this.#string('s', (value as RegExp).flags);
      this.primitive(Number((value as RegExp).lastIndex));
    } else this.#instance(value);
  }

  #instance(value: object): void {
    const text = writeTemporal(value);
    if (text === undefined) this.#refuse(`an instance of ${value.constructor?.name}`);
    else {
      this.#content('T', Buffer.from(text));
    }
  }

  open(value: object, kind: number, size: number): boolean {
    if (this.#isRepeated(value)) return false;
    const extra = extraPropertyOf(value, kind);
    if (extra !== undefined) this.#refuse(`the property ${JSON.stringify(extra)} on an array, map or set`);
    const isBare = kind === OBJECT && Object.getPrototypeOf(value) === null;
    this.#word(isBare ? 'p' : CONTAINER_TAGS[kind], size);
    return true;
  }

  member(_index: number, key: string | undefined): void {
    if (key !== undefined) this.#string('s', key);
  }

  close(): void {}
}
