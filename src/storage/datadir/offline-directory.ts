/** Locks and describes the directory of a stopped node, for offline tools. */

import { appendFileSync, existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { dataFileMode } from '../../platform/private-files.ts';
import { directoryState } from './directory-state.ts';
import { mismatch } from './files.ts';
import { lineageOf } from './lineage.ts';
import { lockDirectory } from './lock.ts';
import { finishGeneration } from './node-generation.ts';
import { voterIdsOf } from './node-metadata.ts';
import { checkArrived, isRestored } from './restored-directory.ts';
import { lastWritten } from './stamp-file.ts';
import type { NodeFile } from './stored-formats.ts';
import { readNodeJson } from './stored-formats.ts';

export interface OfflineDirectory extends Pick<NodeFile, 'clusterId' | 'nodeId' | 'memberIds' | 'shards' | 'logs'> {
  directory: string;
  lineage: readonly number[];
  routesByTag: boolean;
  /**
   * The name of the state machine that the node last ran; undefined if `node.json` lacks it.
   */
  machine: string | undefined;
  /**
   * The ids of the current voters, as far as the directory knows. In contrast, `memberIds` lists the cluster's initial
   * members.
   */
  voterIds: readonly number[];
  /** The members' addresses by id; empty if an earlier version did not record them. */
  addresses: Readonly<Record<string, string>>;
  /** The wall-clock time in milliseconds at which the node last wrote `stamp.json`, or 0 if unknown. */
  workedMs: number;
  release(): void;
}

/**
 * Locks a stopped node's directory and reads its metadata. Throws ERR_SYNOD_DIRECTORY_MISMATCH if the path is not a
 * node's directory or the node has not yet received its state from a peer, and ERR_SYNOD_DIRECTORY_LOCKED if the node
 * is running.
 */
export function lockOfflineDirectory(path: string): OfflineDirectory {
  const directory = resolve(path);
  const file = join(directory, 'node.json');
  if (!existsSync(file)) {
    throw mismatch(`${directory} ${describeNonNodeDirectory(directory)}.`);
  }
  const { release } = lockDirectory(directory);
  try {
    finishGeneration(directory);
    const stored = readNodeJson(file);
    checkArrived(directory);
    if (stored.isJoined === true && directoryState(stored) === 'waiting')
      throw mismatch(`${directory} holds no state: its node was never added. Use the directory of a member.`);
    const { routesByTag, machine, addresses = {}, members, ...node } = stored;
    return {
      ...node,
      directory,
      lineage: lineageOf(stored),
      routesByTag,
      machine,
      voterIds: voterIdsOf(stored),
      addresses:
        members === undefined
          ? addresses
          : Object.fromEntries(members.members.map(({ id, host, port }) => [id, `${host}:${port}`])),
      workedMs: lastWritten(directory),
      release,
    };
  } catch (error) {
    release();
    throw error;
  }
}

function describeNonNodeDirectory(directory: string): string {
  if (isRestored(directory)) return 'was restored or recovered, and has not started yet: start it';
  if (existsSync(join(directory, 'cluster.json')))
    return 'holds all replicas of an in-process cluster: open it with openCluster';
  if (existsSync(join(directory, 'identity.json')))
    return 'is one replica of an in-process cluster: open the directory above it with openCluster';
  return 'is not the directory of a node: check the path';
}

/** Appends a line to the audit log of manual operations on the directory. */
export function appendAuditLine(directory: string, name: string, text: string): void {
  const path = join(directory, `${name}.log`);
  appendFileSync(path, `${new Date().toISOString()} ${text}\n`, { mode: dataFileMode(path) });
}
