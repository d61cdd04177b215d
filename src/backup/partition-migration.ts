/**
 * Migrates one partition of a backup for its restore. The other partitions are left out, so they take no memory and
 * cannot fail the migration. The machine runs on the builder thread, which shares the images with the caller.
 *
 *   the partition's records ─▶ an image of their own ─▶ migrated-image.ts ─▶ its image
 */
import { SynodError } from '../base/errors.ts';
import { uniteRules } from '../base/rules.ts';
import { validateOptions } from '../config/index.ts';
import { countShared } from '../platform/memory/gc-pressure.ts';
import { encodeHead } from '../replica/apply/machine-version.ts';
import { IMAGE_HEADER } from '../replica/apply/session-table.ts';
import { runOnBuilder } from '../resharding/build/builder-thread.ts';
import { StepRunner } from '../resharding/build/steps.ts';
import { encodeKvHead, type KvHead } from '../wire/kv/image-head.ts';
import { IMAGE_CHUNK_BYTES, sidecarPrefix } from '../wire/kv/layout.ts';
import { NOT_RESTORED } from '../wire/kv/restore-format.ts';
import { type MigrationTask, migrateImage } from './migrated-image.ts';
import type { BackupRecord, BackupShard } from './records.ts';

/** Returns the migrated image of the records of `stored` that `isWanted` selects. */
export async function migratePartition(
  stored: BackupShard,
  isWanted: (record: BackupRecord) => boolean,
  rest: Omit<MigrationTask, 'image'>,
  signal: AbortSignal,
): Promise<Uint8Array[]> {
  const onProgress = (): void => signal.throwIfAborted();
  const task = { ...rest, image: await new StepRunner(onProgress).run(imageOf(stored, isWanted, rest)) };
  const image = await (task.machine.given ? migrateImage(task, onProgress) : migrateOnBuilder(task, signal));
  countShared(image.reduce((bytes, { length }) => bytes + length, 0));
  return image;
}

async function migrateOnBuilder(task: MigrationTask, signal: AbortSignal): Promise<Uint8Array[]> {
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
): Generator<void, Uint8Array[]> {
  const chunks: Uint8Array[] = [];
  let [keys, length, bytes] = [0, 0, 0];
  let chunk: Int32Array = new Int32Array(0);
  const endChunk = (): void => {
    if (length > 0) chunks.push(new Uint8Array(chunk.buffer, 0, 4 * length));
    length = 0;
  };
  for (const record of records) {
    const { words } = record;
    if (isWanted(record)) {
      if (length + words.length > chunk.length) {
        endChunk();
        chunk = new Int32Array(new SharedArrayBuffer(Math.max(IMAGE_CHUNK_BYTES, words.byteLength)));
        countShared(chunk.byteLength);
      }
      chunk.set(words, length);
      length += words.length;
      keys += 1;
    }
    bytes += words.byteLength;
    if (bytes < IMAGE_CHUNK_BYTES) continue;
    bytes = 0;
    yield;
  }
  endChunk();
  // A shard without commands would skip its migrations. A deployment would follow the upgrade to the cluster's rules.
  const counters = new Uint8Array(Float64Array.of(logTimeMs, 0, 1).buffer);
  const head = encodeHead(counters, machine, uniteRules(rules, target.rules));
  const sessions = new Uint8Array(new Float64Array(IMAGE_HEADER).buffer);
  const storeHead = encodeKvHead({ ...(store as KvHead), calendarOffset: momentMs - logTimeMs, keys });
  return [head, sessions, sidecarPrefix(), storeHead].concat(chunks);
}
