/** Complete and durable writes with node:fs. */
import { constants } from 'node:os';
import type { FileCalls } from './segment-pool.ts';

/** Writes the bytes [offset, offset + size) to the file at offset `at`, and continues after a partial write. */
export function writeAll(
  fs: FileCalls,
  file: number,
  bytes: Uint8Array,
  offset: number,
  size: number,
  at: number,
): void {
  for (let done = 0; done < size;) {
    const count = fs.writeSync(file, bytes, offset + done, size - done, at + done);
    if (count === 0)
      throw Object.assign(new Error('the disk accepted no bytes of the write'), { errno: -constants.errno.EIO });
    done += count;
  }
}

/**
 * Writes the bytes [offset, offset + size) to the same offset of the file, and returns once they are durable.
 * `needsSync` is false if the file was opened with a flag that makes each write durable.
 */
export function writeDurably(
  fs: FileCalls,
  file: number,
  bytes: Uint8Array,
  offset: number,
  size: number,
  needsSync: boolean,
): void {
  writeAll(fs, file, bytes, offset, size, offset);
  if (needsSync) fs.fdatasyncSync(file);
}
