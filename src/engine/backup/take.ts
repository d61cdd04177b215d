/**
 * Takes a backup of a running handle: everything that was acknowledged before the call is in it, each shard at one slot of its own.
 *
 *   every shard: read index ─▶ applied here ─▶ a snapshot is asked for        then shard by shard: published? ─▶ line, bytes
 */
import { setTimeout as delay } from 'node:timers/promises';
import { SynodError } from '../../base/errors.ts';
import type { Slot } from '../../base/types.ts';
import { mintId } from '../../storage/datadir/files.ts';
import type { OpenImage } from '../../storage/snapshot/reader.ts';
import { BACKUP_FORMAT, type BackupHead, lineOf } from './format.ts';

/** Shards that are asked at once. */
const SETTLED_AT_ONCE = 16;
const LOOK_MS = 10;
/** A worker that was replaced has forgotten what it was asked. */
const ASK_MS = 5000;

/** What a backup needs of a handle. */
export interface BackupSource extends Pick<BackupHead, 'clusterId' | 'shards' | 'machine'> {
  /** Known at the latest when a shard has answered. */
  routesByTag: boolean | Promise<boolean>;
  /** Resolves once all that was acknowledged is applied here: the slot behind it, which is never 0. */
  settle(shard: number, timeoutMs: number | undefined): Promise<Slot>;
  /** Every replica here takes a snapshot as soon as it can. */
  ask(shard: number): void;
  image(shard: number, from: Slot): Promise<OpenImage | undefined>;
  /** Why there will be no image; undefined where one may come. */
  failure(shard: number): SynodError | undefined;
}

export interface BackupProgress {
  /** Shards that are whole, of so many, and bytes so far. */
  done: number;
  shards: number;
  bytes: number;
}

export interface BackupOptions {
  signal?: AbortSignal | undefined;
  /** How long each shard may take until it answers; what calls wait by default where absent. */
  timeout?: number | undefined;
  onProgress?(progress: BackupProgress): void;
}

export async function* takeBackup(source: BackupSource, options: BackupOptions = {}): AsyncGenerator<Uint8Array> {
  const { signal, timeout, onProgress } = options;
  const { clusterId, shards, machine } = source;
  const slots: Slot[] = [];
  for (let first = 0; first < shards; first += SETTLED_AT_ONCE) {
    const some = Array.from({ length: Math.min(SETTLED_AT_ONCE, shards - first) }, (_, i) => first + i);
    slots.push(...(await Promise.all(some.map((shard) => source.settle(shard, timeout)))));
    refuseAborted(signal);
  }
  for (let shard = 0; shard < shards; shard++) source.ask(shard);
  const id = mintId();
  const madeAt = new Date().toISOString();
  const routesByTag = await source.routesByTag;
  let bytes = 0;
  const pass = (part: Uint8Array, done: number): Uint8Array => {
    bytes += part.length;
    onProgress?.({ done, shards, bytes });
    return part;
  };
  const head = { synod: 'backup', format: BACKUP_FORMAT, id, clusterId, shards, routesByTag, machine, madeAt } as const;
  yield pass(lineOf(head), 0);
  for (const [shard, slot] of slots.entries()) {
    const image = await nextImage(source, shard, slot, signal);
    try {
      yield pass(lineOf({ shard, slot: image.slot, bytes: image.bytes }), shard);
      for await (const part of image.parts()) {
        refuseAborted(signal);
        yield pass(part, shard);
      }
    } finally {
      await image.close();
    }
  }
  yield pass(lineOf({ end: id, bytes }), shards);
}

async function nextImage(
  source: BackupSource,
  shard: number,
  slot: Slot,
  signal: AbortSignal | undefined,
): Promise<OpenImage> {
  for (let look = 1; ; look++) {
    const image = await source.image(shard, slot);
    if (image !== undefined) return image;
    const failure = source.failure(shard);
    if (failure !== undefined) throw failure;
    refuseAborted(signal);
    if (look % (ASK_MS / LOOK_MS) === 0) source.ask(shard);
    await delay(LOOK_MS);
  }
}

function refuseAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted)
    throw new SynodError('ERR_SYNOD_ABORTED', 'The backup was broken off: what is there is not whole.');
}
