/** Checks for disk space before new snapshots are written, so that resharding does not fill the disk in vain. */
import { SynodError } from '../../base/errors.ts';
import { formatBytes } from '../../base/format-bytes.ts';
import { measureVolume } from '../../platform/free-space.ts';
import { deleteRewindFiles, rewindBytes } from '../../storage/rewind/files.ts';

/**
 * The disk space that each shard's snapshot needs in addition to its contents: one block for its directory, and up to
 * one block of padding in its file.
 */
const SHARD_OVERHEAD_BYTES = 8192;

/**
 * Throws ERR_SYNOD_DISK_FULL unless `directory` has room for `bytes` in the snapshots of `shards` shards. Its rewind files
 * are deleted if that makes enough room.
 */
export function checkDiskSpace(directory: string, bytes: number, shards: number): void {
  // The free space of some network and virtual file systems is unknown.
  const free = measureVolume(directory)?.freeBytes ?? Number.POSITIVE_INFINITY;
  const needed = bytes + shards * SHARD_OVERHEAD_BYTES;
  if (free >= needed || (free + rewindBytes(directory) >= needed && deleteRewindFiles(directory))) return;
  throw new SynodError(
    'ERR_SYNOD_DISK_FULL',
    `Changing the shard count needs ${formatBytes(needed)} in ${directory}, and ${formatBytes(free)} are free. Free some space and try again. Nothing was changed.`,
  );
}
