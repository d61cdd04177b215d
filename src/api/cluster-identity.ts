/** How a node tells a remote client which cluster it belongs to. */
import { unescape as decodeLeniently } from 'node:querystring';

export interface ClusterIdentity {
  /** The `cluster` setting. */
  name: string;
  /** Resharding keeps this id. A restore or a recovery changes it. */
  id: number;
  /** The ids of the clusters from which this one was restored or recovered, oldest first. */
  origins: readonly number[];
  /**
   * When the node first started after the restore or recovery, in milliseconds since 1970. It differs a little between
   * the members. It is absent if the cluster was never restored, or its `node.json` lacks that time.
   */
  restoredAt?: number | undefined;
}

/**
 * In a request, this header names the cluster that the client expects, or is `ANY_CLUSTER`. The response then names the
 * node's cluster. If the two differ, the node executes nothing and answers with `MISDIRECTED`.
 */
export const CLUSTER_HEADER = 'synod-cluster';
export const ANY_CLUSTER = '*';
export const MISDIRECTED = 421;

/** It precedes the time in the header. No cluster has this id. */
const TIME_MARK = 0;

export function formatIdentity({ name, id, origins, restoredAt }: ClusterIdentity): string {
  const time = restoredAt === undefined ? [] : [TIME_MARK, restoredAt];
  return [encodeURIComponent(name), id, ...origins, ...time].join('/');
}

/** Returns undefined if the header is absent or names no cluster. */
export function parseIdentity(header: unknown): ClusterIdentity | undefined {
  if (typeof header !== 'string' || !/^[^/]*(\/\d+)+$/.test(header)) return undefined;
  const [name, id, ...rest] = header.split('/');
  const origins = rest.map(Number);
  const time = origins.at(-2) === TIME_MARK ? { restoredAt: origins.splice(-2)[1] } : {};
  return { name: decodeLeniently(name), id: Number(id), origins, ...time };
}

export function isSameCluster(a: ClusterIdentity, b: ClusterIdentity): boolean {
  return a.id === b.id && a.name === b.name;
}

export function describeCluster({ name, id }: ClusterIdentity): string {
  return `'${name}' (id ${id})`;
}
