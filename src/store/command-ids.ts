/**
 * What the ids of the store's writes and of a machine's commands have in common: how long they are kept, their hashes,
 * and the errors for a repetition that cannot get the first result. The hashes are stored, so their inputs must never
 * change.
 */
import { inspect } from 'node:util';
import { writeSmallPair } from '../api/codecs/small-json.ts';
import { StagingBuffer } from '../api/staging-buffer.ts';
import { SynodError } from '../base/errors.ts';
import { ONCE_ID_BYTES } from '../wire/kv/layout.ts';
import { sha256Prefix } from '../wire/kv/sha256.ts';

export const IDS_KEPT_MS_DEFAULT = 86_400_000;
/** Without partitions, this key routes transactions and owns all their ids. No command of a store-backed machine has it. */
export const ATOMIC_KEY = '}';

const staging = new StagingBuffer();

/** The stored form of the id of a write to the routing key `route`, in `to` if it is given. */
export function hashWriteId(id: string, route: string, to: Uint8Array = new Uint8Array(ONCE_ID_BYTES)): Uint8Array {
  staging.begin();
  const end = staging.write(id, 0);
  staging.bytes[end] = 0;
  return sha256Prefix(staging.view(end + 1 + staging.write(route, end + 1)), to);
}

/** The stored form of the id of a machine's command. */
export const hashCommandId = (id: string, tag: string): Uint8Array =>
  sha256Prefix(commandIdBytes(id, tag), new Uint8Array(ONCE_ID_BYTES));

/** The input of `hashCommandId`, in a reused buffer. Its first byte is not valid UTF-8, so it is never a write's id. */
export function commandIdBytes(id: string, tag: string): Uint8Array {
  let bytes = writeSmallPair(id, tag, 1);
  if (bytes === undefined) {
    staging.begin();
    bytes = staging.view(1 + staging.write(JSON.stringify([id, tag]), 1));
  }
  bytes[0] = 0xff;
  return bytes;
}

export type Call = 'write' | 'command' | 'transaction';

const show = (id: string | undefined): string => inspect(id, { maxStringLength: 60 });

export function idReused(call: Call, id: string): SynodError {
  const scope = call === 'transaction' ? '' : ' with this key';
  const cause = call === 'command' || id.isWellFormed() ? '' : ' Ids that differ only in half an emoji count as one.';
  return new SynodError(
    'ERR_SYNOD_ID_USED',
    `The id ${show(id)} was already used for another ${call}${scope}.${cause} That one may have taken effect, and this ` +
      'one has not. Do not repeat it with a new id: read the state, or repeat the first exactly, with the same options and order of fields.',
  );
}

export function replyEvicted(call: Call, id: string | undefined): SynodError {
  return new SynodError(
    'ERR_SYNOD_REPLY_EVICTED',
    `The ${call} with the id ${show(id)} was applied earlier, but its result was too large to keep. Read the state instead.`,
  );
}
