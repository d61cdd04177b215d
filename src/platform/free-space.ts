/** Measures the free space of a file system. */
import { statfsSync } from 'node:fs';

/** Returns the bytes that this process may still write under `directory`, or 0 if that is unknown. */
export function freeBytesIn(directory: string): number {
  try {
    const { bavail, bsize } = statfsSync(directory);
    return bavail * bsize;
  } catch {
    // reason: callers treat an unknown amount like a full disk.
    return 0;
  }
}
