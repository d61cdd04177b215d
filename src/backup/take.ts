/**
 * Takes a backup that contains every command acknowledged before the call. Each shard is captured at its own slot.
 *
 *   all shards: read barrier        then, shard by shard: request a snapshot ahead ─▶ wait for it ─▶ its line and bytes
 *
 * If the shards can send messages, their snapshots are opened first, while the messages are held (message-hold.ts).
 */
import { SynodError } from '../base/errors.ts';
import type { Slot } from '../base/types.ts';
import { inEachShard } from '../coordinator/each-shard.ts';
import { mintId } from '../storage/datadir/files.ts';
import type { BackupImage } from './backup-image.ts';
import { BACKUP_FORMAT, type BackupHead, lineOf } from './format.ts';
import { MessageHold, type MessagesPort } from './message-hold.ts';

/**
 * The number of snapshots that are requested ahead. A worker polls every shard that waits for its turn, so requesting
 * all at once would take time in proportion to the square of their number.
 */
const REQUESTED_AHEAD = 64;
/** For each attempt, how long messages stay held after a backup has died. Each renewal must reach all shards in time. */
const HOLD_MS = [6000, 12_000, 24_000];
const HOLD_MS_PER_SHARD = 5;

/** The cluster, node or stopped directory from which a backup is taken. */
export interface BackupSource
  extends Pick<BackupHead, 'clusterId' | 'hasRandomId' | 'lineage' | 'shards' | 'machine' | 'timeZone'> {
  /** True if a key's hash tag selects its shard. */
  routesByTag: boolean;
  /** The time up to which the source has every write, if that is known. A live source has those before its `settle`. */
  stateMs(): number | undefined;
  /** Waits until every acknowledged command is applied locally. Resolves with the next slot, which is at least 1. */
  settle(shard: number, timeoutMs: number | undefined): Promise<Slot>;
  /** Is called once all shards have settled. */
  history(): Promise<BackupHead['history']>;
  /** Asks every local replica of the shard to take a snapshot. */
  requestSnapshot(shard: number): void;
  /** Waits for a requested snapshot that reaches `from`, and opens it. Rejects if it fails, or `signal` is aborted. */
  image(shard: number, from: Slot, signal?: AbortSignal): Promise<BackupImage>;
  /** Present if messages may move between the shards during the backup. */
  messages?: MessagesPort | undefined;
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
  const { signal, onProgress } = options;
  const { clusterId, shards, machine, timeZone, messages } = source;
  const stateMs = source.stateMs();
  const slots = await settleAll(source, options);
  const history = await source.history();
  const images =
    messages === undefined ? requestImages(source, slots, signal) : pinnedImages(source, messages, options);
  const id = mintId();
  const madeAt = new Date().toISOString();
  const stateAt = stateMs === undefined ? undefined : new Date(stateMs).toISOString();
  const { routesByTag } = source;
  let bytes = 0;
  const pass = (part: Uint8Array, done: number): Uint8Array => {
    bytes += part.length;
    onProgress?.({ done, shards, bytes });
    return part;
  };
  const head = { synod: 'backup', format: BACKUP_FORMAT, id, clusterId, shards, routesByTag, machine, madeAt } as const;
  const { lineage } = source;
  // Clients keep knowing a cluster by its first id, whereas a resharding draws one.
  const hasRandomId = source.hasRandomId ?? (lineage !== undefined && lineage.at(-1) !== clusterId);
  yield pass(lineOf({ ...head, stateAt, hasRandomId, history, lineage, timeZone }), 0);
  let shard = 0;
  for await (const image of images) {
    try {
      yield pass(lineOf({ shard, slot: image.slot, bytes: await image.measure() }), shard);
      for await (const part of image.parts()) {
        refuseAborted(signal);
        yield pass(part, shard);
      }
    } finally {
      await image.close();
    }
    shard += 1;
  }
  yield pass(lineOf({ end: id, bytes }), shards);
}

async function settleAll(source: BackupSource, { signal, timeout }: BackupOptions): Promise<Slot[]> {
  return inEachShard(source.shards, async (shard) => {
    const slot = await source.settle(shard, timeout);
    refuseAborted(signal);
    return slot;
  });
}

/** Requests the first snapshots at once. The result yields one for each shard, which the caller must close. */
function requestImages(
  source: BackupSource,
  slots: Slot[],
  signal: AbortSignal | undefined,
): AsyncGenerator<BackupImage> {
  for (let shard = 0; shard < Math.min(slots.length, REQUESTED_AHEAD); shard++) source.requestSnapshot(shard);
  async function* images(): AsyncGenerator<BackupImage> {
    for (const [shard, slot] of slots.entries()) {
      const image = await source.image(shard, slot, signal);
      if (shard + REQUESTED_AHEAD < slots.length) source.requestSnapshot(shard + REQUESTED_AHEAD);
      yield image;
    }
  }
  return images();
}

/**
 * Yields snapshots that agree about every message. All are opened before the first is yielded, so that a slow reader
 * delays no message, and a failed attempt can be repeated. A machine that has never sent a message is not held.
 */
async function* pinnedImages(
  source: BackupSource,
  port: MessagesPort,
  options: BackupOptions,
): AsyncGenerator<BackupImage> {
  const { shards } = source;
  const { signal, timeout } = options;
  const hasSent = async (): Promise<boolean> =>
    (await inEachShard(shards, (shard) => port.hasSent(shard, timeout))).includes(true);
  for (const ttlMs of HOLD_MS) {
    const hold = (await hasSent())
      ? new MessageHold(port, { shards, timeout, ttlMs: ttlMs + HOLD_MS_PER_SHARD * shards })
      : undefined;
    const images: BackupImage[] = [];
    try {
      let wasHeld: boolean | undefined;
      try {
        await hold?.begin();
        for await (const image of requestImages(source, await settleAll(source, options), signal)) images.push(image);
      } finally {
        wasHeld = await hold?.end();
      }
      const isConsistent = wasHeld ?? !(await hasSent());
      if (!isConsistent) continue;
      while (images.length > 0) yield images.shift() as BackupImage;
      return;
    } finally {
      await Promise.all(images.map((image) => image.close()));
    }
  }
  throw new SynodError(
    'ERR_SYNOD_TIMEOUT',
    `The backup could not hold the messages of all shards while it took their snapshots, in ${HOLD_MS.length} attempts. Check that every shard has a leader, and try again.`,
  );
}

export function refuseAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted)
    throw new SynodError('ERR_SYNOD_ABORTED', 'The backup was aborted, and its output is incomplete.');
}
