/**
 * Measures the room that a command's staged effects would take, so that a full state can refuse it (wire/kv/trial). It
 * counts encoded bytes and a constant for each record, and never a replica's own memory, so all replicas decide alike.
 *
 * None of these numbers may change without a new level of rules, because a replayed log must decide alike too.
 */

import { binaryText } from '../../base/binary-text.ts';
import { encodeUtf8 } from '../../base/utf8.ts';
import type { PendingChange } from '../definition/timer-changes.ts';
import type { KvPort } from '../kv-port.ts';
import type { StagedMessages } from '../messages/staged-messages.ts';
import { timerValueLength } from '../timers.ts';

/** What a value, a message, a job or the record of an id takes besides its bytes. */
export const RECORD_BYTES = 64;
/** A timer is stored under two keys. */
const TIMER_RECORDS = 2;

/** Returns the room of a value whose key has `keyLength` bytes. A `length` of -1 means that there is none. */
export const roomOfValue = (keyLength: number, length: number): number =>
  length < 0 ? 0 : RECORD_BYTES + keyLength + length;

export const roomOfMessages = ({ count, byteLength }: StagedMessages): number => count * RECORD_BYTES + byteLength;

/** Only the last change of each timer counts. */
export function growthOfTimers(changes: readonly PendingChange[], port: KvPort, logTimeMs: number): number {
  const last = new Map(
    changes.map((change) => [`${change.route.length} ${binaryText(change.route)}${change.name}`, change]),
  );
  let growth = 0;
  for (const { route, name: text, value, delayMs } of last.values()) {
    const name = encodeUtf8(text);
    const roomOf = (length: number): number =>
      length < 0 ? 0 : TIMER_RECORDS * (RECORD_BYTES + route.length + name.length) + length;
    growth += roomOf(delayMs > 0 ? value.length : -1) - roomOf(timerValueLength(port, route, name, logTimeMs));
  }
  return growth;
}
