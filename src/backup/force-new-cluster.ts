/**
 * Recovers from the permanent loss of a majority, by turning one surviving member into a new cluster with all of its
 * data.
 *
 *   stopped directory ─▶ reject if a majority answers ─▶ replay each shard ─▶ new snapshots ─▶ new state in the same directory
 *
 * The old data is kept in a subfolder, and `recovered.log` records the action. Members that return still belong to the
 * old cluster, and cannot vote in the new one.
 */

import { connect, isIP } from 'node:net';
import { setImmediate as turn } from 'node:timers/promises';
import { resolveName, socketLookup } from '../api/net/name-lookup.ts';
import { SynodError } from '../base/errors.ts';
import type { GroupId, Slot } from '../base/types.ts';
import { describeMessageLosses, MessageChannels, type MessageLoss } from '../capture/message-channels.ts';
import { writeSnapshotFile } from '../capture/snapshot-file.ts';
import { timeZoneOf } from '../coordinator/rollout/machine-deployment.ts';
import { loadNative } from '../platform/addon/binding.ts';
import { mintId, mismatch } from '../storage/datadir/files.ts';
import { appendAuditLine, lockOfflineDirectory, type OfflineDirectory } from '../storage/datadir/offline-directory.ts';
import { restoredClusterId } from '../storage/datadir/restored-directory.ts';
import { snapshotChecksum } from '../storage/snapshot/format.ts';
import { checkHistories, checkMembership } from './admission.ts';
import { NewDirectory, takeBackMove } from './new-directory.ts';
import { enterEnvironment, OfflineReplica, type ShardReach } from './offline-replica.ts';
import { rewriteImageForRestore } from './rewritten-image.ts';
import type { BackupProgress } from './take.ts';

const ANSWER_MS = 700;
const US_PER_MS = 1000;

export interface RecoverOptions {
  /** The other members' addresses by id. They override those stored in the directory. */
  addresses?: Readonly<Record<string, string>> | undefined;
  /** The node's state machine. It overrides the one stored in the directory. */
  machine?: string | undefined;
  /** If true, this is a dry run: the node's state is reported and nothing is changed. */
  isTrial?: boolean;
  /**
   * The data directories of other surviving nodes, which must be stopped. Each shard is taken from the directory that
   * has the most chosen slots of it, followed by the later votes of all directories. A directory that is excluded or
   * has another history is refused.
   */
  others?: readonly string[] | undefined;
  /**
   * The new cluster issues kv revisions above this number. By default, new revisions start at the current time in
   * microseconds, so this option is needed only if existing revisions already exceed that time.
   */
  minRevision?: number | undefined;
  onProgress?(progress: BackupProgress): void;
}

export interface Recovery {
  directory: string;
  node: number;
  /** The members of the old cluster. */
  members: readonly number[];
  /** The nodes whose directories were read, including `node`. */
  survivors: readonly number[];
  /** The name of the node's built-in state machine, or '' for a user machine. */
  machine: string;
  /** When the node last recorded activity, in milliseconds since 1970. */
  workedMs: number;
  /** How far each shard's log reaches. If its chosen slots come from another directory, `from` is that node's id. */
  shards: (ShardReach & { from?: number })[];
  damages: readonly string[];
  /** Present if the recovered shards disagree about messages. A dry run does not find out. */
  messageLosses?: MessageLoss[];
}

/**
 * Turns the data directory of a stopped node into that of a new cluster. If the call rejects with
 * ERR_SYNOD_DIRECTORY_MISMATCH, ERR_SYNOD_DIRECTORY_LOCKED, ERR_SYNOD_CONFIG or ERR_SYNOD_QUORUM, nothing was changed.
 */
export async function forceNewCluster(path: string, options: RecoverOptions = {}): Promise<Recovery> {
  takeBackMove(path);
  const dataDir = lockOfflineDirectory(path);
  const dataDirs = [dataDir];
  let leaveEnvironment: (() => void) | undefined;
  try {
    for (const other of options.others ?? []) dataDirs.push(lockOfflineDirectory(other));
    checkMembership(dataDirs);
    for (const one of dataDirs) await refuseQuorum(one, { ...one.addresses, ...options.addresses });
    leaveEnvironment = enterEnvironment(dataDir);
    const replicas = await Promise.all(
      dataDirs.map((one) => OfflineReplica.open(one, options.machine, dataDirs.length === 1)),
    );
    checkHistories(replicas);
    const { directory, nodeId: node, voterIds: members, workedMs } = dataDir;
    const [{ machine }] = replicas;
    const damages = replicas.flatMap((replica) => replica.damages);
    const survivors = dataDirs.map(({ nodeId }) => nodeId);
    const shards = Array.from({ length: dataDir.shards }, (_, shard) => {
      const [first, ...others] = furthestFirst(replicas, shard);
      return { ...first.reachOf(shard, others), ...(first === replicas[0] ? {} : { from: first.home.nodeId }) };
    });
    const recovery = { directory, node, members, survivors, machine, workedMs, shards, damages };
    if (recovery.shards.every(({ held }) => held === 0))
      throw mismatch(
        `${directory} holds no state, so the new cluster would be empty. Use the directory of another node.`,
      );
    const messageLosses = options.isTrial === true ? [] : await begin(replicas, recovery, options);
    return messageLosses.length > 0 ? { ...recovery, messageLosses } : recovery;
  } finally {
    leaveEnvironment?.();
    for (const one of dataDirs) one.release();
  }
}

/** Orders the replicas by their chosen slots of a shard. Among equals, the recovered node's own comes first. */
function furthestFirst(replicas: readonly OfflineReplica[], shard: GroupId): OfflineReplica[] {
  return replicas.toSorted((one, other) => other.chosenIn(shard) - one.chosenIn(shard));
}

async function begin(
  replicas: readonly OfflineReplica[],
  { directory, node, members, machine, shards }: Recovery,
  { onProgress, minRevision = 0 }: RecoverOptions,
): Promise<MessageLoss[]> {
  const [member] = replicas;
  const clusterId = restoredClusterId(mintId());
  const dataDir = new NewDirectory(directory, true);
  const crc = snapshotChecksum(loadNative('auto').binding);
  let bytes = 0;
  const onWritten = (count: number): void => {
    bytes += count;
  };
  const leastRevision = Math.max(Date.now() * US_PER_MS, minRevision);
  const channels = new MessageChannels();
  try {
    for (const { shard, held } of shards) {
      // Every shard gets a snapshot, even if this member's log of the shard is empty. The old cluster may have issued
      // revisions in that shard, and the snapshot makes new revisions start above those.
      const end = Math.max(1, held) as Slot;
      const [first, ...others] = furthestFirst(replicas, shard);
      using _replayer = first.replayer;
      const steps = first.replay(shard, end, others);
      let step = steps.next();
      while (step.done !== true) {
        onProgress?.({ done: shard, shards: shards.length, bytes });
        await turn();
        step = steps.next();
      }
      const chunks = rewriteImageForRestore(channels.read(shard, step.value.image()), machine, leastRevision);
      const name = { clusterId, group: shard, watermark: end };
      for (const _step of writeSnapshotFile(dataDir.stage, name, crc, chunks, onWritten)) {
        onProgress?.({ done: shard, shards: shards.length, bytes });
        await turn();
      }
    }
    const { routesByTag, clusterId: from, lineage: origins } = member.home;
    const origin = { recovered: new Date().toISOString(), clusterId: from, node, members };
    dataDir.finish({ clusterId, shards: shards.length, routesByTag, timeZone: timeZoneOf(directory), origin, origins });
  } catch (error) {
    dataDir.abandon();
    throw error;
  }
  const slots = shards.map(({ shard, chosen, held }) => `${shard}:${chosen}..${held}`).join(' ');
  const text = `a new cluster ${clusterId} from node ${node} of ${members.join(', ')} (cluster ${member.home.clusterId}); slots ${slots}`;
  const { losses } = channels;
  appendAuditLine(directory, 'recovered', losses.length > 0 ? `${text}. ${describeMessageLosses(losses)}` : text);
  return losses;
}

/**
 * Rejects the forced recovery if this node and the voters that still answer form a majority. The old cluster could
 * then still serve. An answer shows only that a node is running, not that its log is intact.
 */
async function refuseQuorum(dataDir: OfflineDirectory, addresses: Readonly<Record<string, string>>): Promise<void> {
  const { nodeId, voterIds } = dataDir;
  const others = voterIds.filter((id) => id !== nodeId);
  const unknown = others.filter((id) => addresses[id] === undefined);
  if (unknown.length > 0) {
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      `${dataDir.directory} has no addresses for nodes ${unknown.join(', ')}, so it cannot be checked whether ` +
        'they are still running. Pass their addresses with --members.',
    );
  }
  await refuseLaterMembers(dataDir, addresses);
  const answers = await Promise.all(others.map((id) => answersAt(addresses[id] as string)));
  const alive = others.filter((_, index) => answers[index]);
  const isVoter = others.length < voterIds.length;
  if (2 * (alive.length + (isVoter ? 1 : 0)) <= voterIds.length || others.length === 0) return;
  throw new SynodError(
    'ERR_SYNOD_QUORUM',
    `Node ${alive.join(' and node ')} still answer${alive.length === 1 ? 's' : ''}. Together with this node ` +
      'that is a majority, so the cluster may not need a recovery. If a majority has intact logs, start this node ' +
      'normally. To recover instead, first stop the other nodes. Nothing was changed.',
  );
}

/**
 * Rejects the recovery if a running node is unknown to this directory. Such a node was added by a reconfiguration that
 * this member missed, and may be part of a live majority.
 */
async function refuseLaterMembers(
  dataDir: OfflineDirectory,
  addresses: Readonly<Record<string, string>>,
): Promise<void> {
  const known = [dataDir.nodeId, ...dataDir.voterIds, ...Object.keys(dataDir.addresses).map(Number)];
  for (const id of Object.keys(addresses).filter((id) => !known.includes(Number(id)))) {
    if (!(await answersAt(addresses[id]))) continue;
    throw new SynodError(
      'ERR_SYNOD_QUORUM',
      `Node ${id} answers, but ${dataDir.directory} does not know it, so this node has missed a change of members. Start it with the current members, or stop node ${id} and recover from its directory. Nothing was changed.`,
    );
  }
}

/**
 * Returns true if the address accepts a connection. No data is sent. The time limit starts after the lookup, or a slow
 * name server would make a running majority look lost.
 */
async function answersAt(address: string): Promise<boolean> {
  const at = address.lastIndexOf(':');
  const host = address.slice(0, at).replace(/^\[(.*)\]$/, '$1');
  const found = isIP(host) === 0 ? await resolveName(host) : { addresses: [] };
  return await new Promise((settle) => {
    const socket = connect({ host, port: Number(address.slice(at + 1)), lookup: socketLookup(async () => found) });
    const end = (isThere: boolean): void => {
      clearTimeout(timer);
      socket.destroy();
      settle(isThere);
    };
    const timer = setTimeout(end, ANSWER_MS, false);
    socket.once('connect', () => end(true)).once('error', () => end(false));
  });
}
