/**
 * Checks before a demo or tuning run that its logs will fit on the disk or in memory. The estimate assumes that no log
 * is truncated, so that every replica keeps every command. The same estimate limits the number of commands, so a run
 * cannot use more space than was checked.
 */
import { freemem } from 'node:os';
import { formatBytes } from '../../base/format-bytes.ts';
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import { measureFutureVolume } from '../../platform/free-space.ts';

/**
 * The command rate that the space estimate assumes. On a faster machine, the load reaches its command limit and ends
 * early.
 */
const COMMANDS_PER_SECOND_MAX = 1_000_000;
/** The assumed maximum write rate of all logs together, whatever the size of the commands. */
const BYTES_PER_SECOND_MAX = 1_500_000_000;
/**
 * The estimated log bytes per command beyond its payload: its record header and alignment, plus its share of batch
 * headers and padding to disk blocks.
 */
const OVERHEAD_BYTES = 48;
/** The number of preallocated segments per log. */
const SEGMENTS_AHEAD = 4;
/** The share of free memory that in-memory logs may fill. */
const MEMORY_SHARE = 0.6;

export interface SpaceDemand {
  seconds: number;
  payload: number;
  replicas: number;
  logsPerReplica: number;
}

/** Returns the maximum total size of the logs of all replicas. */
export function bytesNeeded({ seconds, payload, replicas, logsPerReplica }: SpaceDemand): number {
  const perSecond = Math.min(replicas * COMMANDS_PER_SECOND_MAX * (payload + OVERHEAD_BYTES), BYTES_PER_SECOND_MAX);
  return seconds * perSecond + replicas * logsPerReplica * SEGMENTS_AHEAD * LOG_SEGMENT_BYTES;
}

/** Returns the size of a log that holds `commands`. */
export function logBytes(commands: number, payload: number): number {
  return commands * (payload + OVERHEAD_BYTES) + SEGMENTS_AHEAD * LOG_SEGMENT_BYTES;
}

/** Returns how many commands fit `bytes` over all replicas' logs, or 0 if the preallocated segments do not fit. */
export function commandsThatFit(bytes: number, { payload, replicas, logsPerReplica }: SpaceDemand): number {
  const perReplica = bytes / replicas - logsPerReplica * SEGMENTS_AHEAD * LOG_SEGMENT_BYTES;
  return Math.max(0, Math.floor(perReplica / (payload + OVERHEAD_BYTES)));
}

/** Returns the free bytes on the file system of `directory`, which need not exist, or Infinity if they are unknown. */
export function freeDiskBytes(directory: string): number {
  return measureFutureVolume(directory)?.freeBytes ?? Number.POSITIVE_INFINITY;
}

/** Returns the bytes that all in-memory logs together may use. */
export function freeMemoryBytes(): number {
  return freemem() * MEMORY_SHARE;
}

/** Returns an error message if `free` is less than `needed`. */
export function missingSpace(needed: number, free: number, place: string): string | undefined {
  if (free >= needed) return undefined;
  return `not enough space: the logs may grow to ${formatBytes(needed)}, ${place} has ${formatBytes(free)} free`;
}
