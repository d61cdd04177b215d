/**
 * Combines consecutive pipelined Redis GET commands into a pack, which is read with one transaction per shard. The
 * engine then handles few calls instead of many, and the replies are written in one piece.
 */

import { align } from '../../base/bits.ts';
import { borrowBuffer, returnBuffer } from '../../base/buffer-pool.ts';
import { copyRange, copyViewed, VIEWED_BYTES_MAX } from '../../base/copy-range.ts';
import {
  ATOMIC_HEADER_BYTES,
  ITEM_GET,
  ITEM_HEADER_BYTES,
  ITEM_RESULT_BYTES,
  KV_ATOMIC,
} from '../../wire/kv/layout.ts';
import { KV_NOT_FOUND, KV_OK, KV_REPLY_BYTES } from '../../wire/kv/single-key.ts';
import { bulks, errorLine, REJECTED, type Reply, TEXT_BYTES_MAX, writeLength, writeText } from './replies.ts';

const KEYS_MAX = 256;
const QUERY_BYTES_MAX = 1 << 14;
/** Keys up to this length are copied in a loop, because `copyRange` allocates a view of the source. */
const SHORT_BYTES = 128;
const CR = 13;
const LF = 10;

const query = new Uint8Array(QUERY_BYTES_MAX);
const queryWords = new Int32Array(query.buffer);
const NO_BYTES: Uint8Array = new Uint8Array(0);
const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
const NO_VIEW = viewOf(NO_BYTES);
/** The memory that held the last single value, and a Buffer over it. */
let lastBytes: Uint8Array | undefined;
let lastView: Buffer;

/** The keys of a pack that are in one shard, and their outcome. */
export class PackPart {
  readonly pack: GetPack;
  readonly shard: number;
  /** The positions of the keys in the pack. */
  readonly indexes: number[] = [];
  /** The reply to each of the keys, if the query has failed. */
  error: string | undefined;
  /** The kv machine's reply, its length, and the offset of the next result to format. */
  bytes = NO_BYTES;
  view = NO_VIEW;
  length = 0;
  at = 0;

  constructor(pack: GetPack, shard: number) {
    this.pack = pack;
    this.shard = shard;
  }

  setReply(bytes: Uint8Array, offset: number, length: number): void {
    this.bytes = bytes;
    this.view = viewOf(bytes);
    this.length = length;
    this.at = offset + KV_REPLY_BYTES;
  }

  /** Like `setReply`, for bytes that are about to be reused. */
  copyReply(bytes: Uint8Array, offset: number, length: number): void {
    const copy = borrowBuffer(length);
    copyRange(bytes, offset, copy, 0, length);
    this.setReply(copy, 0, length);
  }

  dropReply(): void {
    returnBuffer(this.bytes);
    this.bytes = NO_BYTES;
    this.view = NO_VIEW;
  }
}

export class GetPack {
  /** The buffer of received bytes that contains the keys. */
  readonly input: Buffer;
  /** The bytes that precede each key in its database. */
  readonly prefix: Buffer;
  /** The start and the end of each key in `input`. */
  readonly bounds: number[] = [];
  readonly parts: PackPart[] = [];
  /** The part of each key. */
  readonly keyParts: PackPart[] = [];
  /** The total size in bytes of the GET requests in this batch. */
  size = 0;
  /** The request number of the pack's replies, and how many of its keys have been read again one by one. */
  slot = 0;
  reread = 0;
  /** The number of parts that have an outcome, and the bytes of the replies that wait for the others. */
  answered = 0;
  heldBytes = 0;
  mustReread = false;
  #queryBytes: number;
  readonly #queryBytesMax: number;
  readonly #mark: Uint8Array;

  /**
   * `mark` is a prefix for the encoded query. If the kv store runs beside an application's own state machine, the
   * prefix directs the query to the kv store. If kv is the only state machine, the prefix is empty.
   */
  constructor(input: Buffer, prefix: Buffer, mark: Uint8Array, payloadBytesMax: number) {
    this.input = input;
    this.prefix = prefix;
    this.#mark = mark;
    this.#queryBytes = mark.length + ATOMIC_HEADER_BYTES;
    this.#queryBytesMax = Math.min(payloadBytesMax, QUERY_BYTES_MAX);
  }

  get count(): number {
    return this.keyParts.length;
  }

  /**
   * Adds the key at `input[from, to)` to this batch of GETs, or returns false if the batch is full. The size limit of a
   * transaction does not apply to the first key, because a single key is sent as a plain get.
   */
  add(shard: number, from: number, to: number, size: number): boolean {
    const queryBytes = this.#queryBytes + ITEM_HEADER_BYTES + align(this.prefix.length + to - from, 4);
    if (this.count === KEYS_MAX || (this.count > 0 && queryBytes > this.#queryBytesMax)) return false;
    this.#queryBytes = queryBytes;
    const part = this.#partOf(shard);
    part.indexes.push(this.count);
    this.keyParts.push(part);
    this.bounds.push(from, to);
    this.size += size;
    return true;
  }

  #partOf(shard: number): PackPart {
    for (const part of this.parts) if (part.shard === shard) return part;
    const part = new PackPart(this, shard);
    this.parts.push(part);
    return part;
  }

  /**
   * Encodes the GETs of a part as one read-only transaction. The result is a view of a shared buffer, and is valid until
   * the next call.
   */
  encode({ indexes }: PackPart): Uint8Array {
    const { input, bounds, prefix } = this;
    query.set(this.#mark);
    let at = beginRecord(this.#mark.length, KV_ATOMIC, ATOMIC_HEADER_BYTES);
    queryWords[(at >> 2) - 2] = indexes.length;
    for (const index of indexes) {
      const from = bounds[2 * index];
      const length = bounds[2 * index + 1] - from;
      at = beginRecord(at, ITEM_GET | ((prefix.length + length) << 8), ITEM_HEADER_BYTES);
      for (let i = 0; i < prefix.length; i++) query[at++] = prefix[i];
      if (length > SHORT_BYTES) copyRange(input, from, query, at, length);
      else for (let i = 0; i < length; i++) query[at + i] = input[from + i];
      for (at += length; at % 4 !== 0;) query[at++] = 0;
    }
    return query.subarray(0, at);
  }

  /** Converts the outcomes of all parts into one Redis reply per key, concatenated. `nil` stands for a missing key. */
  format(nil: string): Reply {
    // The Redis protocol adds fewer bytes around each value than the kv machine does.
    let bytesMax = 0;
    for (const { error, indexes, length } of this.parts) bytesMax += error ? indexes.length * error.length : length;
    const target = borrowBuffer(bytesMax);
    const targetView = viewOf(target);
    let at = 0;
    for (const part of this.keyParts) {
      if (part.error !== undefined) {
        at = writeText(target, at, part.error);
        continue;
      }
      const { bytes, view } = part;
      const status = bytes[part.at];
      const size = view.getInt32(part.at + 4, true);
      const from = part.at + ITEM_RESULT_BYTES;
      part.at = from + align(size, 4);
      if (status !== KV_OK) {
        at = writeText(target, at, nil);
        continue;
      }
      at = writeLength(target, at, size);
      if (size > VIEWED_BYTES_MAX) copyRange(bytes, from, target, at, size);
      else copyViewed(view, from, targetView, at, align(size, 4));
      at += size;
      target[at++] = CR;
      target[at++] = LF;
    }
    return at > TEXT_BYTES_MAX ? target.subarray(0, at) : target.toString('latin1', 0, at);
  }
}

/** Writes a header of `bytes` bytes whose other words are 0, and returns the offset after it. */
function beginRecord(at: number, firstWord: number, bytes: number): number {
  queryWords[at >> 2] = firstWord;
  for (let i = 4; i < bytes; i += 4) queryWords[(at + i) >> 2] = 0;
  return at + bytes;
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
