/**
 * `synod accept` lets a member with a possibly stale directory vote without the members that are gone (rule T16). A
 * voter's directory stays unverified: the node still catches up from every member that is not excluded.
 */

import { existsSync, readdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { SynodError } from '../../base/errors.ts';
import { ExcludedMembers } from './excluded-members.ts';
import { mismatch } from './files.ts';
import { lockDirectory } from './lock.ts';
import { voterIdsOf } from './node-metadata.ts';
import { appendAuditLine } from './offline-directory.ts';
import { checkArrived } from './restored-directory.ts';
import { acceptStamp, hasStamp, readDoubt } from './stamp-file.ts';
import { type NodeFile, readNodeFile } from './stored-formats.ts';

export interface AcceptOptions {
  /**
   * The ids of the members to exclude, which may be none. Without a list, the node excludes the members that stay
   * unreachable. The command always gives one, but a stored directory may have been accepted without.
   */
  without?: readonly number[] | undefined;
}

export interface Accepted {
  home: string;
  /** False if nothing was changed, because the directory is verified or was just accepted in the same way. */
  wasInDoubt: boolean;
  /**
   * True if no member was named although a peer has seen a later state of this directory. No member is then excluded.
   */
  needsAll: boolean;
  /** The wall-clock time in milliseconds at which the member last wrote `stamp.json`, or 0 if unknown. */
  madeMs: number;
}

/**
 * Accepts a node's directory, or every replica directory of an in-process cluster. Throws ERR_SYNOD_DIRECTORY_MISMATCH,
 * ERR_SYNOD_DIRECTORY_LOCKED, or ERR_SYNOD_CONFIG if the named members cannot be excluded.
 */
export function acceptDirectory(path: string, { without }: AcceptOptions = {}): Accepted[] {
  const directory = resolve(path);
  const dataDirs = findDataDirectories(directory);
  if (dataDirs.length === 0)
    throw mismatch(
      `${directory} is not the directory of a node or cluster that this version has started. Check the path.`,
    );
  const { release } = lockDirectory(directory);
  try {
    checkArrived(directory);
    return dataDirs.map((dataDir) => accept(dataDir, without && [...new Set(without)].sort((a, b) => a - b)));
  } finally {
    release();
  }
}

function accept(home: string, without: readonly number[] | undefined): Accepted {
  const node = readNodeFile(home);
  // A standby excludes no member, and the replicas of an in-process cluster are never absent.
  const voter = node !== undefined && voterIdsOf(node).includes(node.nodeId) ? node : undefined;
  const isNamed = without !== undefined && without.length > 0;
  if (isNamed) checkNames(home, voter, without);
  const { isUnverified, isRolledBack, isAccepted, madeMs } = readDoubt(home);
  const excluded = voter && new ExcludedMembers(home, voter.incarnation);
  const isRepeated = isAccepted && voter !== undefined && excluded?.wasAskedFor(voter, without) === true;
  if (!isUnverified || isRepeated) return { home, wasInDoubt: false, needsAll: false, madeMs };
  const needsAll = isRolledBack && !isNamed;
  if (voter !== undefined) excluded?.awaitPeers(voter, needsAll ? [] : without);
  acceptStamp(home, voter !== undefined || needsAll);
  appendAuditLine(home, 'accepted', isNamed ? `accepted without ${without.join(', ')}` : 'accepted');
  return { home, wasInDoubt: true, needsAll, madeMs };
}

function checkNames(home: string, voter: NodeFile | undefined, without: readonly number[]): void {
  const invalid = (text: string): SynodError =>
    new SynodError('ERR_SYNOD_CONFIG', `Cannot accept without ${without.join(', ')}: ${text} Nothing was changed.`);
  if (voter === undefined)
    throw invalid(`${home} does not belong to a voting node. Pass --without none, or name the directory of a voter.`);
  const others = (voter.members?.members.map(({ id }) => id) ?? voter.memberIds).filter((id) => id !== voter.nodeId);
  const unknown = without.find((id) => !others.includes(id));
  const outdated = 'If the members have changed, start this node once beside another member, and try again.';
  if (unknown !== undefined)
    throw invalid(`node ${unknown} is not among the other members (${others.join(', ') || 'none'}). ${outdated}`);
  const voters = voterIdsOf(voter);
  if (2 * voters.filter((id) => !without.includes(id)).length <= voters.length)
    throw invalid(`the rest of the voters ${voters.join(', ')} are no majority. Use synod recover. ${outdated}`);
}

function findDataDirectories(directory: string): string[] {
  if (!existsSync(directory)) return [];
  if (hasStamp(directory)) return [directory];
  const replicas = readdirSync(directory).filter((name) => name.startsWith('replica-'));
  return replicas.map((name) => join(directory, name)).filter(hasStamp);
}
