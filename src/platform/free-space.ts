/** Measures the size and the free space of a file system. */
import { statfsSync } from 'node:fs';

export interface VolumeSpace {
  totalBytes: number;
  /** The bytes that this process may still write. */
  freeBytes: number;
}

/** Measures the volume that holds `directory`. Returns undefined if its file system does not report a size. */
export function measureVolume(directory: string): VolumeSpace | undefined {
  try {
    const { bavail, blocks, bsize } = statfsSync(directory);
    return blocks > 0 ? { totalBytes: blocks * bsize, freeBytes: bavail * bsize } : undefined;
  } catch {
    // reason: callers have a default for an unknown size, and the next write reports a fault of the disk.
    return undefined;
  }
}
