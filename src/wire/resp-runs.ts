/**
 * The protocol between `synod/client` and a node: four RESP extension commands, each answered by a RESP3 push that
 * repeats the request's tag. Pushes arrive in any order, so a shard without a leader delays no other shard.
 *
 *   SYNOD.HELLO   tag                                   ─▶  hello   tag  NodeHello as JSON
 *   SYNOD.RUN     tag shard mode timeoutMs records      ─▶  run     tag  one record per request record
 *   SYNOD.WATCH   tag shard after                       ─▶  moved   tag  the shard's revision, in decimal
 *   SYNOD.UNWATCH tag                                       (no answer)
 *   any of them, if it fails as a whole                 ─▶  error   tag  WireError as JSON
 *   unrequested, when the node shuts down               ─▶  closing 0    empty
 *   last, once every executed request is answered       ─▶  closing 0    ALL_ANSWERED
 *   unrequested, while a request is arriving            ─▶  receiving    the tag of the last complete request, empty
 *   unrequested, while a run waits for a busy shard     ─▶  waiting tag  empty
 *   unrequested, while a worker runs one of its queries ─▶  running tag  the record's index, in decimal
 *
 * `receiving` and `waiting` show that a slow node is making progress, and `running` that a query must not be sent to
 * another node. They are optional, because a client skips unknown kinds.
 *
 *   push      >3 CRLF +kind CRLF :tag CRLF $length CRLF body CRLF
 *   record    length as 32 bits, little-endian, then the bytes. In a reply, the top bit marks a WireError as JSON.
 */

import type { ClusterIdentity } from '../api/cluster-identity.ts';
import type { Routing } from '../api/routing.ts';
import type { MachineStatus } from '../api/status/status.ts';
import { ERROR_CODES, type ErrorCode, reportedError, SynodError } from '../base/errors.ts';
import { GrowingBytes } from '../base/growing-bytes.ts';
import { type WireDetails, withWireDetails } from './refusals.ts';

/**
 * A client sends this value in the HTTP `Upgrade` header of `GET /routing` to switch the connection to Synod's
 * pipelined RESP protocol.
 */
export const UPGRADE_PROTOCOL = 'synod-resp/1';
/** A client's requests have its PROTOCOL_LEVEL in this header, so that a later release can refuse an outdated client. */
export const LEVEL_HEADER = 'synod-level';

/**
 * A run is a batch of calls to one shard, sent as one SYNOD.RUN request. It holds either commands or queries of one
 * consistency level. An index into this list is the request's `mode` argument.
 */
export const RUN_MODES = ['write', 'linearizable', 'lease', 'session', 'stale'] as const;
export type RunMode = (typeof RUN_MODES)[number];

export const RUN_RECORDS_MAX = 256;
export const RECORD_HEADER_BYTES = 4;
export const RECORD_ERROR_BIT = 0x8000_0000;
/** A request may exceed the `payloadBytesMax` setting by this many bytes. */
export const REQUEST_SLACK_BYTES = 1 << 20;
/**
 * A node stops reading from a connection that has this many unanswered commands and queries, or whose unanswered
 * payloads reach PENDING_BYTES_MAX.
 */
export const PENDING_RECORDS_MAX = 16_384;
export const PENDING_BYTES_MAX = 1 << 24;

/**
 * A node's answer to SYNOD.HELLO. The request is cheap enough to serve as a ping. The fields that describe the state of
 * the shards may be up to 250 ms old.
 */
export interface NodeHello {
  protocol: 1;
  /** The node's PROTOCOL_LEVEL. The answer to `GET /routing` has it too, if the request has LEVEL_HEADER. */
  level: number;
  /** The node's id; 0 for an in-process cluster. */
  node: number;
  cluster?: ClusterIdentity | undefined;
  /** How keys map to shards. Null while the node cannot tell, as in the pause of a resharding. */
  routing: Routing | null;
  /** The user's machine, if there is one. */
  machine?: MachineStatus | undefined;
  payloadBytesMax: number;
  /** The timeout that the node applies to SYNOD.RUN requests whose `timeoutMs` argument is 0. */
  timeoutMs: number;
  /** The number of shards that this node leads. */
  leads: number;
  /** Shards that have no known leader or have stopped on this node. */
  unavailable: number[];
  /** Shards for which this node serves reads but rejects writes, because the disk is full. */
  full: number[];
}

export interface WireError extends WireDetails {
  code: ErrorCode;
  message: string;
  /** Present if the error is retryable although its code is not. */
  retryable?: true;
}

/** Tells the client that its unanswered requests were not executed, because they crossed the node's first `closing`. */
export const ALL_ANSWERED = 'all answered';

/** The least time between two notices of progress. */
export const NOTICE_MS = 100;
/** After a `waiting` push, the next one may be later by this fraction of the time that the run has waited. */
export const NOTICE_BACKOFF = 1 / 2;

const PUSH_KINDS = ['run', 'hello', 'moved', 'error', 'closing', 'receiving', 'waiting', 'running'] as const;
export type PushKind = (typeof PUSH_KINDS)[number];

/**
 * The maximum size of a valid push message. A node never sends a larger message, because it replaces replies with
 * errors before it has buffered this many bytes for one connection.
 */
const PUSH_BYTES_MAX = 1 << 27;
/** A longer payload is not copied into its request, because large new buffers cause major collections. */
const COPIED_BYTES_MAX = 4096;
const PUSH_HEAD_BYTES_MAX = 64;
const PUSH_HEAD = /^>3\r\n\+([a-z]{1,12})\r\n:(\d{1,16})\r\n\$(\d{1,9})\r\n/;

const bulk = (word: string | number): string => `$${`${word}`.length}\r\n${word}\r\n`;
const request = (...words: (string | number)[]): string => `*${words.length}\r\n${words.map(bulk).join('')}`;

export const encodeHello = (tag: number): string => request('SYNOD.HELLO', tag);
export const encodeWatch = (tag: number, shard: number, after: number): string =>
  request('SYNOD.WATCH', tag, shard, after);
export const encodeUnwatch = (tag: number): string => request('SYNOD.UNWATCH', tag);

/**
 * Encodes a SYNOD.RUN request, which carries 1 to RUN_RECORDS_MAX commands or queries for one shard. `timeoutMs` is a
 * whole number; 0 selects the node's default timeout. A long payload is itself one of the returned pieces, and must
 * not change afterwards.
 */
export function encodeRunRequest(
  tag: number,
  shard: number,
  mode: RunMode,
  timeoutMs: number,
  payloads: readonly Uint8Array[],
): Uint8Array[] {
  let [bytes, sharedBytes] = [0, 0];
  for (const { length } of payloads) {
    bytes += RECORD_HEADER_BYTES + length;
    if (length > COPIED_BYTES_MAX) sharedBytes += length;
  }
  const words = bulk(tag) + bulk(shard) + bulk(RUN_MODES.indexOf(mode)) + bulk(timeoutMs);
  const head = `*6\r\n$9\r\nSYNOD.RUN\r\n${words}$${bytes}\r\n`;
  const pieces: Uint8Array[] = [];
  const frame = Buffer.allocUnsafe(head.length + bytes - sharedBytes + 2);
  let [from, at] = [0, frame.write(head, 'latin1')];
  for (const payload of payloads) {
    at = frame.writeUInt32LE(payload.length, at);
    if (payload.length > COPIED_BYTES_MAX) {
      pieces.push(frame.subarray(from, at), payload);
      from = at;
    } else {
      frame.set(payload, at);
      at += payload.length;
    }
  }
  frame[at] = 13;
  frame[at + 1] = 10;
  pieces.push(from === 0 ? frame : frame.subarray(from));
  return pieces;
}

/** Encodes the header of a RESP3 push message. The caller must append the body and then CRLF. */
export function pushHead(kind: PushKind, tag: number, bodyBytes: number): string {
  return `>3\r\n+${kind}\r\n:${tag}\r\n$${bodyBytes}\r\n`;
}

/**
 * Splits the byte stream from a node into RESP3 push messages. Parsing takes linear time, no matter how the stream is
 * divided into chunks.
 */
export class PushReader {
  /** The tag of the message of which only a part has arrived, or 0. */
  partialTag = 0;
  readonly #onPush: (kind: PushKind, tag: number, body: Buffer) => void;
  /** The start of an incomplete message, and what has arrived since. */
  readonly #partial = new GrowingBytes();
  #needed = 0;

  /**
   * `onPush` is called for each push message of a known kind; other messages are skipped. Its `body` argument may share
   * memory with the chunks that were passed to `read`.
   */
  constructor(onPush: (kind: PushKind, tag: number, body: Buffer) => void) {
    this.#onPush = onPush;
  }

  /**
   * Consumes bytes from the socket, and calls `onPush` for each complete push message.
   * @throws {SynodError} `ERR_SYNOD_UNREACHABLE` if the bytes are not valid pushes. The connection is then unusable.
   */
  read(chunk: Buffer): void {
    let rest = chunk;
    if (this.#partial.length > 0) {
      // Only the bytes of the incomplete message are copied, once its length is known.
      const missing = this.#needed > 0 ? this.#needed - this.#partial.length : chunk.length;
      this.#partial.add(chunk.subarray(0, missing));
      if (chunk.length < missing) return;
      this.#parse(this.#partial.take());
      rest = chunk.subarray(missing);
    }
    if (rest.length > 0) this.#parse(rest);
  }

  #parse(input: Buffer): void {
    let at = 0;
    this.#needed = 0;
    this.partialTag = 0;
    while (at < input.length) {
      const start = input.toString('latin1', at, at + PUSH_HEAD_BYTES_MAX);
      const head = PUSH_HEAD.exec(start);
      if (head === null && start[0] === '>' && start.length < PUSH_HEAD_BYTES_MAX) break;
      if (head === null || Number(head[3]) > PUSH_BYTES_MAX) throw notAPush(start);
      const from = at + head[0].length;
      const end = from + Number(head[3]);
      if (end + 2 > input.length) {
        this.#needed = end + 2 - at;
        this.#partial.reserve(this.#needed);
        this.partialTag = Number(head[2]);
        break;
      }
      if (input[end] !== 13 || input[end + 1] !== 10) throw notAPush(start);
      at = end + 2;
      const kind = head[1] as PushKind;
      if (PUSH_KINDS.includes(kind)) this.#onPush(kind, Number(head[2]), input.subarray(from, end));
    }
    if (at < input.length) this.#partial.add(input.subarray(at));
  }
}

/**
 * Decodes the body of a `run` push: a reply or an error for each record of the request, in order. Replies are views
 * of `body`.
 *
 * @throws {SynodError} `ERR_SYNOD_UNREACHABLE` if the body is malformed.
 */
export function readRunReplies(body: Buffer): (Uint8Array | SynodError)[] {
  const replies: (Uint8Array | SynodError)[] = [];
  for (let at = 0; at < body.length;) {
    const from = at + RECORD_HEADER_BYTES;
    const header = from <= body.length ? body.readInt32LE(at) : 0;
    const length = header & ~RECORD_ERROR_BIT;
    at = from + length;
    if (at > body.length) throw notAPush('a truncated run');
    const record = body.subarray(from, at);
    replies.push(header < 0 ? readError(record) : record);
  }
  return replies;
}

/** True if the first record in the body of a `run` push is not an error. */
export const startsWithReply = (body: Buffer): boolean =>
  body.length >= RECORD_HEADER_BYTES && body.readInt32LE(0) >= 0;

/**
 * Decodes an error that a node sent as JSON. An error code that this version does not know becomes
 * `ERR_SYNOD_INVARIANT`.
 */
export function readError(body: Buffer): SynodError {
  let error: Partial<WireError> | null;
  try {
    error = JSON.parse(body.toString()) as Partial<WireError> | null;
  } catch {
    throw notAPush(body.toString('latin1', 0, PUSH_HEAD_BYTES_MAX));
  }
  const code = Object.hasOwn(ERROR_CODES, error?.code ?? '') ? (error?.code as ErrorCode) : 'ERR_SYNOD_INVARIANT';
  return withWireDetails(reportedError(code, String(error?.message), error?.retryable), error);
}

function notAPush(start: string): SynodError {
  return new SynodError(
    'ERR_SYNOD_UNREACHABLE',
    `The node sent ${JSON.stringify(start)}, which is not part of the ${UPGRADE_PROTOCOL} protocol.`,
  );
}
