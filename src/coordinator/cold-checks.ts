/** Refuses a start whose `coldBytesMax` cannot work on this host, or that lacks the setting although its state needs it. */
import { existsSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { SynodError } from '../base/errors.ts';
import { formatBytes } from '../base/format-bytes.ts';
import { linuxPart, type NativeBinding } from '../platform/addon/binding.ts';
import { COLD_FOLDER } from '../platform/scratch-file.ts';
import { listSnapshots, snapshotPath } from '../storage/snapshot/file-store.ts';

/** A shard's snapshot has up to this many bytes of changes and replies besides its state. */
const SNAPSHOT_EXTRA_BYTES = 8 << 20;

const refusal = (text: string): SynodError => new SynodError('ERR_SYNOD_CONFIG', text);

/** Throws unless the records that leave the memory for this folder of snapshots really free it. */
export function checkColdHost(directory: string, binding: NativeBinding | undefined): void {
  const addon = linuxPart(binding);
  if (addon === undefined)
    throw refusal(
      "coldBytesMax needs Linux and the addon, which returns freed memory to the system. Remove the setting, or install the addon and leave native at 'auto'.",
    );
  const path = existsSync(directory) ? directory : dirname(directory);
  if (existsSync(path) && addon.probePath(path).volatile)
    throw refusal(
      `coldBytesMax needs a disk, but ${path} is in memory (tmpfs). Move the directory to a local SSD, or remove the setting.`,
    );
}

function newestBytes(directory: string): number {
  const watermarks = existsSync(directory) ? listSnapshots(directory) : [];
  return watermarks.length === 0 ? 0 : statSync(snapshotPath(directory, Math.max(...watermarks))).size;
}

/**
 * Throws if records have left the memory since an earlier start, and the snapshots in these folders cannot fit `limitBytes`
 * without that. Any other state may exceed its limit at a start, so that its owner can delete some of it.
 */
export function checkStateFits(directories: readonly string[], shards: number, limitBytes: number): void {
  if (limitBytes === 0 || !directories.some((directory) => existsSync(join(directory, COLD_FOLDER)))) return;
  let bytes = 0;
  for (const directory of directories)
    for (let shard = 0; shard < shards; shard++)
      bytes += Math.max(0, newestBytes(join(directory, `group-${shard}`)) - SNAPSHOT_EXTRA_BYTES);
  if (bytes > limitBytes)
    throw refusal(
      `The state has more than ${formatBytes(bytes)}, but memoryBytesMax leaves ${formatBytes(limitBytes)} for it. ` +
        'It was kept partly on disk, so set coldBytesMax again, or raise memoryBytesMax.',
    );
}
