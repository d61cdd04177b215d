/**
 * Adds the routing key to a payload that a caller has encoded itself, so that a plain-state machine sees the same
 * `context.key`, and has the same timers, however a call reaches it.
 */
import type { MachineStatus } from '../../api/status/status.ts';
import { extend, isExtended } from '../typed-protocol.ts';
import { isRequest, REQUEST_HEADER_BYTES, withoutId } from './request.ts';
import { KV_OPCODES_END, startsWithMark } from './sidecar-mark.ts';

export type MachineForm = Pick<MachineStatus, 'kind' | 'codec'>;

/** True if the payload is for a plain-state machine and has no routing key. */
export function lacksKey(machine: MachineForm | undefined, payload: Uint8Array): boolean {
  if (machine?.kind !== 'plain' || !(payload instanceof Uint8Array) || isExtended(payload, 0, payload.length))
    return false;
  if (startsWithMark(payload)) return isRequest(payload) && lacksKey(machine, withoutId(payload));
  // A client that connected before the machine was added sends kv commands without the mark. JSON may also begin with
  // such a byte, as white space, but has no zero byte.
  return machine.codec === null || !(payload[0] < KV_OPCODES_END && payload.includes(0));
}

/** Returns a copy of a payload that lacks its key, with the key. */
export function withKey(key: string, payload: Uint8Array): Uint8Array {
  if (!isRequest(payload)) return extend(key, payload);
  return Buffer.concat([payload.subarray(0, REQUEST_HEADER_BYTES), extend(key, withoutId(payload))]);
}
