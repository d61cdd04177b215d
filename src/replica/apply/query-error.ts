/** Converts whatever a machine threw into text for the caller. */

import { isError } from '../../platform/realm.ts';
import { QUERY_DETAILS } from '../../wire/refusals.ts';

/**
 * Writes the message of `error` to `target` as UTF-8, truncated to at most `capacity` bytes. The code and data of
 * a `defineMachine` machine's error follow it (wire/refusals). Returns the number of bytes written.
 */
export function encodeMessage(error: unknown, target: Uint8Array, capacity: number): number {
  const encoded = new TextEncoder().encode(messageOf(error));
  const length = Math.min(encoded.length, capacity, 1024);
  target.set(encoded.subarray(0, length));
  const details = (error as { [QUERY_DETAILS]?: Uint8Array } | null | undefined)?.[QUERY_DETAILS];
  if (details === undefined || length + details.length > capacity) return length;
  target.set(details, length);
  return length + details.length;
}

/**
 * Returns the message of a thrown value. Any value can be thrown, including one that cannot be converted to a string.
 */
export function messageOf(error: unknown): string {
  try {
    return isError(error) ? String(error.message) : String(error);
  } catch {
    return 'the thrown value has no message';
  }
}
