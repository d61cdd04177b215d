/**
 * The way back when a majority is lost for good: one member that is left becomes a cluster of its own, with all that it knows.
 *
 *   stopped directory ─▶ do others answer? a majority: refused ─▶ replay of each shard ─▶ reborn image ─▶ new-home in the same directory
 *
 * The old directory is kept beside, and `recovered.log` says what was done. Members that come back belong to the old cluster, and cannot vote in the new one.
 */
import { connect } from 'node:net';
import { setImmediate as turn } from 'node:timers/promises';
import { SynodError } from '../../base/errors.ts';
import type { Slot } from '../../base/types.ts';
import { loadNative } from '../../platform/addon/binding.ts';
import { mintId, mismatch } from '../../storage/datadir/files.ts';
import {
  appendAuditLine,
  lockOfflineDirectory,
  type OfflineDirectory,
} from '../../storage/datadir/offline-directory.ts';
import { restoredClusterId } from '../../storage/datadir/restored-directory.ts';
import { snapshotChecksum } from '../../storage/snapshot/format.ts';
import { NewDirectory, rebornImage, takeBackMove } from './new-directory.ts';
import { OfflineReplica, type ShardReach } from './offline-replica.ts';
import type { BackupProgress } from './take.ts';

const ANSWER_MS = 700;
const US_PER_MS = 1000;

export interface RecoverOptions {
  /** Where the other members listen, by id: instead of what the directory says. */
  addresses?: Readonly<Record<string, string>> | undefined;
  /** The state machine that it ran: instead of what the directory says. */
  machine?: string | undefined;
  /** Only looks. */
  isTrial?: boolean;
  /** The directories of other stopped survivors. Each shard is taken from the directory that knows most of it. */
  others?: readonly string[] | undefined;
  /** Revisions continue above this number. It is needed only if the clock is behind the stored revisions. */
  minRevision?: number | undefined;
  onProgress?(progress: BackupProgress): void;
}

export interface Recovery {
  directory: string;
  node: number;
  /** Of the cluster that is given up. */
  members: readonly number[];
  /** The ready-made state machine that it ran; '' for one of your own. */
  machine: string;
  /** Wall-clock milliseconds at which the node last noted that it works. */
  workedMs: number;
  /** `from` is the id of the node whose copy of the shard is used, if that is another survivor. */
  shards: (ShardReach & { from?: number })[];
  damages: readonly string[];
}

/** Rejects with ERR_SYNOD_DIRECTORY_MISMATCH, ERR_SYNOD_DIRECTORY_LOCKED, ERR_SYNOD_CONFIG or ERR_SYNOD_QUORUM; then nothing was changed. */
export async function forceNewCluster(path: string, options: RecoverOptions = {}): Promise<Recovery> {
  takeBackMove(path);
  const home = lockOfflineDirectory(path);
  const homes = [home];
  try {
    for (const other of options.others ?? []) homes.push(lockOfflineDirectory(other));
    const foreign = homes.find(({ clusterId }) => clusterId !== home.clusterId);
    if (foreign !== undefined)
      throw mismatch(`${foreign.directory} belongs to another cluster than ${home.directory}. Nothing was changed.`);
    for (const one of homes) await refuseQuorum(one, { ...one.addresses, ...options.addresses });
    const replicas = await Promise.all(homes.map((one) => OfflineReplica.open(one, options.machine)));
    const { directory, nodeId: node, voterIds: members, workedMs } = home;
    const [{ machine }] = replicas;
    const damages = replicas.flatMap((replica) => replica.damages);
    const recovery = { directory, node, members, machine, workedMs, shards: furthest(replicas), damages };
    if (recovery.shards.every(({ held }) => held === 0))
      throw mismatch(
        `${directory} holds no state, so the new cluster would be empty. Use the directory of another node.`,
      );
    if (options.isTrial !== true) await begin(replicas, recovery, options);
    return recovery;
  } finally {
    for (const one of homes) one.release();
  }
}

/** Chosen slots count before votes, because a longer run of votes may be a deposed leader's. */
function furthest([own, ...others]: readonly OfflineReplica[]): Recovery['shards'] {
  const shards: Recovery['shards'] = own.reach();
  for (const other of others) {
    for (const reach of other.reach()) {
      const { chosen, held } = shards[reach.shard];
      if ((reach.chosen - chosen || reach.held - held) > 0) shards[reach.shard] = { ...reach, from: other.home.nodeId };
    }
  }
  return shards;
}

async function begin(
  replicas: readonly OfflineReplica[],
  { directory, node, members, machine, shards }: Recovery,
  { onProgress, minRevision = 0 }: RecoverOptions,
): Promise<void> {
  const [member] = replicas;
  const clusterId = restoredClusterId(mintId());
  const home = new NewDirectory(directory, clusterId, snapshotChecksum(loadNative('auto').binding), true);
  const leastRevision = Math.max(Date.now() * US_PER_MS, minRevision);
  try {
    for (const { shard, held, from } of shards) {
      // A shard of which this member never heard may have given out revisions all the same.
      const end = Math.max(1, held) as Slot;
      const steps = (replicas.find(({ home }) => home.nodeId === from) ?? member).replay(shard, end);
      let step = steps.next();
      while (step.done !== true) {
        onProgress?.({ done: shard, shards: shards.length, bytes: home.bytes });
        await turn();
        step = steps.next();
      }
      for (const _step of home.add(shard, end, rebornImage(step.value.image(), machine, leastRevision))) {
        onProgress?.({ done: shard, shards: shards.length, bytes: home.bytes });
        await turn();
      }
    }
    const { routesByTag, clusterId: from } = member.home;
    const origin = { recovered: new Date().toISOString(), clusterId: from, node, members };
    home.finish({ clusterId, shards: shards.length, routesByTag, origin });
  } catch (error) {
    home.abandon();
    throw error;
  }
  const slots = shards.map(({ shard, chosen, held }) => `${shard}:${chosen}..${held}`).join(' ');
  const text = `a new cluster ${clusterId} from node ${node} of ${members.join(', ')} (cluster ${member.home.clusterId}); slots ${slots}`;
  appendAuditLine(directory, 'recovered', text);
}

/** A majority that lives, this node counted, loses nothing: it only has to be started. */
async function refuseQuorum(home: OfflineDirectory, addresses: Readonly<Record<string, string>>): Promise<void> {
  const { nodeId, voterIds } = home;
  const others = voterIds.filter((id) => id !== nodeId);
  const unknown = others.filter((id) => addresses[id] === undefined);
  if (unknown.length > 0) {
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      `${home.directory} does not say where nodes ${unknown.join(', ')} listen, so nobody can ask whether they live: name them with --members.`,
    );
  }
  await refuseLaterMembers(home, addresses);
  const answers = await Promise.all(others.map((id) => answersAt(addresses[id] as string)));
  const alive = others.filter((_, index) => answers[index]);
  const isVoter = others.length < voterIds.length;
  if (2 * (alive.length + (isVoter ? 1 : 0)) <= voterIds.length || others.length === 0) return;
  throw new SynodError(
    'ERR_SYNOD_QUORUM',
    `Node ${alive.join(' and node ')} still answer${alive.length === 1 ? 's' : ''}: with this one that is a majority, which has lost nothing. ` +
      'Start this node as it is; or stop those that are to be given up. Nothing was changed.',
  );
}

/** A node that the directory does not know was added by a change that it missed, and may be part of a live majority. */
async function refuseLaterMembers(home: OfflineDirectory, addresses: Readonly<Record<string, string>>): Promise<void> {
  const known = [home.nodeId, ...home.voterIds, ...Object.keys(home.addresses).map(Number)];
  for (const id of Object.keys(addresses).filter((id) => !known.includes(Number(id)))) {
    if (!(await answersAt(addresses[id]))) continue;
    throw new SynodError(
      'ERR_SYNOD_QUORUM',
      `Node ${id} answers, but ${home.directory} does not know it, so this node has missed a change of members. Start it with the current members, or stop node ${id} and recover from its directory. Nothing was changed.`,
    );
  }
}

/** True where something listens: it gets no byte. */
function answersAt(address: string): Promise<boolean> {
  const at = address.lastIndexOf(':');
  const host = address.slice(0, at).replace(/^\[(.*)\]$/, '$1');
  return new Promise((settle) => {
    const socket = connect({ host, port: Number(address.slice(at + 1)) });
    const end = (isThere: boolean): void => {
      clearTimeout(timer);
      socket.destroy();
      settle(isThere);
    };
    const timer = setTimeout(end, ANSWER_MS, false);
    socket.once('connect', () => end(true)).once('error', () => end(false));
  });
}
