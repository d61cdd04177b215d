/**
 * A cluster that began in one process moves to several machines: the home of each replica opens as the directory of a node.
 *
 *   data/replica-0, replica-1, replica-2  ─ each to its machine ─▶  openNode({ directory: 'replica-0', id: 1, cluster: 'moved-<cluster id>', … })
 *
 * Logs and snapshots carry the id that the cluster was given when it was made. A name of that form stands for it, at every node alike: one that
 * replaces a lost node is told it in the same way.
 */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { mismatch, readJson } from './files.ts';
import { lockDirectory } from './lock.ts';

const IDENTITY = 'identity.json';
const MOVED = /^moved-([1-9]\d{0,15})(-whole)?$/;

/** What the replicas of a cluster were made with. */
export interface ClusterShape {
  replicas: number;
  shards: number;
  routesByTag?: boolean;
}

/** What a replica's `identity.json` says of it. */
interface ReplicaIdentity {
  clusterId: number;
  nodeId: number;
  boots: number;
  isForgotten: boolean;
  /** Absent in homes that this version has not opened yet. */
  shape?: ClusterShape;
}

export interface AdoptedReplica extends ReplicaIdentity, ClusterShape {
  logs: number;
}

/** What the name of a moved cluster stands for; undefined for a name that a user chose. `-whole`: whole keys decide on their shards. */
export function movedCluster(name: string): { clusterId: number; routesByTag: boolean } | undefined {
  const [, id, whole] = MOVED.exec(name) ?? [];
  return id === undefined ? undefined : { clusterId: Number(id), routesByTag: whole === undefined };
}

function movedName({ clusterId }: ReplicaIdentity, { routesByTag }: ClusterShape): string {
  return `moved-${clusterId}${routesByTag === true ? '' : '-whole'}`;
}

/** What the replica of a cluster in `directory` was; undefined where there is none. Throws where it is not asked for as what it was. */
export function readReplica(
  directory: string,
  cluster: string,
  memberIds: readonly number[],
): AdoptedReplica | undefined {
  const path = join(directory, IDENTITY);
  if (!existsSync(path)) return undefined;
  const identity = readJson<ReplicaIdentity>(path);
  const shape = identity.shape ?? shapeBeside(directory);
  checkClosed(directory);
  const name = movedName(identity, shape);
  if (cluster !== name) {
    throw mismatch(
      `${directory} was a replica of a cluster in one process: to go on with it on several machines, open every node with cluster: '${name}'.`,
    );
  }
  const ids = Array.from({ length: shape.replicas }, (_, replica) => replica + 1);
  if (memberIds.length !== ids.length || !ids.every((id) => memberIds.includes(id))) {
    throw mismatch(
      `${directory} was one of ${shape.replicas} replicas: its nodes are ${ids.join(', ')}, and no others, not ${memberIds.join(', ')}.`,
    );
  }
  const logs = readdirSync(directory).filter((name) => /^log-\d+$/.test(name)).length;
  return { ...identity, ...shape, logs };
}

/** Throws where a replica's home became the directory of a node. */
export function checkIsReplica(home: string): void {
  if (!existsSync(join(home, 'node.json'))) return;
  throw mismatch(
    `${home} is the directory of a node now: open it with openNode, or put all replicas back as they were.`,
  );
}

/** The home belongs to a node now: no cluster in one process takes it for a replica any more. */
export function forgetReplica(directory: string): void {
  rmSync(join(directory, IDENTITY), { force: true });
}

/** A home that is still where it was may be in use there. */
function checkClosed(directory: string): void {
  const parent = dirname(directory);
  if (existsSync(join(parent, 'cluster.json'))) lockDirectory(parent).release();
}

/** Homes of earlier versions do not say what they are part of. Where they are still beside `cluster.json`, that does. */
function shapeBeside(directory: string): ClusterShape {
  const path = join(dirname(directory), 'cluster.json');
  if (existsSync(path)) return readJson<ClusterShape>(path);
  throw mismatch(
    `${directory} does not say how many shards its cluster has: open the cluster once in one process with this version, close it, then move it.`,
  );
}
