/** Tells pipes from regular files, for the code that reads certificates or access rules again to notice a renewal. */
import { statSync } from 'node:fs';

/**
 * Returns true for a pipe, socket or terminal, such as `<(command)` or `/dev/stdin`. It must be read only once, because a
 * second read finds nothing or blocks forever.
 */
export function isPipe(path: string): boolean {
  try {
    const stats = statSync(path);
    return !stats.isFile() && !stats.isDirectory();
  } catch {
    // reason: reading the path reports the error.
    return false;
  }
}
