/** Measures the size and the free space of a file system, as `df` does. No other TypeScript code reads these numbers. */
import { execFileSync } from 'node:child_process';
import { existsSync, type StatsFs, statfsSync, statSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';

export interface VolumeSpace {
  totalBytes: number;
  /** The bytes that this process may still write. */
  freeBytes: number;
}

const PAGE_BYTES = 4096;
const FUSE_TYPE = 0x65735546;
const STAT_TIMEOUT_MS = 2000;
const unitsByDevice = new Map<number, number>();

/** Measures the volume that holds `directory`. Returns undefined if its file system does not report a size. */
export function measureVolume(directory: string): VolumeSpace | undefined {
  try {
    return toBytes(directory, statfsSync(directory));
  } catch {
    // reason: callers have a default for an unknown size, and the next write reports a fault of the disk.
    return undefined;
  }
}

/** Like `measureVolume`, but a slow disk does not block the thread. */
export function measureVolumeAsync(directory: string): Promise<VolumeSpace | undefined> {
  return statfs(directory)
    .then((counts) => toBytes(directory, counts))
    .catch(() => undefined);
}

/** Measures the volume that will hold `directory`, which need not exist yet. */
export function measureFutureVolume(directory: string): VolumeSpace | undefined {
  let path = resolve(directory);
  while (!existsSync(path) && dirname(path) !== path) path = dirname(path);
  return measureVolume(path);
}

function toBytes(directory: string, counts: StatsFs): VolumeSpace | undefined {
  if (counts.blocks === 0) return undefined;
  const unit = blockBytes(directory, counts);
  return { totalBytes: counts.blocks * unit, freeBytes: counts.bavail * unit };
}

/**
 * Linux counts blocks in `f_frsize`, which Node.js 26.0 does not report. `f_bsize` is the preferred size of a
 * transfer. The two are equal on local disks, but virtiofs reports 4 KiB and 1 MiB.
 */
function blockBytes(directory: string, { frsize, bsize, type }: StatsFs & { frsize?: number }): number {
  if (frsize !== undefined && frsize > 0) return frsize;
  if (process.platform !== 'linux' || (bsize <= PAGE_BYTES && type !== FUSE_TYPE)) return bsize;
  const { dev } = statSync(directory);
  const unit =
    unitsByDevice.get(dev) ?? readFragmentSize(directory) ?? (type === FUSE_TYPE ? Math.min(bsize, PAGE_BYTES) : bsize);
  unitsByDevice.set(dev, unit);
  return unit;
}

/** Runs `stat` of coreutils or BusyBox, because the addon is optional. */
function readFragmentSize(directory: string): number | undefined {
  try {
    const options = { encoding: 'utf8', stdio: 'pipe', timeout: STAT_TIMEOUT_MS } as const;
    return Number(execFileSync('stat', ['-f', '-c', '%S', resolve(directory)], options)) || undefined;
  } catch {
    // reason: some images have no `stat`, and the caller then assumes the usual size.
    return undefined;
  }
}
