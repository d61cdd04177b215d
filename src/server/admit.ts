/**
 * Checks a remote caller's command or query against the user's machine before it is submitted. Every entrance for raw
 * payloads passes through here.
 */
import type { Destination, ServedHandle } from './served-handle.ts';

/** Returns the bytes to submit, or throws if the payload is refused. Without a `defineMachine` machine, all pass. */
export function admitTo(
  target: Pick<ServedHandle, 'rollout'>,
  to: Destination,
  payload: Uint8Array,
  isCommand: boolean,
): Uint8Array {
  return target.rollout?.gate?.admit(payload, isCommand, to) ?? payload;
}

/** Like `admitTo`, for the shard of `key`. */
export function admit(target: ServedHandle, key: string, payload: Uint8Array, isCommand: boolean): Uint8Array {
  const isShardOf = (other: string): boolean => target.shardOf(other) === target.shardOf(key);
  return admitTo(target, { key, isShardOf }, payload, isCommand);
}
