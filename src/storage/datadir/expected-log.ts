/**
 * Reads what a data directory knows about its WALs (rule T18). A start, an offline backup, a forced recovery and
 * `synod log` all compare a WAL with this, so that they find the same damage.
 */
import { existsSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import type { LogIdentity } from '../wal/headers.ts';
import type { Expected } from '../wal/recovery.ts';
import { readJson } from './files.ts';
import { isStillClosed, readLogEnds } from './stamp-file.ts';
import { readCounted } from './start-count.ts';
import { readNodeFile } from './stored-formats.ts';

export interface ExpectedLog extends Expected {
  identity?: LogIdentity;
}

interface Owner {
  clusterId: number;
  nodeId: number;
  /** Unknown for a replica's folder outside its cluster's directory. */
  layout: { shards: number; logs: number } | undefined;
  /** True if a start has opened every WAL. */
  isSettled: boolean;
  /** True if the next start records a loss, whatever the WALs hold. */
  isForgotten: boolean;
}

/** Returns nothing for a WAL outside a data directory, or while a resharding is replacing it. */
export function readExpectedLog(logDirectory: string): ExpectedLog {
  const path = resolve(logDirectory);
  const digits = /^log-(\d+)$/.exec(basename(path))?.[1];
  const owner = digits === undefined ? undefined : readOwner(dirname(path));
  if (owner === undefined) return {};
  const { clusterId, nodeId, layout, isSettled, isForgotten } = owner;
  const logNumber = Number(digits);
  if (layout !== undefined && logNumber >= layout.logs) return {};
  const groups: number[] = [];
  for (let group = logNumber; layout !== undefined && group < layout.shards; group += layout.logs) groups.push(group);
  const isUsed = isSettled && !isForgotten;
  const end = isUsed ? (readLogEnds(dirname(path))[logNumber] ?? 0) : 0;
  const closedAt = end > 0 && isStillClosed(dirname(path)) ? end : 0;
  const wasOpened = isUsed && layout !== undefined;
  return { identity: { clusterId, nodeId, logNumber }, groups, end, closedAt, wasOpened };
}

/** Returns the number of WALs of a node or replica, if its directory records it. */
export function readLogCount(dataDir: string): number | undefined {
  return readOwner(resolve(dataDir))?.layout?.logs;
}

function readOwner(dataDir: string): Owner | undefined {
  const node = readNodeFile(dataDir);
  if (node !== undefined) return node.isInstalling === true ? undefined : { ...node, layout: node };
  const [path, clusterPath] = [join(dataDir, 'identity.json'), join(dirname(dataDir), 'cluster.json')];
  if (!existsSync(path)) return undefined;
  const identity = readJson<Pick<Owner, 'clusterId' | 'nodeId' | 'isForgotten'>>(path);
  if (!existsSync(clusterPath)) return { ...identity, layout: undefined, isSettled: true };
  type Cluster = { clusterId: number; settledBoots: number; shards: number; logs: number };
  const cluster = readCounted<Cluster, 'settledBoots'>(clusterPath, 'settledBoots');
  if (cluster.clusterId !== identity.clusterId) return undefined;
  return { ...identity, layout: cluster, isSettled: cluster.settledBoots > 0 };
}
