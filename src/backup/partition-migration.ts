/**
 * Migrates one partition of a backup for its restore. The other partitions are left out, so they take no memory and
 * cannot fail the migration. The machine runs on the builder thread, which shares the images with the caller. A large
 * partition passes through files in the temporary folder.
 *
 *   the partition's records ─▶ an image of their own ─▶ migrated-image.ts ─▶ its image
 */
import { randomUUID } from 'node:crypto';
import { tmpdir } from 'node:os';
import { SynodError } from '../base/errors.ts';
import { uniteRules } from '../base/rules.ts';
import { validateOptions } from '../config/index.ts';
import { countShared } from '../platform/memory/gc-pressure.ts';
import { DiskScratchFile } from '../platform/scratch-file.ts';
import { encodeHead } from '../replica/apply/machine-version.ts';
import { IMAGE_HEADER } from '../replica/apply/session-table.ts';
import { runOnBuilder } from '../resharding/build/builder-thread.ts';
import { OutputChunk } from '../resharding/build/built-records.ts';
import { StepRunner } from '../resharding/build/steps.ts';
import { encodeKvHead, type KvHead } from '../wire/kv/image-head.ts';
import { IMAGE_CHUNK_BYTES, sidecarPrefix } from '../wire/kv/layout.ts';
import { NOT_RESTORED } from '../wire/kv/restore-format.ts';
import { IMAGE_SHARE, type MigrationTask, migrateImage } from './migrated-image.ts';
import type { BackupRecord, BackupShard } from './records.ts';
import { REPLAY_BYTES_MIN, type ReplayScratch } from './replay-pager.ts';
import { ImageSpool, readSpooled, type SpooledChunk } from './spooled-image.ts';

export interface Migration extends Omit<MigrationTask, 'image' | 'descriptor' | 'scratch'> {
  signal: AbortSignal;
  /** Receives the closing of the file from which the migrated image is read. */
  cleanup: DisposableStack;
  scratch?: ReplayScratch;
}

/** Returns the migrated image of the records of `stored` that `isWanted` selects. */
export async function migratePartition(
  stored: BackupShard,
  isWanted: (record: BackupRecord) => boolean,
  // The caller may be a node, whose budget leaves little memory however much is free.
  { signal, cleanup, scratch = { folder: tmpdir(), memoryBytes: REPLAY_BYTES_MIN }, ...rest }: Migration,
): Promise<Iterator<Uint8Array>> {
  const onProgress = (): void => signal.throwIfAborted();
  const file = cleanup.adopt(new DiskScratchFile(scratch.folder, randomUUID()), (one) => one.close());
  const spool = new ImageSpool(file, IMAGE_SHARE * scratch.memoryBytes);
  const before = await new StepRunner(onProgress).run(imageOf(stored, isWanted, rest, spool));
  const task = { ...rest, image: before, descriptor: file.descriptor, scratch };
  const image = await (task.machine.given ? migrateImage(task, onProgress) : migrateOnBuilder(task, signal));
  countShared(before.concat(image).reduce((bytes, chunk) => bytes + ('position' in chunk ? 0 : chunk.length), 0));
  return readSpooled(file, image);
}

async function migrateOnBuilder(task: MigrationTask, signal: AbortSignal): Promise<SpooledChunk[]> {
  const config = validateOptions({ durability: 'memory' });
  try {
    return await runOnBuilder('migrate', task, { config, onProgress: () => {}, signal });
  } catch (error) {
    // The builder reports the end of its thread as a failure to reshard.
    if (!(error instanceof SynodError) || error.code !== 'ERR_SYNOD_RESHARD') throw error;
    const { cause = 'Its heap is full' } = error;
    const text = `The thread that migrates the backup has failed: ${String(cause)}. Check the machine's migrations. ${NOT_RESTORED}`;
    throw new SynodError('ERR_SYNOD_MACHINE_FAILED', text, { cause });
  }
}

function* imageOf(
  { records, machine, rules, logTimeMs, store }: BackupShard,
  isWanted: (record: BackupRecord) => boolean,
  { target, momentMs }: Pick<MigrationTask, 'target' | 'momentMs'>,
  spool: ImageSpool,
): Generator<void, SpooledChunk[]> {
  let [keys, bytes] = [0, 0];
  const chunk = new OutputChunk();
  for (const record of records) {
    const { words } = record;
    if (isWanted(record)) {
      chunk.append(words, 0);
      if (4 * chunk.size >= IMAGE_CHUNK_BYTES) spool.add(chunk.take());
      keys += 1;
    }
    bytes += words.byteLength;
    if (bytes < IMAGE_CHUNK_BYTES) continue;
    bytes = 0;
    yield;
  }
  if (chunk.size > 0) spool.add(chunk.take());
  // A shard without commands would skip its migrations. A deployment would follow the upgrade to the cluster's rules.
  const counters = new Uint8Array(Float64Array.of(logTimeMs, 0, 1).buffer);
  const head = encodeHead(counters, machine, uniteRules(rules, target.rules));
  const sessions = new Uint8Array(new Float64Array(IMAGE_HEADER).buffer);
  const storeHead = encodeKvHead({ ...(store as KvHead), calendarOffset: momentMs - logTimeMs, keys });
  return [head, sessions, sidecarPrefix(), storeHead, ...spool.chunks];
}
