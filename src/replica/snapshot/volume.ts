/**
 * Fits the WALs of a process to their volume. Snapshots are taken earlier as the free space shrinks, so that the log is
 * truncated before it fills the disk. The free space also reflects other processes on the same volume.
 */

import { formatBytes } from '../../base/format-bytes.ts';
import { LOG_SEGMENT_BYTES, SNAPSHOT_LOG_BYTES_DEFAULT } from '../../base/limits.ts';
import { bytesForLogs } from '../../base/log-space.ts';
import type { VolumeSpace } from '../../platform/free-space.ts';

/** The WALs, each with one interval per retained snapshot and the current one, may take this share of the free space. */
const FREE_SHARE = 1 / 4;
/** Only whole segments are freed, so a shorter interval would gain nothing. */
const INTERVAL_BYTES_MIN = LOG_SEGMENT_BYTES / 4;
/** However full the disk is, snapshots write at most this many bytes for each byte of log. */
const AMPLIFICATION_MAX = 4;

export interface VolumeUse {
  /** The setting `snapshotLogBytes`. */
  everyBytes: number;
  /** The setting `snapshotsKept`. */
  kept: number;
  /** The number of WALs that this process keeps on the volume. */
  logs: number;
}

/** Returns the longest snapshot interval, in WAL bytes, for which the volume has space. */
export function fittingInterval({ kept, logs }: VolumeUse, stateBytes: number, space: VolumeSpace | undefined): number {
  if (space === undefined) return Number.POSITIVE_INFINITY;
  const share = (FREE_SHARE * space.freeBytes) / (logs * (kept + 1));
  return Math.floor(Math.max(share, INTERVAL_BYTES_MIN, stateBytes / AMPLIFICATION_MAX));
}

/** Returns a warning if the volume is too small for the settings, even with an empty state. */
export function volumeWarning(use: VolumeUse, directory: string, space: VolumeSpace | undefined): string | undefined {
  if (space === undefined) return undefined;
  const { everyBytes, logs } = use;
  const volume = `The volume of ${directory}`;
  const neededBytes = bytesForLogs(logs, space.totalBytes);
  if (space.totalBytes < neededBytes) {
    const need = logs === 1 ? 'the log needs' : `${logs} logs (one per replica and worker) need`;
    return (
      `${volume} is too small: it has ${formatBytes(space.totalBytes)}, and ${need} ${formatBytes(neededBytes)} ` +
      'besides the snapshots. Writes may fail with ERR_SYNOD_DISK_FULL. Use a larger volume.'
    );
  }
  const fitting = fittingInterval(use, 0, space);
  if (everyBytes <= SNAPSHOT_LOG_BYTES_DEFAULT || everyBytes <= fitting) return undefined;
  return (
    `${volume} has ${formatBytes(space.freeBytes)} free, which is too little for snapshotLogBytes of ` +
    `${formatBytes(everyBytes)}. Snapshots are taken after ${formatBytes(fitting)} of log or less instead. Lower the ` +
    'setting, or use a larger volume.'
  );
}
