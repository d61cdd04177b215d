/**
 * Collects the replies to one SYNOD.RUN request, which is a batch of commands or queries (called records). The replies
 * go into a single buffer, which is sent to the client as one RESP push message (wire/resp-runs.ts).
 */
import { copyBytes } from '../../api/calls.ts';
import { borrowBuffer, returnBuffer } from '../../base/buffer-pool.ts';
import { copyRange } from '../../base/copy-range.ts';
import { SynodError } from '../../base/errors.ts';
import { pushHead, RECORD_ERROR_BIT, RECORD_HEADER_BYTES } from '../../wire/resp-runs.ts';
import { encodeError } from '../wire-error.ts';

/**
 * The bytes reserved at the start of the buffer for the message header. The header is written last, because it contains
 * the length of the body.
 */
const HEAD_BYTES = 48;
const INITIAL_RECORD_BYTES = 96;
/**
 * Up to this many bytes, a loop copies faster than `copyRange`, which allocates a view of the source.
 */
const SHORT_BYTES = 96;

export class RunReplies {
  readonly tag: number;
  readonly isWrite: boolean;
  /** The size in bytes of the SYNOD.RUN request that these replies answer. */
  readonly requestBytes: number;
  readonly count: number;
  /** The size of the replies that were added so far. */
  replyBytes = 0;
  #buffer: Buffer;
  #at = HEAD_BYTES;
  #next = 0;
  /**
   * The replies that arrived out of order, such as immediate rejections, keyed by their command's index in the batch.
   * They wait in this map until all earlier commands of the batch are answered.
   */
  #early: Map<number, { bytes: Uint8Array; flag: number }> | undefined;

  constructor(tag: number, isWrite: boolean, count: number, requestBytes: number) {
    this.tag = tag;
    this.isWrite = isWrite;
    this.count = count;
    this.requestBytes = requestBytes;
    this.#buffer = Buffer.allocUnsafe(HEAD_BYTES + count * INITIAL_RECORD_BYTES);
  }

  get isComplete(): boolean {
    return this.#next === this.count;
  }

  /** Stores a copy of the reply to the command or query at position `index` in the batch. */
  add(index: number, bytes: Uint8Array, offset: number, length: number, flag = 0): void {
    this.replyBytes += length;
    if (index !== this.#next) {
      this.#early ??= new Map();
      this.#early.set(index, { bytes: copyBytes(bytes, offset, length), flag });
      return;
    }
    this.#append(bytes, offset, length, flag);
    for (let early = this.#early?.get(this.#next); early !== undefined; early = this.#early?.get(this.#next))
      this.#append(early.bytes, 0, early.bytes.length, early.flag);
  }

  addError(index: number, error: unknown): void {
    const bytes = encodeError(this.isWrite ? error : asReadError(error));
    this.add(index, bytes, 0, bytes.length, RECORD_ERROR_BIT);
  }

  #append(bytes: Uint8Array, offset: number, length: number, flag: number): void {
    const from = this.#at + RECORD_HEADER_BYTES;
    if (from + length + 2 > this.#buffer.length) {
      const isLast = this.#next === this.count - 1;
      const grown = borrowBuffer((isLast ? 1 : 2) * (from + length) + 2);
      this.#buffer.copy(grown, 0, 0, this.#at);
      returnBuffer(this.#buffer);
      this.#buffer = grown;
    }
    const buffer = this.#buffer;
    buffer.writeInt32LE(length | flag, this.#at);
    if (length > SHORT_BYTES) copyRange(bytes, offset, buffer, from, length);
    else for (let i = 0; i < length; i++) buffer[from + i] = bytes[offset + i];
    this.#at = from + length;
    this.#next += 1;
  }

  /** Writes the header and returns the complete RESP push message. */
  finish(): Buffer {
    const head = pushHead('run', this.tag, this.#at - HEAD_BYTES);
    this.#buffer.write(head, HEAD_BYTES - head.length, 'latin1');
    this.#buffer[this.#at] = 13;
    this.#buffer[this.#at + 1] = 10;
    return this.#buffer.subarray(HEAD_BYTES - head.length, this.#at + 2);
  }
}

/**
 * Converts an "outcome unknown" or "session expired" error into a retryable timeout, because a read changes nothing and
 * is always safe to repeat. Other errors are returned unchanged.
 */
export function asReadError(error: unknown): unknown {
  const code = error instanceof SynodError ? error.code : undefined;
  if (code !== 'ERR_SYNOD_OUTCOME_UNKNOWN' && code !== 'ERR_SYNOD_SESSION_EXPIRED') return error;
  return new SynodError('ERR_SYNOD_TIMEOUT', 'The read was not answered. Try again, or check the shard for a leader.');
}
