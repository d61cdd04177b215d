/** Mutations that let an outdated member fork the data, or keep a live majority from serving. */
import { type Mutation, m } from './mutation.ts';

const CASES = ['sim/nodes/cases.test'];
const FORKS = ['sim/nodes/recovery/forks.test'];

const DIVERGENCE = ['sim/nodes/handlers/divergence.test'];

export const OUTDATED_MUTATIONS: readonly Mutation[] = [
  m(
    'coordinator/membership/announcements',
    'isHeld: isUnverified ? voters <= 2 :',
    'isHeld: isUnverified ? false :',
    'outdated: an old copy of the first node serves without waiting for its peers (T19)',
    CASES,
  ),
  m(
    'coordinator/identity/stamp-exchange',
    '?.merge(reported);',
    '?.merge([]);',
    'outdated: only the node that ran `synod accept` knows which members it excluded (T16)',
    CASES,
  ),
  m(
    'paxos/rejoin',
    'if (receivers === 0)',
    "assert(this.#asked !== 0 || !state.isRejoining, 'alone'); if (receivers === 0)",
    'outdated: a former sole voter cannot rejoin',
    CASES,
  ),
  m(
    'coordinator/membership/announcements',
    'unlinked.includes(member) ||',
    '(unlinked.includes(member) && member.id > id) ||',
    'outdated: only the node with the lower id probes its peer (T19)',
    CASES,
  ),
  m(
    'coordinator/membership/changes',
    'this.#adoptAnnounced(about.set);',
    'if (directory.isUnverified) this.#adoptAnnounced(about.set);',
    'outdated: a member that missed a change never adopts a later member set (T19)',
    CASES,
  ),
  m(
    'paxos/election',
    '(!state.isUnverified || (state.configuration.peers & ~state.waivedMembers) === 0)',
    'state.configuration.peers === 0',
    'outdated: a sole voter cannot be elected without its standby',
    CASES,
  ),
  m(
    'coordinator/membership/tracker',
    'present.wanted !== undefined && !isUnderWay;',
    'present.wanted !== undefined && !isUnderWay && wanted.every(({ id }) => present.members.some((one) => one.id === id && one.isVoter));',
    'outdated: a pending change cannot be abandoned if there is a standby',
    CASES,
  ),
  m(
    'replica/group/driver',
    'if (!this.history.admits(message, words, offset >> 2))',
    'if (false)',
    'outdated: members with different logs serve side by side (T20)',
    FORKS,
  ),
  m(
    'paxos/election',
    ' || state.lagsNonVoters',
    '',
    'outdated: a sole voter on an old copy leads after the first answer of a standby (T21)',
    FORKS,
  ),
  m(
    'coordinator/membership/peer-watch',
    'lastMs - firstMs >= ABSENT_MS',
    'true',
    'outdated: accept excludes a member that connects a moment after the majority (T16)',
    FORKS,
  ),
  m(
    'coordinator/membership/peer-watch',
    ' || this.#mayMajorityBeOld()',
    '',
    'outdated: a majority on old copies serves without a standby that knows more (T21)',
    FORKS,
  ),
  m(
    'transport/worker/event-loop',
    'if (!this.#links.isSettled)',
    '',
    'outdated: probes postpone housekeeping, so a dead link stays up',
    ['unit/transport/worker/event-loop'],
  ),
  m(
    'paxos/replica-state',
    'return behind > 0 &&',
    'return false &&',
    'outdated: an old copy votes in an epoch that is over (M26)',
    ['unit/paxos/rejoin'],
  ),
  m(
    'replica/group/frame-sender',
    'if (hasDiverged)',
    'if (false)',
    'outdated: votes of a member whose state has diverged still count',
    ['unit/replica/group/driver'],
  ),
  m(
    'replica/group/divergence-guard',
    'if (against !== 0 && ',
    'if (this.#group.replica.isLeader && against !== 0 && ',
    'diverged: a follower that the majority contradicts runs on (T22)',
    DIVERGENCE,
  ),
  m(
    'replica/worker/divergence-record',
    'divergence.requireConfirmation(slot);',
    '',
    'diverged: a restarted replica serves its wrong state (T22)',
    DIVERGENCE,
  ),
  m(
    'replica/worker/replay-check',
    'checkpoint !== this.#lastHashed',
    'true',
    'diverged: changed code replays a plain state silently',
    DIVERGENCE,
  ),
];
