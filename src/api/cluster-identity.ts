/** How a node tells a remote client which cluster it belongs to. */
import { unescape as decodeLeniently } from 'node:querystring';

export interface ClusterIdentity {
  /** The `cluster` setting. */
  name: string;
  /** Resharding keeps this id. A restore or a recovery changes it. */
  id: number;
  /** The ids of the clusters from which this one was restored or recovered, oldest first. */
  origins: readonly number[];
}

/**
 * In a request, this header names the cluster that the client expects, or is `ANY_CLUSTER`. The response then names the
 * node's cluster. If the two differ, the node executes nothing and answers with `MISDIRECTED`.
 */
export const CLUSTER_HEADER = 'synod-cluster';
export const ANY_CLUSTER = '*';
export const MISDIRECTED = 421;

export function formatIdentity({ name, id, origins }: ClusterIdentity): string {
  return [encodeURIComponent(name), id, ...origins].join('/');
}

/** Returns undefined if the header is absent or names no cluster. */
export function parseIdentity(header: unknown): ClusterIdentity | undefined {
  if (typeof header !== 'string' || !/^[^/]*(\/\d+)+$/.test(header)) return undefined;
  const [name, id, ...origins] = header.split('/');
  return { name: decodeLeniently(name), id: Number(id), origins: origins.map(Number) };
}

export function isSameCluster(a: ClusterIdentity, b: ClusterIdentity): boolean {
  return a.id === b.id && a.name === b.name;
}

export function describeCluster({ name, id }: ClusterIdentity): string {
  return `'${name}' (id ${id})`;
}
