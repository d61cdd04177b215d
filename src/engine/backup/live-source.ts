/**
 * Supplies the snapshots for a backup of a running cluster or node. For each shard it waits until a local replica has
 * applied every command acknowledged so far, and then requests a snapshot.
 */

import { keysOfShards, type Routing } from '../../api/routing.ts';
import type { SynodError } from '../../base/errors.ts';
import type { GroupId, Slot } from '../../base/types.ts';
import { SNAPSHOT_FAILURES } from '../../rings/layout.ts';
import type { OpenImage, SnapshotReader } from '../../storage/snapshot/reader.ts';
import { awaitApplied, type BarrierPort, snapshotFailure } from '../capture/barrier.ts';
import { machineInHead } from './format.ts';
import type { BackupSource } from './take.ts';

/** The parts of an engine that a backup uses. */
export interface LiveBackupPort extends BarrierPort {
  clusterId: number;
  machine: Parameters<typeof machineInHead>[0];
  timeZone?: string | undefined;
  /**
   * The mapping of keys to shards at startup. It may be provisional, because a new node still has to agree with its
   * peers on whether a key's hash tag selects the shard.
   */
  initialRouting: Routing;
  routing: Routing | Promise<Routing>;
  images(replica: number, shard: GroupId): SnapshotReader;
  snapshot(shard: GroupId): void;
}

export function liveBackupSource(port: LiveBackupPort): BackupSource {
  const keys = keysOfShards(port.initialRouting);
  const failuresBefore = new Map<GroupId, number[]>();
  return {
    clusterId: port.clusterId,
    shards: keys.length,
    routesByTag: Promise.resolve(port.routing).then(({ byTag }) => byTag),
    machine: machineInHead(port.machine),
    timeZone: port.timeZone,
    settle: (shard, timeout) => awaitApplied(port, shard, keys[shard] as string, timeout),
    requestSnapshot: (shard) => {
      if (!failuresBefore.has(shard)) failuresBefore.set(shard, snapshotFailures(port, shard));
      port.snapshot(shard);
    },
    image: (shard, from) => openImage(port, shard, from),
    failure: (shard) => port.failureOf(shard) ?? snapshotError(port, shard, failuresBefore.get(shard) ?? []),
  };
}

async function openImage(port: LiveBackupPort, shard: GroupId, from: Slot): Promise<OpenImage | undefined> {
  for (const replica of port.statusesOf(shard).keys()) {
    const image = await port.images(replica, shard).open(from);
    if (image !== undefined) return image;
  }
  return undefined;
}

/** Returns how many snapshots of the shard have failed so far, for each replica in this process. */
function snapshotFailures(port: LiveBackupPort, shard: GroupId): number[] {
  return port.statusesOf(shard).map((status) => status.snapshot(SNAPSHOT_FAILURES));
}

/** Returns the error to report once every replica in this process has failed to take a snapshot. */
function snapshotError(port: LiveBackupPort, shard: GroupId, before: readonly number[]): SynodError | undefined {
  if (!snapshotFailures(port, shard).every((count, replica) => count > (before[replica] ?? 0))) return undefined;
  return snapshotFailure(shard, port.statusesOf(shard)[0]);
}
