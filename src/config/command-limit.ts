/**
 * The default of `payloadBytesMax`. All members should have the same limit, so a data directory records the one that
 * its cluster was created with, and a node that joins takes it from the members.
 */
import { PAYLOAD_BYTES_MAX, PAYLOAD_BYTES_SMALL } from '../base/limits.ts';
import type { CommonConfig } from './types.ts';

/**
 * The size of the header before each command in a request buffer. It duplicates the constant in rings/layout,
 * which `config` may not import.
 */
const COMMAND_HEADER_BYTES = 16;

/**
 * The default of a node that has yet to learn its cluster's limit. Resolved settings are copied to other threads and
 * validated again, so only the value itself can tell this default from an explicit 64 KiB.
 */
const NOT_KNOWN_YET = PAYLOAD_BYTES_SMALL + 1;

/** Returns the smallest lane that can carry payloads of this size. A command may fill at most half of a lane. */
export function laneBytesFor(payloadBytesMax: number): number {
  return 2 ** Math.ceil(Math.log2(2 * (payloadBytesMax + COMMAND_HEADER_BYTES)));
}

export interface LimitOrigin {
  /** The metadata in the data directory, if it has been used. One without a limit has the small one. */
  stored: { payloadBytesMax?: number } | undefined;
  /** True if the node will ask a running cluster for its identity. `withClusterLimit` then sets the limit. */
  isJoining: boolean;
  /** The setting `laneBytes`, if it was given. */
  laneBytes: number | undefined;
}

export function defaultLimit({ stored, isJoining, laneBytes = Number.POSITIVE_INFINITY }: LimitOrigin): number {
  const fresh = isJoining ? NOT_KNOWN_YET : PAYLOAD_BYTES_MAX;
  const limit = stored === undefined ? fresh : validLimit(stored.payloadBytesMax);
  return laneBytesFor(limit) <= laneBytes ? limit : PAYLOAD_BYTES_SMALL;
}

/** Gives a node that still has the default for joining the limit that the cluster's members reported. */
export function withClusterLimit<C extends CommonConfig>(config: Readonly<C>, reported: unknown): Readonly<C> {
  if (config.payloadBytesMax !== NOT_KNOWN_YET) return config;
  const payloadBytesMax = validLimit(reported);
  const laneBytes = Math.max(config.laneBytes, laneBytesFor(payloadBytesMax));
  return Object.freeze({ ...config, payloadBytesMax, laneBytes });
}

function validLimit(limit: unknown): number {
  if (!Number.isSafeInteger(limit)) return PAYLOAD_BYTES_SMALL;
  return Math.min(PAYLOAD_BYTES_MAX, Math.max(PAYLOAD_BYTES_SMALL, limit as number));
}
