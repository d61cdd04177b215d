/** Mutations that let an outdated member fork the data, or keep a live majority from serving. */
import { type Mutation, m } from './mutation.ts';

/** Random histories find each of these. The scripted cases keep doing so when a change shifts the seeds. */
const SIM = ['sim/nodes/nodes.long.test', 'sim/nodes/cases.test'];

export const OUTDATED_MUTATIONS: readonly Mutation[] = [
  m(
    'engine/membership/announcements',
    'isHeld: isUnverified ? voters <= 2 :',
    'isHeld: isUnverified ? false :',
    'outdated: an old copy of the first node serves at once (T19)',
    SIM,
  ),
  m(
    'engine/identity/stamp-exchange',
    '?.merge(reported ?? []);',
    '?.merge([]); reported = undefined;',
    'outdated: only the accepted node knows its exclusions (T16)',
    SIM,
  ),
  m(
    'paxos/rejoin',
    'if (this.#asked === 0) {',
    "if (this.#asked === 0) { assert(!state.isRejoining || state.isUnverified, 'alone');",
    'outdated: a former sole voter cannot rejoin',
    SIM,
  ),
  m(
    'engine/membership/announcements',
    'unlinked.includes(member) ||',
    '(unlinked.includes(member) && member.id > id) ||',
    'outdated: only the lower id probes (T19)',
    SIM,
  ),
  m(
    'engine/membership/changes',
    'this.#adoptAnnounced(about.set);',
    'if (directory.isUnverified) this.#adoptAnnounced(about.set);',
    'outdated: a member that missed a change adopts no later members (T19)',
    SIM,
  ),
  m(
    'paxos/election',
    '(!state.isUnverified || state.configuration.peers === 0)',
    'state.configuration.peers === 0',
    'outdated: a sole voter needs its standby',
    SIM,
  ),
  m(
    'engine/membership/tracker',
    'present.wanted !== undefined && !isUnderWay;',
    'present.wanted !== undefined && !isUnderWay && wanted.every(({ id }) => present.members.some((one) => one.id === id && one.isVoter));',
    'outdated: a pending change cannot be abandoned if there is a standby',
    SIM,
  ),
  m(
    'storage/datadir/stamp-file',
    ' || (isCopy && !isClosed)',
    '',
    'outdated: the accepted copy of a running member lifts an exclusion (T16)',
    ['unit/storage/datadir/stamp-file'],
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
    'if (((this.#diverged >>> message[M_FROM]) & 1) === 1)',
    'if (false)',
    'outdated: the votes of a member with another state count',
    ['unit/replica/group/driver'],
  ),
];
