/**
 * The formats of the kv machine's single-key commands and replies, with encoders for clients.
 *
 * Command, 8-byte aligned:
 *
 *   0   OP | KEY_LENGTH << 8         4   TTL_MS (put; 0 = the key never expires)
 *   8   expected revision (compare-and-swap; 0 = must not exist) or delta (increment): low, high; absent for other ops
 *   ..  key, zeros to a multiple of 4
 *   ..  value to the end (put, compare-and-swap)
 *
 * Reply:
 *
 *   0   STATUS                       4   0
 *   8   the key's revision: low, high (0 = does not exist)
 *   16  get: value; increment: the new number, low, high
 *
 * Revisions come from one counter of the machine: each change of any key takes the next one.
 */
import { align, fromWords, highWord, wordAt } from '../../base/bits.ts';
import { SynodError } from '../../base/errors.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { encodeUtf8, isShortAscii, SHORT_LENGTH } from '../../base/utf8.ts';

export const KV_PUT = 1;
export const KV_GET = 2;
export const KV_DELETE = 3;
export const KV_SWAP = 4;
export const KV_INCREMENT = 5;

export const KV_OK = 0;
export const KV_NOT_FOUND = 1;
/** The key's revision is not the expected one. The reply carries the actual revision. */
export const KV_CONFLICT = 2;
/**
 * The status of an increment that changed nothing, because the stored value is not an 8-byte number or the sum is not a
 * safe integer.
 */
export const KV_NOT_A_NUMBER = 3;
export const KV_MALFORMED = 4;

export const KV_TTL_WORD = 1;
/** The longest TTL of a single-key put: about 24 days, the most that a signed 32-bit word holds. */
export const KV_TTL_MS_MAX = 2 ** 31 - 1;
/**
 * The index of the 32-bit word in a command at which its operand starts: the expected revision of a compare-and-swap,
 * or the delta of an increment.
 */
export const KV_OPERAND_WORD = 2;
export const KV_HEADER_BYTES = 8;
export const KV_OPERAND_BYTES = 8;
export const KV_REPLY_REVISION_BYTE = 8;
export const KV_REPLY_BYTES = 16;

export function hasOperand(op: number): boolean {
  return op === KV_SWAP || op === KV_INCREMENT;
}

/** The size of a command in bytes. */
export function kvCommandBytes(op: number, keyLength: number, valueLength: number): number {
  const key = align(keyLength, 4);
  return KV_HEADER_BYTES + (hasOperand(op) ? KV_OPERAND_BYTES : 0) + key + valueLength;
}

/** The key of a single-key command or query. Undefined for any other payload, or if the key is not UTF-8. */
export function keyOfKvCommand(command: Uint8Array): string | undefined {
  if (command.length < KV_HEADER_BYTES) return undefined;
  const view = new DataView(command.buffer, command.byteOffset, command.byteLength);
  const head = view.getInt32(0, true);
  const [op, length] = [head & 0xff, head >>> 8];
  const at = kvCommandBytes(op, 0, 0);
  if (op < KV_PUT || op > KV_INCREMENT || length === 0 || at + length > command.length) return undefined;
  try {
    return strictDecoder.decode(command.subarray(at, at + length));
  } catch {
    return undefined;
  }
}

/**
 * The result of `kv.decodeReply`.
 *
 * @category Advanced
 */
export interface KvReply {
  /** The outcome of the command or query. */
  status: 'ok' | 'notFound' | 'conflict' | 'notANumber' | 'malformed';
  /** The key's revision. After a `conflict`, it is the current one. */
  revision: number;
  /** The value, in the reply to a get. */
  value: Uint8Array | undefined;
  /** The new number, in the reply to an increment. */
  number: number | undefined;
}

const STATUSES = ['ok', 'notFound', 'conflict', 'notANumber', 'malformed'] as const;
const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

type Bytes = Uint8Array | string;

/** Builds commands of the built-in key-value machine for `propose` (`get` also for `read`), and decodes its replies. */
export const kv = {
  /**
   * Sets a key. It expires after `ttlMs` of log time (at most 2^31 - 1), or never if `ttlMs` is 0.
   *
   * @category Advanced
   */
  put: (key: Bytes, value: Bytes, ttlMs = 0): Uint8Array => encode(KV_PUT, key, value, ttlMs, 0),
  /**
   * Builds a command that reads a key. It also works as a query for `read`.
   *
   * @category Advanced
   */
  get: (key: Bytes): Uint8Array => encode(KV_GET, key, '', 0, 0),
  /**
   * Builds a command that removes a key. Its reply has the removed revision.
   *
   * @category Advanced
   */
  delete: (key: Bytes): Uint8Array => encode(KV_DELETE, key, '', 0, 0),
  /**
   * Sets a key if its revision is `expected`. Pass 0 to require that the key does not exist.
   *
   * @category Advanced
   */
  compareAndSwap: (key: Bytes, expected: number, value: Bytes): Uint8Array => encode(KV_SWAP, key, value, 0, expected),
  /**
   * Adds to the 8-byte number under a key, starting from 0. A sum beyond 2^53 gets the status 'notANumber'.
   *
   * @category Advanced
   */
  increment: (key: Bytes, delta = 1): Uint8Array => encode(KV_INCREMENT, key, '', 0, delta),
  /**
   * Decodes the reply to one of these commands as `{ status, revision, value, number }`.
   *
   * @category Advanced
   */
  decodeReply,
};

/** Scratch space for a command's header. Creating a view per command would cost more than the rest of the encoding. */
const head = new Int32Array((KV_HEADER_BYTES + KV_OPERAND_BYTES) / 4);
const headBytes = new Uint8Array(head.buffer);

function encode(op: number, key: Bytes, value: Bytes, ttlMs: number, operand: number): Uint8Array {
  const keyPart = isShortAscii(key) ? key : bytesOf(key);
  const valuePart = isShortAscii(value) ? value : bytesOf(value);
  if (keyPart === undefined || !isText(keyPart, key))
    throw new SynodError('ERR_SYNOD_KEY', 'Invalid key: expected a Uint8Array, or a string without lone surrogates.');
  if (valuePart === undefined)
    throw new SynodError('ERR_SYNOD_CONFIG', 'Invalid value: expected a string or a Uint8Array.');
  if (keyPart.length === 0 || keyPart.length > KEY_BYTES_MAX) {
    throw new SynodError('ERR_SYNOD_KEY', `Invalid key: expected 1 to ${KEY_BYTES_MAX} bytes, got ${keyPart.length}.`);
  }
  if (!Number.isInteger(ttlMs) || ttlMs < 0 || ttlMs > KV_TTL_MS_MAX) {
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      `Invalid ttlMs: expected an integer from 0 to ${KV_TTL_MS_MAX}, got ${ttlMs}.`,
    );
  }
  if (!Number.isSafeInteger(operand)) {
    throw new SynodError('ERR_SYNOD_CONFIG', `Invalid revision or delta: expected a safe integer, got ${operand}.`);
  }
  const bytes = new Uint8Array(kvCommandBytes(op, keyPart.length, valuePart.length));
  head[0] = op | (keyPart.length << 8);
  head[1] = ttlMs;
  head[2] = operand;
  head[3] = highWord(operand);
  const keyAt = kvCommandBytes(op, 0, 0);
  for (let i = 0; i < keyAt; i++) bytes[i] = headBytes[i];
  write(bytes, keyAt, keyPart);
  write(bytes, keyAt + align(keyPart.length, 4), valuePart);
  return bytes;
}

/**
 * Converts a string to UTF-8, returns a byte array unchanged, and returns undefined for anything else. It avoids
 * `instanceof`, which fails for arrays from another JavaScript realm.
 */
function bytesOf(text: Bytes): Uint8Array | undefined {
  if (typeof text === 'string') return encodeUtf8(text);
  return ArrayBuffer.isView(text) && text.BYTES_PER_ELEMENT === 1 ? text : undefined;
}

/**
 * Returns false if `key` is a string with a lone surrogate. UTF-8 encodes all of those as U+FFFD, so different keys
 * would collide.
 */
function isText(part: Bytes, key: Bytes): boolean {
  return typeof part === 'string' || typeof key !== 'string' || !/\p{Surrogate}/u.test(key);
}

function write(target: Uint8Array, at: number, part: Bytes): void {
  if (typeof part === 'string') for (let i = 0; i < part.length; i++) target[at + i] = part.charCodeAt(i);
  else if (part.length > SHORT_LENGTH) target.set(part, at);
  else for (let i = 0; i < part.length; i++) target[at + i] = part[i];
}

function decodeReply(reply: Uint8Array): KvReply {
  if (reply.length < KV_REPLY_BYTES) throw new RangeError('The reply is too short for a kv machine.');
  const status = STATUSES[wordAt(reply, 0)] ?? 'malformed';
  const revision = fromWords(wordAt(reply, 8), wordAt(reply, 12));
  const rest = reply.length - KV_REPLY_BYTES;
  const number = rest === 8 ? fromWords(wordAt(reply, 16), wordAt(reply, 20)) : undefined;
  return { status, revision, value: status === 'ok' && rest > 0 ? reply.slice(KV_REPLY_BYTES) : undefined, number };
}
