/**
 * Combines consecutive pipelined Redis GET commands into one read-only transaction, called a pack. The engine then
 * handles one call instead of many, and the replies are written in one piece.
 */

import {
  ATOMIC_HEADER_BYTES,
  ITEM_GET,
  ITEM_HEADER_BYTES,
  ITEM_RESULT_BYTES,
  KV_ATOMIC,
} from '../../api/wire/kv/layout.ts';
import { KV_NOT_FOUND, KV_OK, KV_REPLY_BYTES } from '../../api/wire/kv/single-key.ts';
import { align, wordAt } from '../../base/bits.ts';
import { bulks, errorLine, REJECTED, type Reply, TEXT_BYTES_MAX } from './replies.ts';

const KEYS_MAX = 256;
const QUERY_BYTES_MAX = 1 << 14;
/**
 * Values up to this length are copied in a loop. Longer ones are copied with `TypedArray.set`, which requires
 * allocating a view of the source.
 */
const SHORT_BYTES = 128;
const CR = 13;
const LF = 10;
const DOLLAR = 36;
const ZERO = 48;

const query = new Uint8Array(QUERY_BYTES_MAX);
const queryWords = new Int32Array(query.buffer);
let output = Buffer.allocUnsafeSlow(1 << 16);
let outputView = new DataView(output.buffer);
/** The memory that held the last single value, and a Buffer over it. */
let lastBytes: Uint8Array | undefined;
let lastView: Buffer;

export class GetPack {
  readonly shard: number;
  /** The buffer of received bytes that contains the keys. */
  readonly input: Buffer;
  /** The start and the end of each key in `input`. */
  readonly bounds: number[] = [];
  /** The total size in bytes of the GET requests in this batch. */
  size = 0;
  /** The request number of the pack's replies, and how many of its keys have been read again one by one. */
  slot = 0;
  reread = 0;
  #queryBytes: number;
  readonly #queryBytesMax: number;
  readonly #mark: Uint8Array;

  /**
   * `mark` is a prefix for the encoded query. If the kv store runs beside an application's own state machine, the
   * prefix directs the query to the kv store. If kv is the only state machine, the prefix is empty.
   */
  constructor(shard: number, input: Buffer, mark: Uint8Array, payloadBytesMax: number) {
    this.shard = shard;
    this.input = input;
    this.#mark = mark;
    this.#queryBytes = mark.length + ATOMIC_HEADER_BYTES;
    this.#queryBytesMax = Math.min(payloadBytesMax, QUERY_BYTES_MAX);
  }

  get count(): number {
    return this.bounds.length >> 1;
  }

  /**
   * Adds the key at `input[from, to)` to this batch of GETs, or returns false if the batch is full. The size limit of a
   * transaction does not apply to the first key, because a single key is sent as a plain get.
   */
  add(from: number, to: number, size: number): boolean {
    const queryBytes = this.#queryBytes + ITEM_HEADER_BYTES + align(to - from, 4);
    if (this.count === KEYS_MAX || (this.count > 0 && queryBytes > this.#queryBytesMax)) return false;
    this.#queryBytes = queryBytes;
    this.bounds.push(from, to);
    this.size += size;
    return true;
  }

  /**
   * Encodes the GETs as one read-only transaction. The result is a view of a shared buffer, and is valid until the next
   * call.
   */
  encode(): Uint8Array {
    const { input, bounds } = this;
    query.fill(0, 0, this.#queryBytes).set(this.#mark);
    let at = this.#mark.length;
    queryWords[at >> 2] = KV_ATOMIC;
    queryWords[(at >> 2) + 2] = this.count;
    at += ATOMIC_HEADER_BYTES;
    for (let i = 0; i < bounds.length; i += 2) {
      const end = bounds[i + 1];
      queryWords[at >> 2] = ITEM_GET | ((end - bounds[i]) << 8);
      at += ITEM_HEADER_BYTES;
      for (let from = bounds[i]; from < end; from++) query[at++] = input[from];
      at = align(at, 4);
    }
    return query.subarray(0, at);
  }
}

/** Converts the kv state machine's reply to one get into a Redis reply. */
export function formatValue(bytes: Uint8Array, offset: number, length: number, nil: string): Reply {
  if (bytes[offset] !== KV_OK) return bytes[offset] === KV_NOT_FOUND ? nil : errorLine(REJECTED);
  if (length > TEXT_BYTES_MAX) return bulks('', [bytes.subarray(offset + KV_REPLY_BYTES, offset + length)]);
  if (bytes !== lastBytes) lastView = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  lastBytes = bytes;
  const value = lastView.toString('latin1', offset + KV_REPLY_BYTES, offset + length);
  return `$${value.length}\r\n${value}\r\n`;
}

/**
 * Converts the kv state machine's reply to a batch of GETs into one Redis reply per key, concatenated.
 * `nil` is the Redis reply for a missing key.
 */
export function formatValues(bytes: Uint8Array, offset: number, length: number, nil: string): Reply {
  // The output cannot be longer than the input (`length` bytes), because the Redis protocol adds fewer bytes around
  // each value than the kv state machine's reply format does.
  if (length > output.length) {
    output = Buffer.allocUnsafeSlow(length);
    outputView = new DataView(output.buffer);
  }
  const [target, targetView] = [output, outputView];
  const source = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  let at = 0;
  for (let next = offset + KV_REPLY_BYTES; next < offset + length; ) {
    const status = bytes[next];
    const size = wordAt(bytes, next + 4);
    const from = next + ITEM_RESULT_BYTES;
    next = from + align(size, 4);
    if (status !== KV_OK) {
      for (let i = 0; i < nil.length; i++) target[at++] = nil.charCodeAt(i);
      continue;
    }
    at = writeLength(target, at, size);
    if (size > SHORT_BYTES) target.set(bytes.subarray(from, from + size), at);
    else for (let i = 0; i < size; i += 4) targetView.setInt32(at + i, source.getInt32(from + i, true), true);
    at += size;
    target[at++] = CR;
    target[at++] = LF;
  }
  return at > TEXT_BYTES_MAX ? Buffer.from(target.subarray(0, at)) : target.toString('latin1', 0, at);
}

/** Writes the `$<length>\r\n` header of a Redis bulk string, and returns the offset after it. */
function writeLength(target: Buffer, start: number, length: number): number {
  let end = start + 2;
  for (let rest = length; rest >= 10; rest = (rest / 10) | 0) end += 1;
  target[start] = DOLLAR;
  for (let at = end - 1, rest = length; at > start; at--, rest = (rest / 10) | 0) target[at] = ZERO + (rest % 10);
  target[end] = CR;
  target[end + 1] = LF;
  return end + 2;
}
