/**
 * A request is a command for a user's machine that carries an id. It is addressed like a kv command, with an opcode that
 * every kv machine answers as malformed. Replicas therefore refuse it without a change of state, until the leader has
 * recorded in the batch that every member supports requests.
 *
 *   request   sidecar mark │ the header of IDEMPOTENT (wire/kv/layout), with KV_REQUEST │ the command
 *   reply     KV_OK, 8 bytes │ the machine's reply,   or KV_ID_REUSED, KV_REPLY_EVICTED, KV_SKIPPED or KV_MALFORMED
 *
 * From RULES_13 on, the byte ID_UNUSED_AT of a reply is 1 if the machine has refused the command for now, and kept no record.
 */

import { StagingBuffer } from '../../api/staging-buffer.ts';
import { highWord } from '../../base/bits.ts';
import {
  IDEMPOTENT_HEADER_BYTES,
  ONCE_HEADER_BYTES,
  ONCE_ID_BYTES,
  SIDECAR_PREFIX_BYTES,
  sidecarPrefix,
} from './layout.ts';
import { startsWithMark } from './sidecar-mark.ts';
import { KV_MALFORMED, KV_OK } from './single-key.ts';

export const KV_REQUEST = 31;
export const REQUEST_HEADER_BYTES = SIDECAR_PREFIX_BYTES + IDEMPOTENT_HEADER_BYTES;
export const REQUEST_REPLY_HEADER_BYTES = 8;
export const ID_UNUSED_AT = 4;
export const REQUEST_FINGERPRINT_AT = SIDECAR_PREFIX_BYTES + ONCE_HEADER_BYTES;
export const REQUEST_ID_AT = REQUEST_FINGERPRINT_AT - ONCE_ID_BYTES;

const MARK = new Int32Array(sidecarPrefix().buffer);
const staging = new StagingBuffer();

/** The result is valid until the next call. */
export function encodeRequest(
  id: Uint8Array,
  fingerprint: Uint8Array,
  keptMs: number,
  command: Uint8Array,
  routeHash = 0,
): Uint8Array {
  const request = beginRequest(keptMs, command, routeHash);
  request.set(id, REQUEST_ID_AT);
  request.set(fingerprint, REQUEST_FINGERPRINT_AT);
  return request;
}

/** Like `encodeRequest`, but leaves the id and the fingerprint for the caller to write. */
export function beginRequest(keptMs: number, command: Uint8Array, routeHash: number): Uint8Array {
  staging.begin();
  const length = REQUEST_HEADER_BYTES + staging.write(command, REQUEST_HEADER_BYTES);
  const { words } = staging;
  const word = SIDECAR_PREFIX_BYTES >> 2;
  for (let i = 0; i < word; i++) words[i] = MARK[i];
  words[word] = KV_REQUEST;
  words[word + 1] = routeHash;
  words[word + 8] = keptMs;
  words[word + 9] = highWord(keptMs);
  return staging.view(length);
}

/** True if the payload is a request. It is then safe to send again, also to another node. */
export function isRequest(payload: Uint8Array): boolean {
  return (
    payload.length >= REQUEST_HEADER_BYTES && payload[SIDECAR_PREFIX_BYTES] === KV_REQUEST && startsWithMark(payload)
  );
}

/** True if another copy of the request may still be applied after this reply. */
export const leavesIdUnused = (reply: Uint8Array): boolean =>
  reply[0] === KV_MALFORMED || (reply[0] === KV_OK && reply[ID_UNUSED_AT] === 1);

/** Returns the command inside a request, or the payload itself if it is not a request. */
export const withoutId = (payload: Uint8Array): Uint8Array =>
  isRequest(payload) ? payload.subarray(REQUEST_HEADER_BYTES) : payload;
