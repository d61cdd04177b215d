/**
 * Handles a data directory that a restore or a forced recovery has created and that has not been started yet. Such a
 * directory has one snapshot per shard and no WAL. It can start as any node with any list of members, or as an
 * in-process cluster.
 *
 *   restored.json │ snapshots/ ─┬─ openNode ─▶ node.json: the member with the lowest id sends the state to the others
 *                               └─ openCluster ─▶ cluster.json, replica-<i>/snapshots: every replica gets the state
 *
 * The first start renames `restored.json` to `origin.json`, which records where the state came from.
 */

import { createHash } from 'node:crypto';
import { copyFileSync, existsSync, linkSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { plural } from '../../base/plural.ts';
import { syncDirectory, syncFile } from '../../platform/sync-path.ts';
import { COPY_AGAIN } from '../wal/recovery.ts';
import { makeDirectory, mismatch, readJson, writeDurably } from './files.ts';
import type { NodeIdentity } from './node-metadata.ts';
import { hasEverySnapshot, hasSpareState, putStateBack } from './spare-state.ts';
import type { NodeFile } from './stored-formats.ts';
import { readNodeJson } from './stored-formats.ts';

const FILE = 'restored.json';
const ORIGIN = 'origin.json';
const SNAPSHOTS = 'snapshots';
const FORMAT = 1;

export interface RestoredDirectory {
  clusterId: number;
  shards: number;
  routesByTag: boolean;
  /** The time zone of the user's machine, if the source recorded one. */
  timeZone?: string | undefined;
  /** Where the state came from. It is informational only. */
  origin: object;
  /** The lineage of the source (lineage.ts). A stored file may lack it. */
  origins?: readonly number[];
}

/**
 * Derives the id of a restored cluster from the backup's id, so that all members that restore the same backup get the
 * same cluster id. Pass `shards` if the restore changes the shard count, so that nodes with different shard counts get
 * different ids and never form a cluster.
 */
export function restoredClusterId(backup: number, shards?: number): number {
  // Every release must hash the same text, even for a count of one.
  const text = `synod backup ${backup}${shards === undefined ? '' : ` in ${shards} shards`}`;
  const digest = createHash('sha256').update(text).digest();
  return Number(digest.readBigUInt64LE() >> 11n) || 1;
}

export function writeRestored(directory: string, dataDir: RestoredDirectory): void {
  writeDurably(directory, join(directory, FILE), { format: FORMAT, ...dataDir });
}

export function isRestored(directory: string): boolean {
  return existsSync(join(directory, FILE));
}

/** True if a restore or a recovery made the directory, also after its first start. */
export function wasRestored(directory: string): boolean {
  return isRestored(directory) || existsSync(join(directory, ORIGIN));
}

/** Returns the time zone that a restore brought along, also after the first start has begun. */
export function restoredTimeZone(directory: string): string | undefined {
  const path = [FILE, ORIGIN].map((name) => join(directory, name)).find((one) => existsSync(one));
  return path === undefined ? undefined : readJson<RestoredDirectory>(path).timeZone;
}

/**
 * Reads `restored.json`, which exists only between a restore and the first start; returns undefined if it is missing.
 * Throws ERR_SYNOD_DIRECTORY_MISMATCH if the directory was restored with a shard count other than `shards`.
 */
export function readRestored(directory: string, shards: number): RestoredDirectory | undefined {
  if (!isRestored(directory)) return undefined;
  const path = join(directory, FILE);
  const dataDir = readJson<RestoredDirectory & { format: number }>(path);
  if (dataDir.format !== FORMAT)
    throw mismatch(`${path} has format ${dataDir.format}, this version reads ${FORMAT}: use the version that made it.`);
  if (dataDir.shards === shards) return dataDir;
  throw mismatch(
    `${directory} was restored with ${plural(dataDir.shards, 'shard')}, not ${shards}: open it with shards ${dataDir.shards}, or restore the backup again with --shards ${shards}.`,
  );
}

/**
 * Checks a directory that has been started as cluster `clusterId` for a `restored.json` that a copy has added. The file
 * of an earlier copy is deleted, or a node would set its snapshots aside. The file of a later restore or recovery makes
 * this throw ERR_SYNOD_DIRECTORY_MISMATCH, or the start would serve the earlier cluster's data.
 */
export function checkRestoredFile(directory: string, clusterId: number): void {
  if (!isRestored(directory)) return;
  const idIn = (name: string): number => readJson<RestoredDirectory>(join(directory, name)).clusterId;
  if (existsSync(join(directory, ORIGIN)) && idIn(ORIGIN) === idIn(FILE)) rmSync(join(directory, FILE));
  else if (idIn(FILE) !== clusterId)
    throw mismatch(
      `${directory} holds both a restored or recovered state and the files of another cluster. ${COPY_AGAIN}`,
    );
}

/** Returns the node identity that a restored directory gets at its first start. */
export function restoredNode(identity: NodeIdentity): Omit<NodeFile, 'format' | 'incarnation'> | undefined {
  const { directory, cluster, id, memberIds, shards, workers } = identity;
  const dataDir = readRestored(directory, shards);
  if (dataDir === undefined) return undefined;
  const { clusterId, routesByTag, origins } = dataDir;
  return {
    ...{ clusterId, cluster, nodeId: id, memberIds: [...memberIds], shards, logs: workers, routesByTag, origins },
    ...{ boots: 0, isSettled: false, isReplacement: false, isForgotten: false, peers: {} },
    // Clients follow the newest restore. Directories may be restored in one order and tried in another.
    restoredAt: Date.now(),
  };
}

/**
 * Returns true if the requested cluster name and member ids match those stored for a restored cluster. They are
 * compared directly, because a restored cluster's id is not derived from them.
 */
export function matchesRestoredCluster(file: Pick<NodeFile, 'cluster' | 'memberIds'>, asked: NodeIdentity): boolean {
  const isSame =
    asked.memberIds.length === file.memberIds.length && file.memberIds.every((id) => asked.memberIds.includes(id));
  return isSame && file.cluster === asked.cluster;
}

/**
 * Links or copies the restored snapshots from `directory` into the replica directory `dataDir`. Snapshots are
 * immutable, so replicas can share the files.
 */
export function shareState(directory: string, dataDir: string): void {
  const from = join(directory, SNAPSHOTS);
  for (const group of existsSync(from) ? readdirSync(from) : []) {
    const target = join(dataDir, SNAPSHOTS, group);
    makeDirectory(target);
    for (const name of readdirSync(join(from, group))) linkOrCopy(join(from, group, name), join(target, name));
    syncDirectory(target);
  }
}

/**
 * Hard-links a file, or copies it if linking fails. Any partial file that an earlier attempt left at `to` is replaced.
 */
export function linkOrCopy(from: string, to: string): void {
  rmSync(to, { force: true });
  try {
    linkSync(from, to);
  } catch {
    // The file system has no hard links.
    copyFileSync(from, to);
    syncFile(to);
  }
}

/**
 * Turns a freshly restored directory into an ordinary one. Call it once `node.json` or `cluster.json` has been written.
 *
 * Two restores of the same backup differ in their revision numbers, so only one member of a cluster may keep its
 * restored snapshots (`keepsState`). For all others, `discard` is called. By default it deletes the snapshots, which
 * suits an in-process cluster, whose replicas each have a durable copy by then. A node passes a function that moves the
 * snapshots aside instead.
 */
export function forgetRestored(directory: string, keepsState: boolean, discard = deleteState): void {
  if (!isRestored(directory)) return;
  if (!keepsState) discard(directory);
  renameSync(join(directory, FILE), join(directory, ORIGIN));
  syncDirectory(directory);
}

function deleteState(directory: string): void {
  rmSync(join(directory, SNAPSHOTS), { recursive: true, force: true });
}

/**
 * Resets a restored directory to its state before the first start, if it was first started with other members, never
 * took part in a quorum, and is now started alone. Its WALs then hold nothing. `node.json` is deleted last,
 * so the next start repeats an interrupted reset.
 */
export function undoMistakenStart(identity: NodeIdentity): void {
  const { directory } = identity;
  const path = join(directory, 'node.json');
  const origin = join(directory, ORIGIN);
  if (!existsSync(path) || !(existsSync(origin) || isRestored(directory))) return;
  const file = readNodeJson(path);
  const hasState = hasSpareState(directory) || hasEverySnapshot(directory, file.shards);
  const isSameNode = file.nodeId === identity.id && file.shards === identity.shards;
  // Reset only if the node is now started as the sole member. That is the only safe case, because the node then needs
  // nothing but the state in its own directory.
  if (!isUnused(directory, file) || !hasState || !isSameNode || identity.memberIds.length > 1) return;
  putStateBack(directory);
  for (const name of readdirSync(directory))
    if (/^(log-\d+|stamp\.json|absent\.json)$/.test(name)) rmSync(join(directory, name), { recursive: true });
  if (existsSync(origin)) renameSync(origin, join(directory, FILE));
  syncDirectory(directory);
  rmSync(path);
  syncDirectory(directory);
}

/**
 * True if the node of a restored cluster cannot have voted. Its first vote needs an answer from every member, or else
 * `synod accept`, which needs the restored state of every shard.
 */
function isUnused(directory: string, { memberIds, members, peers, nodeId, shards }: NodeFile): boolean {
  if (memberIds.length === 1 || members !== undefined) return false;
  const missesMember = memberIds.some((id) => id !== nodeId && peers[id] === undefined);
  return Object.keys(peers).length === 0 || (missesMember && !hasEverySnapshot(directory, shards));
}

/**
 * Throws ERR_SYNOD_DIRECTORY_MISMATCH if this node of a restored cluster has not yet received the restored state from
 * its peer. An offline tool that used such a directory would produce an empty cluster.
 */
export function checkArrived(directory: string): void {
  const path = join(directory, 'node.json');
  if (!existsSync(join(directory, ORIGIN)) || !existsSync(path)) return;
  const file = readNodeJson(path);
  const { shards, memberIds } = file;
  if (hasEverySnapshot(directory, shards)) return;
  // A recovered directory has no backup, but keeps the data that it was made from.
  const replaced = readdirSync(directory)
    .sort()
    .findLast((name) => name.startsWith('replaced-'));
  const remedy =
    hasSpareState(directory) && isUnused(directory, file)
      ? 'start this node with only itself in --members, and it uses its own restored state'
      : replaced !== undefined
        ? `move ${join(directory, replaced)} to a new directory, and run synod recover on that`
        : 'restore the backup into new directories, and start them without it in --members';
  throw mismatch(
    `${directory} has not received the restored state from node ${Math.min(...memberIds)} yet: run both nodes ` +
      `together first. If that node is gone, ${remedy}. Nothing was changed.`,
  );
}
