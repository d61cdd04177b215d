/**
 * Converts an in-process cluster into separate nodes, by opening each replica's folder as a node's data directory.
 *
 *   data/replica-0, -1, -2 ─ move each ─▶ openNode({ directory: 'replica-0', id: 1, cluster: 'moved-<cluster id>', … })
 *
 * WALs and snapshots contain the cluster's original id, so the nodes must keep that id. It is encoded in the cluster
 * name, `moved-<cluster id>`, so that even a node that later starts with an empty directory learns the id from its
 * settings.
 */

import { existsSync, readdirSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { mismatch, readJson } from './files.ts';
import { lockDirectory } from './lock.ts';
import { readCounted } from './start-count.ts';
import { completeShape } from './stored-formats.ts';

const IDENTITY = 'identity.json';
const MOVED = /^moved-([1-9]\d{0,15})(-whole)?$/;

/** The settings with which the in-process cluster was created. */
export interface ClusterShape {
  replicas: number;
  shards: number;
  routesByTag: boolean;
  payloadBytesMax?: number;
}

/** The contents of a replica's `identity.json`. */
interface ReplicaIdentity {
  clusterId: number;
  nodeId: number;
  boots: number;
  isForgotten: boolean;
  /** The cluster's settings. A stored folder may lack them. */
  shape?: ClusterShape;
}

export interface AdoptedReplica extends ReplicaIdentity, ClusterShape {
  logs: number;
}

/**
 * Parses a cluster name of the form `moved-<cluster id>`, which an in-process cluster gets when it is converted into
 * separate nodes. Returns undefined for any other name. The suffix `-whole` means that keys are routed by the whole
 * key, not by hash tag.
 */
export function movedCluster(name: string): { clusterId: number; routesByTag: boolean } | undefined {
  const [, id, whole] = MOVED.exec(name) ?? [];
  return id === undefined ? undefined : { clusterId: Number(id), routesByTag: whole === undefined };
}

function movedName({ clusterId }: ReplicaIdentity, { routesByTag }: ClusterShape): string {
  return `moved-${clusterId}${routesByTag ? '' : '-whole'}`;
}

/**
 * Returns the identity of the replica stored in `directory`, or undefined if there is none. Throws if the cluster name
 * or the members do not match it.
 */
export function readReplica(
  directory: string,
  cluster: string,
  memberIds: readonly number[],
): AdoptedReplica | undefined {
  const path = join(directory, IDENTITY);
  if (!existsSync(path)) return undefined;
  const identity = readCounted<ReplicaIdentity, 'boots'>(path, 'boots');
  const shape = completeShape(identity.shape ?? readParentShape(directory));
  checkClosed(directory);
  const name = movedName(identity, shape);
  if (cluster !== name) {
    throw mismatch(
      `${directory} was a replica of an in-process cluster. To run it on several machines, open every node ` +
        `with cluster: '${name}'.`,
    );
  }
  const ids = Array.from({ length: shape.replicas }, (_, replica) => replica + 1);
  if (memberIds.length !== ids.length || !ids.every((id) => memberIds.includes(id))) {
    throw mismatch(
      `${directory} was one of ${shape.replicas} replicas, so the members must be ${ids.join(', ')}, not ` +
        `${memberIds.join(', ')}.`,
    );
  }
  const logs = readdirSync(directory).filter((name) => /^log-\d+$/.test(name)).length;
  return { ...identity, ...shape, logs };
}

/** Throws if a replica's folder has been converted into a node's directory. */
export function checkIsReplica(dataDir: string): void {
  if (!existsSync(join(dataDir, 'node.json'))) return;
  throw mismatch(
    `${dataDir} is now the directory of a node. Open it with openNode, or restore all replicas to their original ` +
      'state.',
  );
}

/** Removes the replica's identity, so that an in-process cluster can no longer open the folder. */
export function forgetReplica(directory: string): void {
  rmSync(join(directory, IDENTITY), { force: true });
}

/** Throws if the folder is still inside the directory of a running cluster. */
function checkClosed(directory: string): void {
  const parent = dirname(directory);
  if (existsSync(join(parent, 'cluster.json'))) lockDirectory(parent).release();
}

/**
 * Reads the cluster's settings from `cluster.json` in the parent directory. This is needed for replica folders that
 * have no copy of the settings.
 */
function readParentShape(directory: string): ClusterShape {
  const path = join(dirname(directory), 'cluster.json');
  if (existsSync(path)) return readJson<ClusterShape>(path);
  throw mismatch(
    `${directory} does not record its cluster's shard count. Open the cluster once with openCluster and this ` +
      'version, close it, and then move the folder.',
  );
}
