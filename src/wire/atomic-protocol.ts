/**
 * The bytes of `proposeAtomic` and `readAtomic`. The payload has no routing key, so a replica without
 * transactions in its rules rejects it without a change of state, and without using up its id.
 *
 *   payload   0xfb 's' 'y' 'n' 't' 0 │ for each entry: its length, 4 bytes │ its extended payload (wire/typed-protocol)
 *   reply     ATOMIC_DONE │ for each entry: its length, 4 bytes │ its reply
 *             ATOMIC_REFUSED │ the entry's index │ its rejection
 *             ATOMIC_FAILED │ the entry's index │ the error of its query (wire/refusals)
 *             ATOMIC_SHARDED
 */

import { StagingBuffer } from '../api/staging-buffer.ts';
import { SynodError } from '../base/errors.ts';
import { EXTENDED_BYTES, isExtended, KEYED_HEADER_BYTES, keyEnd } from './typed-protocol.ts';

/** A transaction cannot pause, so this bounds the work between two heartbeats. */
export const ENTRIES_MAX = 100;
export const ATOMIC_DONE = 19;
export const ATOMIC_REFUSED = 20;
/** A rolling change has not yet reduced the shards to one. */
export const ATOMIC_SHARDED = 21;
export const ATOMIC_FAILED = 22;
export const REFUSAL_HEADER_BYTES = 2;
export const LENGTH_BYTES = 4;
export const ATOMIC_BYTE = 0xfb;
const PREFIX = Uint8Array.of(ATOMIC_BYTE, 0x73, 0x79, 0x6e, 0x74, 0);
export const FIRST_ENTRY_AT = 6;
/** The offset of the routing key in an entry. */
export const ENTRY_KEY_AT = LENGTH_BYTES + EXTENDED_BYTES + KEYED_HEADER_BYTES;

export function isAtomic(bytes: Uint8Array, offset = 0, length = bytes.length): boolean {
  if (bytes[offset] !== ATOMIC_BYTE || length < FIRST_ENTRY_AT) return false;
  for (let i = 1; i < FIRST_ENTRY_AT; i++) if (bytes[offset + i] !== PREFIX[i]) return false;
  return true;
}

export function writeLength(bytes: Uint8Array, at: number, length: number): void {
  bytes[at] = length;
  bytes[at + 1] = length >> 8;
  bytes[at + 2] = length >> 16;
  bytes[at + 3] = length >> 24;
}

/** Returns the offset after the entry that begins at `at`, or -1 if it does not fit before `end`. */
export function entryEnd(bytes: Uint8Array, at: number, end: number): number {
  const length = bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16) | (bytes[at + 3] << 24);
  return length >= 0 && length <= end - at - LENGTH_BYTES ? at + LENGTH_BYTES + length : -1;
}

/** Returns the offset after the routing key of the entry `bytes[at, end)`, or -1 if it has none or `end` is -1. */
export function entryKeyEnd(bytes: Uint8Array, at: number, end: number): number {
  if (!isExtended(bytes, at + LENGTH_BYTES, end - at - LENGTH_BYTES)) return -1;
  const after = keyEnd(bytes, at + LENGTH_BYTES + EXTENDED_BYTES, end);
  return after > at + ENTRY_KEY_AT ? after : -1;
}

export const MALFORMED_ENTRIES = `The call is malformed: it needs up to ${ENTRIES_MAX} entries, each with a routing key.`;

/** Returns the extended payloads of the entries, or undefined if the call is malformed. */
export function entriesOf(payload: Uint8Array): Uint8Array[] | undefined {
  const entries: Uint8Array[] = [];
  for (let at = FIRST_ENTRY_AT, end = 0; at < payload.length; at = end) {
    end = entryEnd(payload, at, payload.length);
    if (entryKeyEnd(payload, at, end) < 0 || entries.length === ENTRIES_MAX) return undefined;
    entries.push(payload.subarray(at + LENGTH_BYTES, end));
  }
  return entries;
}

/** It is taken while in use, because a schema or codec runs between two entries, and may make a call itself. */
let spare: StagingBuffer | undefined;

/** Returns the payload of a call, which is valid until the next one is encoded. An error of `encode` gets its `entry`. */
export function joinEntries<Entry>(entries: readonly Entry[], encode: (entry: Entry) => Uint8Array): Uint8Array {
  const staging = spare ?? new StagingBuffer();
  spare = undefined;
  let index = 0;
  try {
    staging.begin();
    let at = 0;
    for (; at < FIRST_ENTRY_AT; at++) staging.bytes[at] = PREFIX[at];
    for (; index < entries.length; index++) {
      const length = staging.write(encode(entries[index]), at + LENGTH_BYTES);
      writeLength(staging.bytes, at, length);
      at += LENGTH_BYTES + length;
    }
    return staging.view(at);
  } catch (error) {
    throw atEntry(error, index);
  } finally {
    spare = staging;
  }
}

/** Names the entry in one of Synod's errors, and returns the error. */
export function atEntry(error: unknown, entry: number): unknown {
  if (error instanceof SynodError) error.entry = entry;
  return error;
}
