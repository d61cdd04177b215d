/**
 * Writes kv commands into one reused buffer, so that a call allocates no byte array. Strings are encoded in place. The
 * result is valid until the next command is written, and a `Sender` copies it before it returns. The formats are in
 * single-key.ts and layout.ts.
 */

import { type Field, StagingBuffer } from '../../api/staging-buffer.ts';
import { highWord } from '../../base/bits.ts';
import { SynodError } from '../../base/errors.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import {
  ATOMIC_HEADER_BYTES,
  IDEMPOTENT_HEADER_BYTES,
  ITEM_HEADER_BYTES,
  ITEM_PUT,
  ITEM_TTL_BYTE,
  KV_ATOMIC,
  KV_IDEMPOTENT,
  KV_RANGE,
  ONCE_HEADER_BYTES,
  ONCE_ID_BYTES,
} from './layout.ts';
import { KV_HEADER_BYTES, KV_PUT } from './single-key.ts';

/**
 * One check or operation of a kv transaction. Unlike in `Item`, the key and value may be strings, which are encoded
 * directly into the command buffer.
 */
export interface InlineItem {
  kind: number;
  key: Field;
  value?: Field | undefined;
  operand?: number;
  ttl?: number;
}

const RANGE_HEADER_BYTES = 16;
const KEPT_MS_WORD = 8;
const LONE_SURROGATE = /\p{Surrogate}/u;

export class CommandWriter {
  readonly #out = new StagingBuffer();

  /** Encodes a put, get or delete without a TTL. Throws ERR_SYNOD_KEY for an invalid key. */
  singleKey(op: number, key: Field, value: Field): Uint8Array {
    const out = this.#out;
    out.begin();
    const keyLength = checkKey(key, out.write(key, KV_HEADER_BYTES));
    const valueAt = out.pad(KV_HEADER_BYTES + keyLength);
    const valueLength = out.write(value, valueAt);
    out.words[0] = op | (keyLength << 8);
    out.words[1] = 0;
    return out.view(valueAt + valueLength);
  }

  /** Encodes a put. A `ttlMs` of 0 means none. Throws ERR_SYNOD_KEY for an invalid key. */
  put(key: Field, value: Field, ttlMs: number): Uint8Array {
    if (ttlMs === 0) return this.singleKey(KV_PUT, key, value);
    return this.conditional(undefined, { kind: ITEM_PUT, key, value, operand: 0, ttl: ttlMs });
  }

  /**
   * Encodes a transaction with one operation, which is applied if `check` is absent or holds. Throws ERR_SYNOD_KEY for
   * an invalid key.
   */
  conditional(check: InlineItem | undefined, operation: InlineItem): Uint8Array {
    this.#begin(KV_ATOMIC, check === undefined ? 0 : 1, 1, 0);
    const at = check === undefined ? ATOMIC_HEADER_BYTES : this.#item(check, ATOMIC_HEADER_BYTES, true);
    return this.#out.view(this.#item(operation, at, true));
  }

  /** Encodes a transaction. Its keys are not validated, because some items use an empty key as a range bound. */
  atomic(checks: readonly InlineItem[], operations: readonly InlineItem[], others: readonly InlineItem[]): Uint8Array {
    this.#begin(KV_ATOMIC, checks.length, operations.length, others.length);
    let at = ATOMIC_HEADER_BYTES;
    for (const check of checks) at = this.#item(check, at, false);
    for (const operation of operations) at = this.#item(operation, at, false);
    for (const other of others) at = this.#item(other, at, false);
    return this.#out.view(at);
  }

  /**
   * Encodes a query for the keys in [from, to). An empty `to` means no upper bound, and a `limit` of 0 asks for as many
   * entries as fit in one reply.
   */
  range(from: Uint8Array, to: Uint8Array, limit = 0, flags = 0): Uint8Array {
    const out = this.#out;
    this.#begin(KV_RANGE | (flags << 8), limit, from.length, to.length);
    const at = out.pad(RANGE_HEADER_BYTES + out.write(from, RANGE_HEADER_BYTES));
    return out.view(out.pad(at + out.write(to, at)));
  }

  /**
   * Wraps a command so that it is applied once per `id`. A later command with the same id but a different `fingerprint`
   * (a hash of the request) is rejected with KV_ID_REUSED. `flags` is 0 or IDEMPOTENT_GUARDED. The command must not lie
   * in this writer's buffer.
   */
  idempotent(
    id: Uint8Array,
    fingerprint: Uint8Array,
    keptMs: number,
    command: Uint8Array,
    flags: number,
    routeHash = 0,
  ): Uint8Array {
    const out = this.#out;
    this.#begin(KV_IDEMPOTENT | flags, routeHash, 0, 0);
    out.bytes.set(id, ONCE_HEADER_BYTES - ONCE_ID_BYTES);
    out.bytes.set(fingerprint, ONCE_HEADER_BYTES);
    out.words[KEPT_MS_WORD] = keptMs;
    out.words[KEPT_MS_WORD + 1] = highWord(keptMs);
    return out.view(IDEMPOTENT_HEADER_BYTES + out.write(command, IDEMPOTENT_HEADER_BYTES));
  }

  #begin(first: number, second: number, third: number, fourth: number): void {
    this.#out.begin();
    const { words } = this.#out;
    words[0] = first;
    words[1] = second;
    words[2] = third;
    words[3] = fourth;
  }

  /**
   * Writes one check or operation at byte `at` and returns the offset after it. If `isChecked` is set, the key must be
   * valid and a put must have a value.
   */
  #item({ kind, key, value, operand = 0, ttl = 0 }: InlineItem, at: number, isChecked: boolean): number {
    const out = this.#out;
    const keyLength = out.write(key, at + ITEM_HEADER_BYTES);
    if (isChecked) checkKey(key, keyLength);
    const valueAt = out.pad(at + ITEM_HEADER_BYTES + keyLength);
    const valueLength = out.write(isChecked && kind === ITEM_PUT ? (value as Field) : (value ?? ''), valueAt);
    const { words } = out;
    const word = at >> 2;
    words[word] = kind | (keyLength << 8);
    words[word + 1] = valueLength;
    words[word + 2] = operand;
    words[word + 3] = highWord(operand);
    words[word + ITEM_TTL_BYTE / 4] = ttl;
    words[word + ITEM_TTL_BYTE / 4 + 1] = highWord(ttl);
    return out.pad(valueAt + valueLength);
  }
}

/** Throws ERR_SYNOD_KEY if the key is invalid. Otherwise returns `length`, which is the key's size in bytes. */
function checkKey(key: Field, length: number): number {
  if (length === 0 || length > KEY_BYTES_MAX)
    throw new SynodError(
      'ERR_SYNOD_KEY',
      `Invalid key: expected 1 to ${KEY_BYTES_MAX} bytes including the prefix, got ${length}.`,
    );
  // UTF-8 encodes every lone surrogate as U+FFFD, so distinct keys would collide.
  if (length !== key.length && LONE_SURROGATE.test(key as string))
    throw new SynodError('ERR_SYNOD_KEY', 'Invalid key: it contains half of a surrogate pair.');
  return length;
}

/** The command writer that all kv store calls on this thread share. Each call overwrites the previous command. */
export const commandWriter = new CommandWriter();
