/** The space that write-ahead logs (WALs) need on their volume. */
import { LOG_SEGMENT_BYTES } from './limits.ts';

/**
 * At the shortest snapshot interval, a WAL needs two segments in use, two that are prepared, one that fast writes fill
 * while the snapshots are written, and the reserve for a start.
 */
export const LOG_BYTES_MIN = 5 * LOG_SEGMENT_BYTES + 4 * 2 ** 20;

/** Returns the bytes of a volume that WALs leave free, because snapshots need space before they can free any log. */
export function headroomOf(volumeBytes: number): number {
  return Math.min(volumeBytes / 16, 2 * LOG_SEGMENT_BYTES);
}

/** Returns the bytes that this many WALs need on a volume of `volumeBytes`, besides the snapshots. */
export function bytesForLogs(logs: number, volumeBytes: number): number {
  return logs * LOG_BYTES_MIN + headroomOf(volumeBytes);
}
