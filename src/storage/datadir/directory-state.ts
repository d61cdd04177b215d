/**
 * The membership state of a node's data directory. It is derived from `node.json`, so directories of earlier versions
 * have one too. Before its first start a directory is either empty or restored (restored-directory.ts).
 *
 *   empty ── join ──▶ waiting ── a member set names the node ──▶ member ── a set lists it as removed ──▶ removed
 *   empty ── bootstrap or rejoin ──▶ member ◀── first start ── restored
 */
import type { MemberSet } from '../../paxos/member-set.ts';
import { mismatch } from './files.ts';

export type DirectoryState = 'waiting' | 'member' | 'removed';

interface StoredMembership {
  nodeId: number;
  isJoined?: boolean;
  members?: MemberSet;
}

const NEXT_STATES: Readonly<Record<DirectoryState, readonly DirectoryState[]>> = {
  waiting: ['member'],
  member: ['member', 'removed'],
  removed: ['removed'],
};

export function directoryState({ nodeId, isJoined, members }: StoredMembership): DirectoryState {
  if (members === undefined) return isJoined === true ? 'waiting' : 'member';
  if (members.removed.includes(nodeId)) return 'removed';
  return members.members.some(({ id }) => id === nodeId) ? 'member' : 'waiting';
}

/**
 * Throws ERR_SYNOD_DIRECTORY_MISMATCH if the new membership `members` would change this node's state in an impossible
 * way, for example from 'removed' back to 'member'.
 */
export function checkTransition(stored: StoredMembership, members: MemberSet): void {
  const from = directoryState(stored);
  const to = directoryState({ ...stored, members });
  if (NEXT_STATES[from].includes(to)) return;
  throw mismatch(
    `The members of epoch ${members.epoch} would take node ${stored.nodeId} from state '${from}' to '${to}'. Check that its members setting names nodes of its own cluster.`,
  );
}
