/**
 * CRC-32C (Castagnoli), the checksum of log records, log segments and network frames.
 *
 * Checksums chain as in zlib: pass the checksum of one range as the `seed` of the next to get the checksum of both. The
 * first seed is 0, and results are signed 32-bit integers. `softwareChecksum` works everywhere. `NativeChecksum` uses
 * the C++ addon for long ranges of shared memory that was registered with `attach`.
 * @hot
 */
import { assert } from './assert.ts';

/** Computes checksums of byte ranges. Any buffer works, but buffers registered with `attach` are faster. */
export interface Checksum {
  crc32c(bytes: Uint8Array, offset: number, length: number, seed: number): number;
  /** Registers a buffer that is checksummed often. `bytes` must cover the whole buffer. Idempotent. */
  attach(bytes: Uint8Array): void;
  /** Unregisters a buffer. Idempotent. */
  detach(bytes: Uint8Array): void;
}

/** The checksum functions of the C++ addon. They identify a buffer by the id that `attach` returned. */
export interface ChecksumBinding {
  attach(view: Uint8Array): number;
  detach(id: number): void;
  crc32c(id: number, offset: number, length: number, seed: number): number;
}

/** Reflected Castagnoli polynomial. */
const POLYNOMIAL = 0x82f63b78;
const TABLE_ENTRIES = 256;
/**
 * The number of bytes that the CRC loop processes per step (slicing-by-8). Each byte position has its own lookup table.
 */
const SLICES = 8;
/**
 * Ranges of fewer bytes than this are checksummed in JavaScript, because calling the C++ addon would cost more than it
 * saves.
 */
const NATIVE_BYTES_MIN = 256;

/** Ranges shorter than this are read byte by byte instead of in 32-bit words. */
const WORDS_BYTES_MIN = 32;

/**
 * The lookup tables for slicing-by-8. TABLE[s * 256 + b] is what the byte value b contributes to the CRC if s more
 * bytes follow it in an 8-byte step.
 */
const TABLE = buildTable();

assert(new Uint8Array(new Uint32Array([1]).buffer)[0] === 1, 'Synod needs a little-endian processor');

function buildTable(): Int32Array {
  const table = new Int32Array(SLICES * TABLE_ENTRIES);
  for (let byte = 0; byte < TABLE_ENTRIES; byte++) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc & 1) !== 0 ? (crc >>> 1) ^ POLYNOMIAL : crc >>> 1;
    table[byte] = crc;
  }
  for (let at = TABLE_ENTRIES; at < table.length; at++) {
    const shorter = table[at - TABLE_ENTRIES];
    table[at] = (shorter >>> 8) ^ table[shorter & 255];
  }
  return table;
}

/** Checksum of `bytes[offset, offset + length)`. */
export function crc32c(bytes: Uint8Array, offset: number, length: number, seed: number): number {
  assert(offset >= 0 && length >= 0 && offset + length <= bytes.length, 'crc32c: the range must lie inside the bytes');
  const end = offset + length;
  let crc = ~seed;
  let at = offset;
  for (; end - at >= SLICES; at += SLICES) {
    const low = crc ^ (bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16) | (bytes[at + 3] << 24));
    crc =
      TABLE[1792 | (low & 255)] ^
      TABLE[1536 | ((low >>> 8) & 255)] ^
      TABLE[1280 | ((low >>> 16) & 255)] ^
      TABLE[1024 | (low >>> 24)] ^
      TABLE[768 | bytes[at + 4]] ^
      TABLE[512 | bytes[at + 5]] ^
      TABLE[256 | bytes[at + 6]] ^
      TABLE[bytes[at + 7]];
  }
  for (; at < end; at++) crc = (crc >>> 8) ^ TABLE[(crc ^ bytes[at]) & 255];
  return ~crc;
}

/**
 * Returns the checksum of `count` 32-bit words, starting at `words[index]`. The result equals the checksum of the same
 * bytes, but needs fewer memory reads.
 */
export function crc32cWords(words: Int32Array, index: number, count: number, seed: number): number {
  assert(index >= 0 && count >= 0 && index + count <= words.length, 'crc32c: the range must lie inside the words');
  const end = index + count;
  let crc = seed;
  let at = index;
  for (; end - at >= 2; at += 2) crc = crc32cPair(words[at], words[at + 1], crc);
  if (at < end) {
    const word = ~crc ^ words[at];
    crc = ~(
      TABLE[768 | (word & 255)] ^
      TABLE[512 | ((word >>> 8) & 255)] ^
      TABLE[256 | ((word >>> 16) & 255)] ^
      TABLE[word >>> 24]
    );
  }
  return crc;
}

/** Returns the checksum of the eight bytes that make up the 32-bit integers `first` and `second`. */
export function crc32cPair(first: number, second: number, seed: number): number {
  const low = ~seed ^ first;
  return ~(
    TABLE[1792 | (low & 255)] ^
    TABLE[1536 | ((low >>> 8) & 255)] ^
    TABLE[1280 | ((low >>> 16) & 255)] ^
    TABLE[1024 | (low >>> 24)] ^
    TABLE[768 | (second & 255)] ^
    TABLE[512 | ((second >>> 8) & 255)] ^
    TABLE[256 | ((second >>> 16) & 255)] ^
    TABLE[second >>> 24]
  );
}

/**
 * CRC-32C in pure TypeScript. Buffers registered with `attach` are read 32 bits at a time, which is twice as fast as
 * byte by byte.
 */
export class SoftwareChecksum implements Checksum {
  /**
   * An Int32Array view of each buffer registered with `attach`. The map is weak, so a buffer that is never detached
   * does not leak.
   */
  readonly #views = new WeakMap<ArrayBufferLike, Int32Array>();
  /**
   * The buffer of the most recent lookup in `#views`. Remembering it saves most lookups, because calls use very few
   * different buffers.
   */
  #lastBuffer: ArrayBufferLike | undefined;
  #lastWords: Int32Array | undefined;

  attach(bytes: Uint8Array): void {
    assert(bytes.byteOffset === 0, 'an attached view must start at offset 0 of its buffer');
    assert(bytes.length % 4 === 0, 'attached memory must be a multiple of 4 bytes long');
    this.#views.set(bytes.buffer, new Int32Array(bytes.buffer, 0, bytes.length >> 2));
    this.#lastBuffer = undefined;
  }

  detach(bytes: Uint8Array): void {
    this.#views.delete(bytes.buffer);
    this.#lastBuffer = undefined;
    this.#lastWords = undefined;
  }

  crc32c(bytes: Uint8Array, offset: number, length: number, seed: number): number {
    assert(
      offset >= 0 && length >= 0 && offset + length <= bytes.length,
      'crc32c: the range must lie inside the bytes',
    );
    const at = bytes.byteOffset + offset;
    if (length < WORDS_BYTES_MIN || (at & 3) !== 0) return crc32c(bytes, offset, length, seed);
    if (bytes.buffer !== this.#lastBuffer) {
      this.#lastBuffer = bytes.buffer;
      this.#lastWords = this.#views.get(bytes.buffer);
    }
    const words = this.#lastWords;
    if (words === undefined || at + length > words.length << 2) return crc32c(bytes, offset, length, seed);
    const rest = length & 3;
    const crc = crc32cWords(words, at >> 2, length >> 2, seed);
    return crc32c(bytes, offset + length - rest, rest, crc);
  }
}

export const softwareChecksum: Checksum = new SoftwareChecksum();

/**
 * Uses the C++ addon to checksum long ranges of buffers registered with `attach`. All other ranges are checksummed in
 * TypeScript.
 */
export class NativeChecksum implements Checksum {
  readonly #binding: ChecksumBinding;
  readonly #ids = new Map<ArrayBufferLike, number>();
  /**
   * The buffer of the most recent lookup in `#ids`. Remembering it saves most lookups, because calls use very few
   * different buffers.
   */
  #lastBuffer: ArrayBufferLike | undefined;
  #lastId = -1;

  constructor(binding: ChecksumBinding) {
    this.#binding = binding;
  }

  attach(bytes: Uint8Array): void {
    assert(bytes.byteOffset === 0, 'an attached view must start at offset 0 of its buffer');
    assert(
      bytes.buffer[Symbol.toStringTag] === 'SharedArrayBuffer',
      'only shared memory can be attached, because other buffers may move',
    );
    if (this.#ids.has(bytes.buffer)) return;
    this.#ids.set(bytes.buffer, this.#binding.attach(bytes));
    this.#lastBuffer = undefined;
  }

  detach(bytes: Uint8Array): void {
    const id = this.#ids.get(bytes.buffer);
    if (id === undefined) return;
    this.#ids.delete(bytes.buffer);
    this.#lastBuffer = undefined;
    this.#binding.detach(id);
  }

  crc32c(bytes: Uint8Array, offset: number, length: number, seed: number): number {
    assert(
      offset >= 0 && length >= 0 && offset + length <= bytes.length,
      'crc32c: the range must lie inside the bytes',
    );
    if (length < NATIVE_BYTES_MIN) return crc32c(bytes, offset, length, seed);
    const buffer = bytes.buffer;
    if (buffer !== this.#lastBuffer) {
      const id = this.#ids.get(buffer);
      this.#lastId = id === undefined ? -1 : id;
      this.#lastBuffer = buffer;
    }
    if (this.#lastId < 0) return crc32c(bytes, offset, length, seed);
    return this.#binding.crc32c(this.#lastId, bytes.byteOffset + offset, length, seed);
  }
}
