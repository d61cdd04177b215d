/**
 * A command with an id can also be sent as a query, which changes nothing. If the id has a record, the reply is that of a
 * repetition. Otherwise it is KV_MALFORMED, which is also all that a node of 0.14 answers. A full state answers repetitions
 * in this way, so that they need no space in the log.
 */

import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { type CommandCursor, commandCursor } from './cursor.ts';
import { KV_IDEMPOTENT, KV_RUN, SIDECAR_PREFIX_BYTES } from './layout.ts';
import { isRequest } from './request.ts';
import { startsWithMark } from './sidecar-mark.ts';
import { KV_MALFORMED } from './single-key.ts';

/** A lookup needs only the headers, and the first routing key with its partition. */
const LOOKUP_BYTES_MAX = 2 * KEY_BYTES_MAX;

/** Returns the query for a request, an IDEMPOTENT command or a run of only those. It shares the command's memory. */
export function lookupOf(command: Uint8Array, isKvBeside: boolean): Uint8Array | undefined {
  const at = startsWithMark(command) ? SIDECAR_PREFIX_BYTES : 0;
  if (isKvBeside && at === 0) return undefined;
  if (command[at] === KV_IDEMPOTENT || isRequest(command)) return command.subarray(0, LOOKUP_BYTES_MAX);
  return command[at] === KV_RUN && commandCursor.walk(command, at, command.length, hasOnlyIds) ? command : undefined;
}

function hasOnlyIds(cursor: CommandCursor): boolean {
  while (cursor.nextCommand()) if (cursor.wrapper !== KV_IDEMPOTENT) return false;
  return true;
}

/** Tests the reply to a lookup, which begins at `offset`. */
export const isRepetition = (reply: Uint8Array, offset = 0): boolean => reply[offset] !== KV_MALFORMED;
