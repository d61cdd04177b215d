/**
 * Idempotent writes. This file wraps a command with the caller's `id`, and creates the errors for a retry whose
 * original result cannot be returned.
 */

import type { Receiver } from '../api/calls.ts';
import type { CallOptions } from '../api/options.ts';
import { routeHashOf } from '../api/routing.ts';
import { wordAt } from '../base/bits.ts';
import { SynodError } from '../base/errors.ts';
import { CommandWriter } from '../wire/kv/command-writer.ts';
import { fingerprintOf } from '../wire/kv/encode.ts';
import {
  FINGERPRINT_BYTES,
  IDEMPOTENT_GUARDED,
  KV_ATOMIC,
  KV_ID_REUSED,
  KV_REPLY_EVICTED,
  ONCE_ID_BYTES,
} from '../wire/kv/layout.ts';
import { KV_CONFLICT, KV_REPLY_BYTES } from '../wire/kv/single-key.ts';
import { show } from './check-options.ts';
import { hashWriteId, IDS_KEPT_MS_DEFAULT, idReused, replyEvicted } from './command-ids.ts';

/**
 * The options of an idempotent command, which takes effect only once no matter how often it is sent with the same `id`.
 */
export interface NamedOptions extends CallOptions {
  id?: string;
  idsKeptMs?: number | undefined;
  /**
   * The bytes that are compared to decide whether a retry is the same request. Set this if the command has parts that
   * may differ between retries. Default: the whole command.
   */
  request?: Uint8Array;
  /** True if the command's last check is that of a lock. The id is then not spent if the lock is lost. */
  isGuarded?: boolean;
}

/** Not the store's shared writer, which holds the command that is being wrapped. */
const writer = new CommandWriter();
const hash = new Uint8Array(ONCE_ID_BYTES);
const fingerprint = new Uint8Array(FINGERPRINT_BYTES);

/**
 * Wraps a command with its idempotency id, which is scoped to the routing key `route`. The result is valid until the
 * next call.
 */
export function withId(route: string, command: Uint8Array, options: NamedOptions): Uint8Array {
  const { id = '', idsKeptMs = IDS_KEPT_MS_DEFAULT, request = command } = options;
  hashWriteId(id, route, hash);
  // All lone surrogates have the same hash, so the fingerprint must keep such ids from passing for a retry.
  fingerprintOf(id.isWellFormed() ? request : Buffer.concat([request, Buffer.from(id, 'utf16le')]), fingerprint);
  return writer.idempotent(
    hash,
    fingerprint,
    idsKeptMs,
    command,
    options.isGuarded ? IDEMPOTENT_GUARDED : 0,
    routeHashOf(route),
  );
}

/**
 * Wraps `receiver` for a write with an idempotency id. Replies are passed on, except for those that become errors: the id
 * was used for a different write, the original result is no longer stored, or the original write had lost its lock.
 */
export function checkingId<Context>(id: string, command: Uint8Array, receiver: Receiver<Context>): Receiver<Context> {
  return new IdReceiver(id, command[0] === KV_ATOMIC ? wordAt(command, 4) : -1, receiver);
}

class IdReceiver<Context> implements Receiver<Context> {
  readonly #id: string;
  /** The number of checks in the command, or -1 if it is not a transaction. */
  readonly #checks: number;
  readonly #receiver: Receiver<Context>;

  constructor(id: string, checks: number, receiver: Receiver<Context>) {
    this.#id = id;
    this.#checks = checks;
    this.#receiver = receiver;
  }

  fail(context: Context, error: unknown): void {
    this.#receiver.fail(context, error);
  }

  reply(context: Context, bytes: Uint8Array, offset: number, length: number): void {
    if (bytes[offset] === KV_ID_REUSED) this.fail(context, idReused('write', this.#id));
    else if (bytes[offset] === KV_REPLY_EVICTED) this.fail(context, replyEvicted('write', this.#id));
    else if (this.#isReplayedLoss(bytes, offset)) this.fail(context, spentByLoss(this.#id));
    else this.#receiver.reply(context, bytes, offset, length);
  }

  /** A shard below kv version 4 records a failed lock check, and replays it even to a retry that has no such check. */
  #isReplayedLoss(bytes: Uint8Array, offset: number): boolean {
    if (bytes[offset] !== KV_CONFLICT || this.#checks < 0) return false;
    return wordAt(bytes, offset + KV_REPLY_BYTES + 4 * (wordAt(bytes, offset + 4) - 1)) >= this.#checks;
  }
}

function spentByLoss(id: string): SynodError {
  const message = `The first write with the id ${show(id)} had lost its lock. Nothing was written. Use a new id.`;
  return new SynodError('ERR_SYNOD_LOST', message);
}
