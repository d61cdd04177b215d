/** Writes snapshot files without a worker, for backups and resharding. */
import { closeSync, fsyncSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { SynodError } from '../base/errors.ts';
import type { MemberSet } from '../paxos/member-set.ts';
import { explainAllocation } from '../platform/address-space.ts';
import { dataFileMode, makeDataDirectory } from '../platform/private-files.ts';
import { syncDirectory } from '../platform/sync-path.ts';
import { unwritable, writeWhole } from '../storage/datadir/files.ts';
import { snapshotFileName } from '../storage/snapshot/file-store.ts';
import { type Crc, SnapshotEncoder, type SnapshotName } from '../storage/snapshot/format.ts';

export type SnapshotHeader = SnapshotName & { members?: MemberSet | undefined };

/**
 * Encodes the chunks of a serialized state as the blocks of a snapshot file, without a worker thread. The generator
 * yields after each chunk. A block is valid only during the `append` call that receives it.
 */
export function* encodeImage(
  name: SnapshotHeader,
  crc: Crc,
  chunks: Iterable<Uint8Array>,
  append: (block: Uint8Array) => void,
): Generator<void> {
  const encoder = new SnapshotEncoder(name, crc, append, name.members);
  try {
    for (const chunk of chunks) {
      encoder.putWhole(chunk);
      yield;
    }
    encoder.end();
  } finally {
    encoder.close();
  }
}

/**
 * Writes a snapshot file into a new `group-<g>` folder inside the staging folder `stage`, yielding after each chunk. At
 * the end it fsyncs the file and the folder.
 */
export function* writeSnapshotFile(
  stage: string,
  name: SnapshotHeader,
  crc: Crc,
  chunks: Iterable<Uint8Array>,
  onWritten?: (bytes: number) => void,
): Generator<void> {
  const folder = join(stage, `group-${name.group}`);
  let file: number | undefined;
  try {
    makeDataDirectory(folder);
    const path = join(folder, snapshotFileName(name.watermark));
    file = openSync(path, 'w', dataFileMode(path));
    yield* encodeImage(name, crc, chunks, (block) => {
      writeWhole(file as number, block);
      onWritten?.(block.length);
    });
    fsyncSync(file);
    syncDirectory(folder);
  } catch (error) {
    const explained = explainAllocation(error);
    throw explained instanceof SynodError ? explained : unwritable(stage, error);
  } finally {
    if (file !== undefined) closeSync(file);
  }
}
