/**
 * Takes a backup of a stopped node. Each shard is replayed from its snapshots and log (offline-replica.ts), to its end
 * or to an earlier slot.
 */

import { setImmediate as turn } from 'node:timers/promises';
import { SynodError } from '../../base/errors.ts';
import type { Slot } from '../../base/types.ts';
import { timeZoneOf } from '../../coordinator/rollout/machine-deployment.ts';
import { lockOfflineDirectory } from '../../storage/datadir/offline-directory.ts';
import { type Crc, snapshotBytes, snapshotChecksum } from '../../storage/snapshot/format.ts';
import type { OpenImage } from '../../storage/snapshot/reader.ts';
import { COPY_AGAIN } from '../../storage/wal/recovery.ts';
import { MessageChannels, type MessageLoss } from '../capture/message-channels.ts';
import { encodeImage } from '../capture/snapshot-file.ts';
import { enterEnvironment, OfflineReplica } from './offline-replica.ts';
import { type BackupProgress, type BackupSource, takeBackup } from './take.ts';

export interface StoppedBackupOptions {
  /** Overrides the state machine that the directory records. */
  machine?: string | undefined;
  /**
   * Maps a shard to the slot at which its replay stops; that slot is not applied. Shards that are not listed are
   * replayed to the end of their log.
   */
  until?: ReadonlyMap<number, Slot>;
  onProgress?(progress: BackupProgress): void;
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
    const member = await OfflineReplica.open(dataDir, options.machine);
    const [damage] = member.damages;
    if (damage !== undefined)
      throw new SynodError(
        'ERR_SYNOD_LOG_DAMAGED',
        `${damage}. ${COPY_AGAIN} Use the directory of another node, or an intact copy of this one. If neither exists, run synod recover to salvage the undamaged data.`,
      );
    const channels = new MessageChannels();
    yield* takeBackup(stoppedSource(member, options.until ?? new Map(), channels), options);
    const { losses } = channels;
    if (losses.length > 0) options.onMessageLosses?.(losses);
  } finally {
    leaveEnvironment?.();
    dataDir.release();
  }
}

function stoppedSource(
  member: OfflineReplica,
  until: ReadonlyMap<number, Slot>,
  channels: MessageChannels,
): BackupSource {
  const { machine, home: dataDir } = member;
  const { clusterId, lineage, shards, routesByTag } = dataDir;
  const unknown = [...until.keys()].find((shard) => shard >= shards);
  if (unknown !== undefined) {
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      `${dataDir.directory} has no shard ${unknown}: its last shard is ${shards - 1}. Name each limit as shard:slot.`,
    );
  }
  const reach = member.reach();
  const crc = snapshotChecksum(undefined);
  return {
    ...{ clusterId, lineage, shards, routesByTag, machine, timeZone: timeZoneOf(dataDir.directory) },
    settle: async (shard) => {
      const held = reach[shard]?.held ?? 0;
      const end = until.get(shard) ?? Math.max(1, held);
      if (end <= Math.max(1, held)) return end as Slot;
      throw new SynodError(
        'ERR_SYNOD_CONFIG',
        `Shard ${shard} ends at slot ${held} in this directory, before ${end}. Choose an earlier slot.`,
      );
    },
    requestSnapshot: () => {},
    image: (shard, end) => imageOf(member, shard, end, crc, channels),
  };
}

/**
 * Replays a shard up to `watermark` and returns its snapshot. A backup states a snapshot's size before its bytes, so
 * the state is serialized twice: once to measure it and once to write it.
 */
async function imageOf(
  member: OfflineReplica,
  group: number,
  watermark: Slot,
  crc: Crc,
  channels: MessageChannels,
): Promise<OpenImage> {
  const steps = member.replay(group, watermark);
  let step = steps.next();
  // The callbacks that a machine's logger defers would otherwise pile up.
  for (; step.done !== true; step = steps.next()) await turn();
  const applier = step.value;
  const name = { clusterId: member.home.clusterId, group, watermark };
  const chunks = (): Iterable<Uint8Array> => ({ [Symbol.iterator]: () => applier.image() });
  async function* parts(): AsyncGenerator<Uint8Array> {
    let blocks: Uint8Array[] = [];
    const steps = encodeImage(name, crc, chunks(), (block) => blocks.push(block.slice()));
    for (let step = steps.next(); ; step = steps.next()) {
      yield* blocks;
      blocks = [];
      if (step.done === true) return;
    }
  }
  return { slot: watermark, bytes: snapshotBytes(channels.read(group, applier.image())), parts, close: async () => {} };
}
