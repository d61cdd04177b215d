/** Accepts a directory as it is: its member votes again without first learning what it may lack (T16). */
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
  /** True if another member knows more, so that the next election needs all members. */
  needsAll: boolean;
  /** When the member last wrote its stamp, or 0 if unknown. */
  madeMs: number;
}

/**
 * Accepts a node's directory, or every replica of an in-process cluster. Throws ERR_SYNOD_DIRECTORY_MISMATCH or
 * ERR_SYNOD_DIRECTORY_LOCKED.
 */
export function acceptDirectory(path: string): Accepted[] {
  const directory = resolve(path);
  const homes = homesIn(directory);
  if (homes.length === 0)
    throw mismatch(
      `${directory} is not the directory of a node or cluster that this version has started. Check the path.`,
    );
  const { release } = lockDirectory(directory);
  try {
    checkArrived(directory);
    return homes.map((home) => {
      const accepted = { home, ...acceptStamp(home, (hasForgotten) => awaitPeers(home, hasForgotten)) };
      if (accepted.wasInDoubt) appendAuditLine(home, 'accepted', 'accepted');
      return accepted;
    });
  } finally {
    release();
  }
}

/** The replicas of an in-process cluster have no `node.json`, and none of them is ever absent. */
function awaitPeers(home: string, hasForgotten: boolean): void {
  const path = join(home, 'node.json');
  if (!existsSync(path)) return;
  const node = readJson<NodeFile>(path);
  new ExcludedMembers(home, node.incarnation).awaitPeers(node, hasForgotten);
}

function homesIn(directory: string): string[] {
  if (!existsSync(directory)) return [];
  if (hasStamp(directory)) return [directory];
  const replicas = readdirSync(directory).filter((name) => name.startsWith('replica-'));
  return replicas.map((name) => join(directory, name)).filter(hasStamp);
}
