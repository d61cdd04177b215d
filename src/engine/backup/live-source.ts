/**
 * Supplies the snapshots for a backup of a running cluster or node. For each shard it waits until a local replica has
 * applied every command acknowledged so far, and then requests a snapshot.
 */

import type { ProposeOptions, SessionOptions } from '../../api/options.ts';
import { keysOfShards, type Routing } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import type { GroupId, Slot } from '../../base/types.ts';
import { SNAPSHOT_FAILURES } from '../../platform/memory/layout.ts';
import type { StatusReader } from '../../platform/memory/status-block.ts';
import type { OpenImage, SnapshotReader } from '../../storage/snapshot/reader.ts';
import { machineInHead } from './format.ts';
import type { BackupSource } from './take.ts';

/**
 * A dummy query that is safe to send to any state machine. It is sent as a linearizable read to wait for earlier
 * writes, and its reply is ignored.
 */
const BARRIER_QUERY = new Uint8Array(8);

/** The parts of an engine that a backup uses. */
export interface LiveBackupPort {
  clusterId: number;
  machine: Parameters<typeof machineInHead>[0];
  /**
   * The mapping of keys to shards at startup. It may be provisional, because a new node still has to agree with its
   * peers on whether a key's hash tag selects the shard.
   */
  initialRouting: Routing;
  routing: Routing | Promise<Routing>;
  images(replica: number, shard: GroupId): SnapshotReader;
  /** The status of each replica of the shard in this process. */
  statusesOf(shard: GroupId): StatusReader[];
  failureOf(shard: GroupId): SynodError | undefined;
  snapshot(shard: GroupId): void;
  read(key: string, query: Uint8Array, options: ProposeOptions): Promise<unknown>;
  session(options: SessionOptions): Promise<{ close(): void }>;
}

export type BarrierPort = Pick<LiveBackupPort, 'statusesOf' | 'failureOf' | 'read' | 'session'>;

export function liveBackupSource(port: LiveBackupPort): BackupSource {
  const keys = keysOfShards(port.initialRouting);
  const failuresBefore = new Map<GroupId, number[]>();
  return {
    clusterId: port.clusterId,
    shards: keys.length,
    routesByTag: Promise.resolve(port.routing).then(({ byTag }) => byTag),
    machine: machineInHead(port.machine),
    settle: (shard, timeout) => awaitApplied(port, shard, keys[shard] as string, timeout),
    requestSnapshot: (shard) => {
      if (!failuresBefore.has(shard)) failuresBefore.set(shard, snapshotFailures(port, shard));
      port.snapshot(shard);
    },
    image: (shard, from) => openImage(port, shard, from),
    failure: (shard) => port.failureOf(shard) ?? snapshotError(port, shard, failuresBefore.get(shard) ?? []),
  };
}

/**
 * Waits until a local replica has applied every command acknowledged before the call, and returns the replica's next
 * slot.
 */
export async function awaitApplied(port: BarrierPort, shard: GroupId, key: string, timeout?: number): Promise<Slot> {
  const options = timeout === undefined ? {} : { timeout };
  const applied = (): number => Math.max(...port.statusesOf(shard).map((status) => status.applied));
  await port.read(key, BARRIER_QUERY, options).catch(ignoreMachineError);
  const failure = port.failureOf(shard);
  if (failure !== undefined) throw failure;
  // A shard with an empty log cannot take a snapshot, so open a session to write a first log entry. The backup needs a
  // snapshot of every shard, because a restore uses it to start revisions above any that the old cluster may issue
  // later.
  if (applied() === 0) (await port.session({ key, ...options })).close();
  return Math.max(1, applied()) as Slot;
}

/**
 * Ignores the error if the state machine rejected the dummy query, and rethrows other errors. The query is a
 * linearizable read that is sent only to wait for earlier writes, and that wait is complete even if the machine rejects
 * the query.
 */
function ignoreMachineError(error: unknown): void {
  const passedBarrier = ['ERR_SYNOD_MACHINE_FAILED', 'ERR_SYNOD_PAYLOAD_TOO_LARGE'];
  if (!(error instanceof SynodError) || !passedBarrier.includes(error.code)) throw error;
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

export function snapshotFailure(shard: GroupId, { snapshotFailure: reason }: StatusReader): SynodError {
  const isFull = /ENOSPC|EDQUOT|no space/i.test(reason);
  return new SynodError(
    isFull ? 'ERR_SYNOD_DISK_FULL' : 'ERR_SYNOD_DIRECTORY',
    `The snapshot of shard ${shard} failed (${reason}). ${isFull ? 'Free some space' : 'Check its directory'}, then try again.`,
  );
}
