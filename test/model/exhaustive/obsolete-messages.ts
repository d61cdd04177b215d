/**
 * The reduction that drops messages and their fields. It is sound because the receiver's step would change only fields
 * that are never read again (state-keys.ts), and would send only messages that are obsolete themselves.
 *
 * Every message raises the highest ballot seen, which only a campaign reads. Most also report the sender's commit
 * watermark, which only a fetch reads.
 */
import * as M from '../../../src/paxos/message.ts';
import { CANDIDATE, FOLLOWER } from '../../../src/paxos/replica-state.ts';
import type { Prospects } from './reductions.ts';
import type { Scope } from './scopes.ts';

/** Zeroes the fields of a new message that its receiver never reads. Returns false if it reads none at all. */
export function trim(words: Float64Array, scope: Scope): boolean {
  const kind = words[M.M_KIND];
  if (kind === M.FETCH_VOTE || kind === M.VOTE_VALUE) words[M.M_COMMIT] = 0;
  if (scope.jumpsMax > 0) return true;
  // Rounds matter only to reads and timeouts.
  if (kind === M.HEARTBEAT && !M.isCommitNotice(words)) words[M.HEARTBEAT_ROUND] = 0;
  // The next two kinds go to a member that has led. It fetches only in a further campaign, or because of a notice (P28).
  if (scope.campaigns[words[M.M_TO]] > 1 || scope.notices === true) return true;
  if (kind === M.ACCEPTED) words[M.M_COMMIT] = 0;
  return kind !== M.HEARTBEAT_REPLY;
}

/** True if a message can have no effect, now or later. */
export function isObsolete(words: Float64Array, sender: Prospects, receiver: Prospects, scope: Scope): boolean {
  switch (words[M.M_KIND]) {
    case M.PROMISE_VOTE:
      return !receiver.mayCampaign && receiver.role !== CANDIDATE;
    case M.VOTE_VALUE:
      return !receiver.mayCampaign && receiver.role === FOLLOWER;
    case M.PROMISE:
      return !receiver.mayFetch;
    case M.ACCEPTED:
    case M.HEARTBEAT_REPLY:
    case M.REJECT:
      return isPassive(receiver);
    case M.PREPARE:
    case M.ACCEPT:
    case M.HEARTBEAT:
      // Such a request is assumed to get only a REJECT (A5, A9), as it does in the states in which its sender is still
      // active. A request from another epoch has other effects.
      if (receiver.promised <= words[M.M_BALLOT] || !isPassive(sender) || scope.next !== undefined) return false;
      return words[M.M_COMMIT] === 0 || !receiver.mayFetch;
    default:
      return false;
  }
}

/** A member that may campaign may also fetch, so this one stays a follower. */
const isPassive = ({ role, mayFetch }: Prospects): boolean => role === FOLLOWER && !mayFetch;
