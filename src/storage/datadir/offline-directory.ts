/**
 * The directory of a node that does not run, for tools that work on it: whose it was, and nobody else in it meanwhile.
 */
import { appendFileSync, existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { directoryState } from './directory-state.ts';
import { mismatch, readJson } from './files.ts';
import { lockDirectory } from './lock.ts';
import { type NodeFile, voterIdsOf } from './node-metadata.ts';
import { checkArrived, isRestored } from './restored-directory.ts';
import { lastWritten } from './stamp-file.ts';

export interface OfflineDirectory extends Pick<NodeFile, 'clusterId' | 'nodeId' | 'memberIds' | 'shards' | 'logs'> {
  directory: string;
  routesByTag: boolean;
  /** The state machine that it ran last; undefined where an earlier version did not note it. */
  machine: string | undefined;
  /** Ids of those that vote now, as far as it knows; `memberIds` are those of the first epoch. */
  voterIds: readonly number[];
  /** Where the members listened, by id; none where an earlier version did not note it. */
  addresses: Readonly<Record<string, string>>;
  /** Wall-clock milliseconds at which it last noted that it works; 0 = not known. */
  workedMs: number;
  release(): void;
}

/** Throws ERR_SYNOD_DIRECTORY_MISMATCH where it is no node's, ERR_SYNOD_DIRECTORY_LOCKED where it runs. */
export function lockOfflineDirectory(path: string): OfflineDirectory {
  const directory = resolve(path);
  const file = join(directory, 'node.json');
  if (!existsSync(file)) {
    throw mismatch(`${directory} ${whatElse(directory)}.`);
  }
  const { release } = lockDirectory(directory);
  try {
    const stored = readJson<NodeFile>(file);
    checkArrived(directory);
    if (stored.isJoined === true && directoryState(stored) === 'waiting')
      throw mismatch(`${directory} holds no state: its node was never added. Use the directory of a member.`);
    const { routesByTag, machine, addresses = {}, members, ...node } = stored;
    return {
      ...node,
      directory,
      routesByTag: routesByTag === true,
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

function whatElse(directory: string): string {
  if (isRestored(directory)) return 'was restored or recovered, and has not started yet: start it';
  const isCluster = existsSync(join(directory, 'cluster.json'));
  return isCluster
    ? 'holds all replicas of a cluster in one process: open it with openCluster'
    : 'is no directory of a node: check the path';
}

/** A line for whoever asks later what was done to a directory by hand. */
export function appendAuditLine(directory: string, name: string, text: string): void {
  appendFileSync(join(directory, `${name}.log`), `${new Date().toISOString()} ${text}\n`);
}
