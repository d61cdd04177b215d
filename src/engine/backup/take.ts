/**
 * Takes a backup that contains every command acknowledged before the call. Each shard is captured at its own slot.
 *
 *   all shards: read barrier        then, shard by shard: request a snapshot ahead ─▶ wait for it ─▶ its line and bytes
 */
import { setTimeout as delay } from 'node:timers/promises';
import { SynodError } from '../../base/errors.ts';
import type { Slot } from '../../base/types.ts';
import { mintId } from '../../storage/datadir/files.ts';
import type { OpenImage } from '../../storage/snapshot/reader.ts';
import { BACKUP_FORMAT, type BackupHead, lineOf } from './format.ts';

/** The number of shards for which a backup waits at the same time until they have applied all acknowledged writes. */
const SETTLED_AT_ONCE = 16;
/**
 * The number of snapshots that are requested ahead. A worker polls every shard that waits for its turn, so requesting
 * all at once would take time in proportion to the square of their number.
 */
const REQUESTED_AHEAD = 64;
const POLL_MS = 10;
/** A snapshot request is repeated at this interval, because the request is lost if the worker restarts. */
const ASK_MS = 5000;

/** The cluster, node or stopped directory from which a backup is taken. */
export interface BackupSource extends Pick<BackupHead, 'clusterId' | 'shards' | 'machine' | 'timeZone'> {
  /**
   * True if a key's hash tag selects its shard. A new node that has not yet agreed on this with its peers supplies a
   * promise, which resolves before any shard answers a call.
   */
  routesByTag: boolean | Promise<boolean>;
  /** Waits until every acknowledged command is applied locally. Resolves with the next slot, which is at least 1. */
  settle(shard: number, timeoutMs: number | undefined): Promise<Slot>;
  /** Asks every local replica of the shard to take a snapshot. */
  requestSnapshot(shard: number): void;
  image(shard: number, from: Slot): Promise<OpenImage | undefined>;
  /**
   * Returns the error that prevents the shard from taking a snapshot, or undefined if it is still worth waiting for the
   * snapshot.
   */
  failure(shard: number): SynodError | undefined;
}

/** How far a backup or a restore has come. */
export interface BackupProgress {
  /** The number of finished shards. */
  done: number;
  /** The number of all shards. */
  shards: number;
  /** The bytes written so far. */
  bytes: number;
}

/** The options of `backup`. */
export interface BackupOptions {
  /** Aborting this signal cancels the backup. */
  signal?: AbortSignal | undefined;
  /** The time in milliseconds that each shard has to answer. The default is the `timeoutMs` setting. */
  timeout?: number | undefined;
  /** Receives the progress while the backup is written. */
  onProgress?(progress: BackupProgress): void;
}

export async function* takeBackup(source: BackupSource, options: BackupOptions = {}): AsyncGenerator<Uint8Array> {
  const { signal, timeout, onProgress } = options;
  const { clusterId, shards, machine, timeZone } = source;
  const slots: Slot[] = [];
  for (let first = 0; first < shards; first += SETTLED_AT_ONCE) {
    const some = Array.from({ length: Math.min(SETTLED_AT_ONCE, shards - first) }, (_, i) => first + i);
    slots.push(...(await Promise.all(some.map((shard) => source.settle(shard, timeout)))));
    refuseAborted(signal);
  }
  for (let shard = 0; shard < Math.min(shards, REQUESTED_AHEAD); shard++) source.requestSnapshot(shard);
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
  yield pass(lineOf({ ...head, timeZone }), 0);
  for (const [shard, slot] of slots.entries()) {
    const image = await nextImage(source, shard, slot, signal);
    try {
      if (shard + REQUESTED_AHEAD < shards) source.requestSnapshot(shard + REQUESTED_AHEAD);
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
    if (look % (ASK_MS / POLL_MS) === 0) source.requestSnapshot(shard);
    await delay(POLL_MS);
  }
}

function refuseAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted)
    throw new SynodError('ERR_SYNOD_ABORTED', 'The backup was aborted, and its output is incomplete.');
}
