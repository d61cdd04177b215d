/**
 * A burst is the unit of transfer on a connection: a 32-byte header and a body. The header has these fields:
 *
 *   0   MAGIC
 *   4   VERSION << 24 | KIND << 16 | STREAM << 8
 *   8   LENGTH        bytes of the body: whole frames for DATA, any bytes for NOTE (a control message), otherwise 0
 *   12  LINK          the number that identifies the connection; a burst from another one is rejected (rule S24)
 *   16  SEQUENCE      counts the bursts of this stream and direction from 0, and wraps
 *   20  BODY_CRC      crc32c of the body
 *   24  STAMP         the sender's clock in PING (echoed in PONG), or a reason code in GOODBYE
 *   28  HEADER_CRC    crc32c of the 28 bytes before it
 *
 * The whole header is validated before any of the body is read, so a body never overflows its buffer.
 * @hot
 */

import type { Reason } from '../../api/status/link-reasons.ts';
import { assert } from '../../base/assert.ts';
import { crc32c } from '../../base/crc32c.ts';
import {
  BURST_BYTES_MAX,
  CONTROL_BURST_BYTES_MAX,
  FRAME_ALIGNMENT,
  NOTE_BYTES_MAX,
  WIRE_VERSION,
} from '../../base/limits.ts';
import { STREAM_CONTROL } from '../transport.ts';

export const BURST_HEADER_BYTES = 32;
export const BURST_HEADER_WORDS = BURST_HEADER_BYTES / 4;
/** The first word of every burst header. Stored little-endian, its four bytes spell "SYNb". */
export const BURST_MAGIC = 0x624e5953;

export const BURST_DATA = 1;
export const BURST_PING = 2;
export const BURST_PONG = 3;
export const BURST_NOTE = 4;
/** The last burst of a connection. It carries the sender's reason for closing. */
export const BURST_GOODBYE = 5;

const FORM_WORD = 1;
const LENGTH_WORD = 2;
const LINK_WORD = 3;
const SEQUENCE_WORD = 4;
const BODY_CRC_WORD = 5;
const STAMP_WORD = 6;
const HEADER_CRC_WORD = 7;
const CHECKED_BYTES = HEADER_CRC_WORD * 4;

/**
 * Returns the maximum number of bytes of frames that one burst (unit of transfer) may carry on the stream `lane`, which
 * is either the bulk or the control stream.
 */
export function burstBytesMax(lane: number): number {
  return lane === STREAM_CONTROL ? CONTROL_BURST_BYTES_MAX : BURST_BYTES_MAX;
}

/**
 * Writes the headers of the bursts (units of transfer) that one stream sends. The headers go into a circular buffer, so
 * that each stays unchanged while the socket is still sending it.
 */
export class BurstHeaders {
  readonly bytes: Uint8Array;
  private readonly words: Int32Array;
  private readonly count: number;
  private readonly link: number;
  private readonly lane: number;
  private sequence = 0;

  /**
   * `count` is the number of headers that the circular buffer holds, and so the maximum number that may be waiting to
   * be sent.
   */
  constructor(count: number, link: number, lane: number) {
    assert(count > 0, 'at least one header must fit in flight');
    this.words = new Int32Array(count * BURST_HEADER_WORDS);
    this.bytes = new Uint8Array(this.words.buffer);
    this.count = count;
    this.link = link | 0;
    this.lane = lane;
  }

  /**
   * Writes the next header and returns its offset in `bytes`. The buffer is circular, so the header is overwritten
   * after `count` further calls.
   */
  write(kind: number, length: number, bodyCrc: number, stamp: number): number {
    const slot = (this.sequence >>> 0) % this.count;
    const word = slot * BURST_HEADER_WORDS;
    const words = this.words;
    words[word] = BURST_MAGIC;
    words[word + FORM_WORD] = (WIRE_VERSION << 24) | (kind << 16) | (this.lane << 8);
    words[word + LENGTH_WORD] = length;
    words[word + LINK_WORD] = this.link;
    words[word + SEQUENCE_WORD] = this.sequence;
    words[word + BODY_CRC_WORD] = bodyCrc;
    words[word + STAMP_WORD] = stamp;
    words[word + HEADER_CRC_WORD] = crc32c(this.bytes, word * 4, CHECKED_BYTES, 0);
    this.sequence = (this.sequence + 1) | 0;
    return word * 4;
  }
}

/**
 * Validates the headers of the bursts (units of transfer) that arrive on one stream. Copy each header into `bytes`, and
 * then call `violation()`.
 */
export class BurstValidator {
  readonly bytes: Uint8Array;
  private readonly words: Int32Array;
  private readonly link: number;
  private readonly lane: number;
  private sequence = 0;

  constructor(link: number, lane: number) {
    this.words = new Int32Array(BURST_HEADER_WORDS);
    this.bytes = new Uint8Array(this.words.buffer);
    this.link = link | 0;
    this.lane = lane;
  }

  /**
   * Returns why the header in `bytes` is invalid. If it is valid, returns undefined and advances the expected sequence
   * number.
   */
  violation(): Reason | undefined {
    const words = this.words;
    if (words[0] !== BURST_MAGIC) return 'notSynod';
    if (words[HEADER_CRC_WORD] !== crc32c(this.bytes, 0, CHECKED_BYTES, 0)) return 'checksum';
    if (words[FORM_WORD] >>> 24 !== WIRE_VERSION) return 'wireVersion';
    if (words[LINK_WORD] !== this.link) return 'wrongLink';
    if (words[SEQUENCE_WORD] !== this.sequence) return 'wrongSequence';
    if ((words[FORM_WORD] & 0xffff) !== this.lane << 8) return 'malformed';
    const wrong = this.lengthViolation();
    if (wrong !== undefined) return wrong;
    this.sequence = (this.sequence + 1) | 0;
    return undefined;
  }

  private lengthViolation(): Reason | undefined {
    const length = this.length;
    switch (this.kind) {
      case BURST_DATA:
        if (length > burstBytesMax(this.lane)) return 'tooLong';
        return length >= FRAME_ALIGNMENT && length % FRAME_ALIGNMENT === 0 ? undefined : 'malformed';
      case BURST_NOTE:
        if (length > NOTE_BYTES_MAX) return 'tooLong';
        return length > 0 && this.lane === STREAM_CONTROL ? undefined : 'malformed';
      case BURST_PING:
      case BURST_PONG:
      case BURST_GOODBYE:
        return length === 0 ? undefined : 'malformed';
      default:
        return 'malformed';
    }
  }

  get kind(): number {
    return (this.words[FORM_WORD] >>> 16) & 0xff;
  }

  /**
   * The body length that the header states. It is read as unsigned, so that a negative value cannot pass the check
   * against the maximum length.
   */
  get length(): number {
    return this.words[LENGTH_WORD] >>> 0;
  }

  get bodyCrc(): number {
    return this.words[BODY_CRC_WORD];
  }

  get stamp(): number {
    return this.words[STAMP_WORD];
  }
}
