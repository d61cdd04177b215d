/**
 * The result of `synod accept` for one data directory. The command declares a possibly stale directory to be valid, so
 * its member votes again without first catching up from its peers (rule T16).
 */
import { existsSync, readdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { ExcludedMembers } from './excluded-members.ts';
import { mismatch, readJson } from './files.ts';
import { lockDirectory } from './lock.ts';
import type { NodeFile } from './node-metadata.ts';
import { appendAuditLine } from './offline-directory.ts';
import { checkArrived } from './restored-directory.ts';
import { acceptStamp, hasStamp } from './stamp-file.ts';

export interface Accepted {
  home: string;
  wasInDoubt: boolean;
  /**
   * True if a peer has seen a later state of this member than the directory holds. The member then still cannot vote,
   * except in an election in which all members respond.
   */
  needsAll: boolean;
  /** The wall-clock time in milliseconds at which the member last wrote `stamp.json`, or 0 if unknown. */
  madeMs: number;
}

/**
 * Implements `synod accept`: marks a node's directory, or every replica directory of an in-process cluster, as
 * verified. Throws ERR_SYNOD_DIRECTORY_MISMATCH or ERR_SYNOD_DIRECTORY_LOCKED.
 */
export function acceptDirectory(path: string): Accepted[] {
  const directory = resolve(path);
  const dataDirs = findDataDirectories(directory);
  if (dataDirs.length === 0)
    throw mismatch(
      `${directory} is not the directory of a node or cluster that this version has started. Check the path.`,
    );
  const { release } = lockDirectory(directory);
  try {
    checkArrived(directory);
    return dataDirs.map((dataDir) => {
      const accepted = { home: dataDir, ...acceptStamp(dataDir, (hasLostState) => awaitPeers(dataDir, hasLostState)) };
      if (accepted.wasInDoubt) appendAuditLine(dataDir, 'accepted', 'accepted');
      return accepted;
    });
  } finally {
    release();
  }
}

/**
 * Records that the accepted node must wait for its peers, and exclude those that stay absent. It does nothing for a
 * replica of an in-process cluster, which has no `node.json` and whose peers are never absent.
 */
function awaitPeers(dataDir: string, hasLostState: boolean): void {
  const path = join(dataDir, 'node.json');
  if (!existsSync(path)) return;
  const node = readJson<NodeFile>(path);
  new ExcludedMembers(dataDir, node.incarnation).awaitPeers(node, hasLostState);
}

function findDataDirectories(directory: string): string[] {
  if (!existsSync(directory)) return [];
  if (hasStamp(directory)) return [directory];
  const replicas = readdirSync(directory).filter((name) => name.startsWith('replica-'));
  return replicas.map((name) => join(directory, name)).filter(hasStamp);
}
