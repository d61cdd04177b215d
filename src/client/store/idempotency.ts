/** Writes with an `id`: the command that carries it, and the errors of a repetition that cannot be answered. */
import { createHash } from 'node:crypto';
import type { Receiver } from '../../api/calls.ts';
import type { ProposeOptions } from '../../api/options.ts';
import { SynodError } from '../../base/errors.ts';
import { encodeIdempotent, encodeOnce, fingerprintOf } from '../../machine/kv/protocol/encode.ts';
import { KV_ID_REUSED, KV_REPLY_EVICTED, ONCE_ID_BYTES } from '../../machine/kv/protocol/layout.ts';
import { show } from './check-options.ts';

/** The options of a command that takes effect once, however often it is sent with its id. */
export interface NamedOptions extends ProposeOptions {
  id?: string;
  idsKeptMs?: number | undefined;
  /** The bytes that identify the request, if the command contains more than that. Default: the command. */
  request?: Uint8Array;
}

const IDS_KEPT_MS_DEFAULT = 86_400_000;
/** The longest retention that a shard below version 3 takes. */
const ONCE_MS_MAX = 2 ** 31 - 1;

/** Wraps a command. An id is scoped to its route. Only a shard at version 3 (`isCurrent`) compares the request. */
export function withId(route: string, command: Uint8Array, options: NamedOptions, isCurrent: boolean): Uint8Array {
  const { id, idsKeptMs = IDS_KEPT_MS_DEFAULT, request = command } = options;
  const hash = createHash('sha256').update(`${id}\0${route}`).digest().subarray(0, ONCE_ID_BYTES);
  if (isCurrent) return encodeIdempotent(hash, fingerprintOf(request), idsKeptMs, command);
  return encodeOnce(hash, Math.min(idsKeptMs, ONCE_MS_MAX), command);
}

/** Passes replies on to `receiver`, and turns the two refusals of a repeated id into errors. */
export function checkingId<Context>(id: string, receiver: Receiver<Context>): Receiver<Context> {
  return {
    fail: (context, error) => receiver.fail(context, error),
    reply(context, bytes, offset, length) {
      if (bytes[offset] === KV_ID_REUSED) receiver.fail(context, idReused(id));
      else if (bytes[offset] === KV_REPLY_EVICTED) receiver.fail(context, replyEvicted(id));
      else receiver.reply(context, bytes, offset, length);
    },
  };
}

function idReused(id: string): SynodError {
  const message = `The id ${show(id)} was already used for another write to this key. Nothing was written. A repetition needs the same value and options, and a new write needs a new id.`;
  return new SynodError('ERR_SYNOD_REJECTED', message);
}

export function replyEvicted(id: string | undefined): SynodError {
  return new SynodError(
    'ERR_SYNOD_REPLY_EVICTED',
    `The write with the id ${show(id)} was applied earlier, but its result was too large to keep. Read the keys instead.`,
  );
}
