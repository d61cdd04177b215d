/** Mutations that let an outdated member fork the data, or keep a live majority from serving. */
import { type Mutation, m } from './mutation.ts';

/**
 * The random histories of the node simulator detect these mutations. The scripted cases still detect them if a code
 * change alters what each seed does.
 */
const SIM = ['sim/nodes/nodes.long.test', 'sim/nodes/cases.test'];

export const OUTDATED_MUTATIONS: readonly Mutation[] = [
  m(
    'engine/membership/announcements',
    'isHeld: isUnverified ? voters <= 2 :',
    'isHeld: isUnverified ? false :',
    'outdated: an old copy of the first node serves without waiting for its peers (T19)',
    SIM,
  ),
  m(
    'engine/identity/stamp-exchange',
    '?.merge(reported ?? []);',
    '?.merge([]); reported = undefined;',
    'outdated: only the node that ran `synod accept` knows which members it excluded (T16)',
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
    'outdated: only the node with the lower id probes its peer (T19)',
    SIM,
  ),
  m(
    'engine/membership/changes',
    'this.#adoptAnnounced(about.set);',
    'if (directory.isUnverified) this.#adoptAnnounced(about.set);',
    'outdated: a member that missed a change never adopts a later member set (T19)',
    SIM,
  ),
  m(
    'paxos/election',
    '(!state.isUnverified || state.configuration.peers === 0)',
    'state.configuration.peers === 0',
    'outdated: a sole voter cannot be elected without its standby',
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
    'outdated: accepting a copy taken from a running member lifts an exclusion (T16)',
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
    'outdated: votes of a member whose state has diverged still count',
    ['unit/replica/group/driver'],
  ),
];
