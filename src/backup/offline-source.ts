/**
 * Takes a backup of a stopped node. Each shard is replayed from its snapshots and log (offline-replica.ts), to its end
 * or to an earlier state (earlier-state.ts).
 */

import { SynodError } from '../base/errors.ts';
import type { Slot } from '../base/types.ts';
import { MessageChannels, type MessageLoss } from '../capture/message-channels.ts';
import { timeZoneOf } from '../coordinator/rollout/machine-deployment.ts';
import type { Applier } from '../replica/apply/applier.ts';
import { IDENTITY_SHARD } from '../replica/apply/history-identity.ts';
import { lockOfflineDirectory } from '../storage/datadir/offline-directory.ts';
import { type Crc, type SnapshotName, snapshotBytes, snapshotChecksum } from '../storage/snapshot/format.ts';
import { COPY_AGAIN } from '../storage/wal/recovery.ts';
import { type BackupImage, encodeParts } from './backup-image.ts';
import { DroppedRecords } from './dropped-records.ts';
import { type StoredState, stateAtEnd, stateAtSlots, stateAtTime } from './earlier-state.ts';
import { enterEnvironment, OfflineReplica } from './offline-replica.ts';
import { withoutPast } from './rewritten-image.ts';
import { runReplay } from './shard-replay.ts';
import { type BackupProgress, type BackupSource, takeBackup } from './take.ts';

export interface StoppedBackupOptions {
  /** Overrides the state machine that the directory records. */
  machine?: string | undefined;
  /**
   * A time in milliseconds since 1970, or a map from a shard to the slot at which its replay stops; that slot is not
   * applied. Shards that are not listed are replayed to the end of their log.
   */
  until?: number | ReadonlyMap<number, Slot> | undefined;
  onProgress?(progress: BackupProgress): void;
  /** If `until` is a time, receives the time up to which no write is left out. Messages can make it earlier. */
  onMoment?(timeMs: number): void;
  /** Is called after the last shard if the shards disagree about messages. */
  onMessageLosses?(losses: MessageLoss[]): void;
}

/**
 * Yields the bytes of a backup of the stopped node whose data directory is `path`. Throws ERR_SYNOD_DIRECTORY_MISMATCH,
 * ERR_SYNOD_DIRECTORY_LOCKED, ERR_SYNOD_CONFIG, ERR_SYNOD_LOG_DAMAGED or ERR_SYNOD_REPLAY_DIFFERS.
 */
export async function* backupStopped(path: string, options: StoppedBackupOptions = {}): AsyncGenerator<Uint8Array> {
  const dataDir = lockOfflineDirectory(path);
  let leaveEnvironment: (() => void) | undefined;
  try {
    leaveEnvironment = enterEnvironment(dataDir);
    const member = await OfflineReplica.open(dataDir, options.machine, false, options.until !== undefined);
    using _replayer = member.replayer;
    const [damage] = member.damages;
    if (damage !== undefined)
      throw new SynodError(
        'ERR_SYNOD_LOG_DAMAGED',
        `${damage}. ${COPY_AGAIN} Use the directory of another node, or an intact copy of this one. If neither exists, run synod recover to salvage the undamaged data.`,
      );
    const { until = new Map() } = options;
    const state =
      typeof until === 'number'
        ? await stateAtTime(member, until)
        : until.size > 0
          ? stateAtSlots(member, until)
          : stateAtEnd(member);
    if (typeof until === 'number' && state.untilMs !== undefined) options.onMoment?.(state.untilMs);
    const { lineage, routesByTag, directory } = dataDir;
    const facts = { lineage, routesByTag, machine: member.machine, timeZone: timeZoneOf(directory) };
    yield* backupOfState(facts, state, options);
  } finally {
    leaveEnvironment?.();
    dataDir.release();
  }
}

type Facts = Pick<BackupSource, 'lineage' | 'routesByTag' | 'machine' | 'timeZone'>;

/** Replays each shard, and yields the bytes of a backup. */
export async function* backupOfState(
  facts: Facts,
  state: StoredState,
  options: Pick<StoppedBackupOptions, 'onProgress' | 'onMessageLosses'>,
): AsyncGenerator<Uint8Array> {
  const channels = new MessageChannels();
  yield* takeBackup(stoppedSource(facts, state, channels), options);
  const { losses } = channels;
  if (losses.length > 0) options.onMessageLosses?.(losses);
}

function stoppedSource(facts: Facts, state: StoredState, channels: MessageChannels): BackupSource {
  const { clusterId, shards } = state.generation;
  const crc = snapshotChecksum(undefined);
  /** The replay that `history` has run, until its image is taken. */
  const replayed = new Map<number, Applier>();
  return {
    ...{ ...facts, clusterId, shards },
    stateMs: () => state.untilMs,
    settle: async (shard) => Math.max(1, state.ends[shard]),
    requestSnapshot: () => {},
    async history() {
      const applier = await runReplay(state.replay(IDENTITY_SHARD));
      replayed.set(IDENTITY_SHARD, applier);
      return applier.version.history;
    },
    async image(group, watermark) {
      const applier = replayed.get(group) ?? (await runReplay(state.replay(group)));
      replayed.delete(group);
      return imageOf(applier, { clusterId, group, watermark }, facts.machine, crc, channels);
    },
  };
}

/**
 * Returns the snapshot of a replayed shard. A backup states a snapshot's size before its bytes, so the state is
 * serialized twice: once to measure it and once to write it.
 */
function imageOf(
  applier: Applier,
  name: SnapshotName,
  machine: string,
  crc: Crc,
  channels: MessageChannels,
): BackupImage {
  const chunks = (): Generator<Uint8Array> => withoutPast(applier.image(), machine);
  const dropped = new DroppedRecords();
  const whole = snapshotBytes(dropped.find(channels.read(name.group, chunks())));
  const bytes = dropped.isEmpty ? whole : snapshotBytes(dropped.omit(chunks()));
  return {
    slot: name.watermark,
    measure: async () => bytes,
    parts: () => encodeParts(name, crc, dropped.omit(chunks())),
    close: async () => {},
  };
}
