/**
 * Supplies the snapshots for a backup of a running cluster or node. For each shard it waits until a local replica has
 * applied every command acknowledged so far, and then requests a snapshot.
 */

import type { ProposeOptions } from '../../api/options.ts';
import { keysOfShards } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import type { GroupId, Slot } from '../../base/types.ts';
import type { Coordinator } from '../../coordinator/coordinator.ts';
import { DONE, encodeSummary, readOutcome, readSummary } from '../../machine/kv/protocol/message-commands.ts';
import { SNAPSHOT_FAILURES } from '../../rings/layout.ts';
import type { OpenImage } from '../../storage/snapshot/reader.ts';
import { awaitApplied, type BarrierPort, barrierOf, snapshotFailure } from '../capture/barrier.ts';
import { machineInHead } from './format.ts';
import type { MessagesPort } from './message-hold.ts';
import type { BackupSource } from './take.ts';

export function liveBackupSource(coordinator: Coordinator): BackupSource {
  const { config, routing, clusterId, machine } = coordinator.parts;
  const port = barrierOf(coordinator);
  // The routing at startup may be provisional, but these keys have no hash tags, so their shards are final.
  const keys = keysOfShards(routing);
  const failuresBefore = new Map<GroupId, number[]>();
  return {
    clusterId,
    lineage: coordinator.peers?.members.lineage,
    shards: keys.length,
    routesByTag: Promise.resolve(coordinator.routing()).then(({ byTag }) => byTag),
    machine: machineInHead(machine?.announced.isInstalled === false ? 'kv' : config.machine),
    timeZone: machine?.announced.timeZone,
    async settle(shard, timeout) {
      const slot = await awaitApplied(port, shard, keys[shard] as string, timeout);
      if (await coordinator.compareState(shard, slot, (timeout ?? config.timeoutMs) || Number.POSITIVE_INFINITY))
        return slot;
      throw port.failureOf(shard) ?? notCompared(shard);
    },
    requestSnapshot: (shard) => {
      if (!failuresBefore.has(shard)) failuresBefore.set(shard, snapshotFailures(port, shard));
      coordinator.snapshot(shard);
    },
    image: (shard, from) => openImage(coordinator, shard, from),
    failure: (shard) => port.failureOf(shard) ?? snapshotError(port, shard, failuresBefore.get(shard) ?? []),
    messages: machine?.announced.kind === 'store' && keys.length > 1 ? messagesOf(coordinator, keys) : undefined,
  };
}

function messagesOf(coordinator: Coordinator, keys: readonly string[]): MessagesPort {
  const { read } = barrierOf(coordinator);
  const within = (timeout: number | undefined): ProposeOptions => (timeout === undefined ? {} : { timeout });
  return {
    async hasSent(shard, timeout) {
      try {
        const reply = (await read(keys[shard], encodeSummary(), within(timeout))) as Uint8Array;
        return readOutcome(reply).status === DONE && readSummary(reply).sent > 0;
      } catch (error) {
        // A shard that has not switched to the machine yet refuses the query, and cannot have sent anything.
        const isRefused = (error as SynodError).code === 'ERR_SYNOD_MACHINE_FAILED';
        if (isRefused && coordinator.calls.failureOf(shard) === undefined) return false;
        throw error;
      }
    },
    send: (shard, command, timeout) => coordinator.calls.sendInternal(shard, command, within(timeout)),
  };
}

function notCompared(shard: GroupId): SynodError {
  return new SynodError(
    'ERR_SYNOD_TIMEOUT',
    `No majority has confirmed this node's state of shard ${shard}. Start any member that is down, and try again.`,
  );
}

async function openImage({ parts }: Coordinator, shard: GroupId, from: Slot): Promise<OpenImage | undefined> {
  for (const replica of parts.topology.hosted.keys()) {
    const image = await parts.images(replica, shard).open(from);
    if (image !== undefined) return image;
  }
  return undefined;
}

/** Returns how many snapshots of the shard have failed so far, for each replica in this process. */
function snapshotFailures(port: BarrierPort, shard: GroupId): number[] {
  return port.statusesOf(shard).map((status) => status.snapshot(SNAPSHOT_FAILURES));
}

/** Returns the error to report once every replica in this process has failed to take a snapshot. */
function snapshotError(port: BarrierPort, shard: GroupId, before: readonly number[]): SynodError | undefined {
  if (!snapshotFailures(port, shard).every((count, replica) => count > (before[replica] ?? 0))) return undefined;
  return snapshotFailure(shard, port.statusesOf(shard)[0]);
}
