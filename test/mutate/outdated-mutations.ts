/** Mutations that let an outdated member fork the data, or keep a live majority from serving. */
import { type Mutation, m } from './mutation.ts';

const SIM = ['sim/grown-clusters.long.test'];
const NODES = ['integration/outdated-members.long.test'];

export const OUTDATED_MUTATIONS: readonly Mutation[] = [
  m(
    'paxos/replica-state',
    'return behind > 0 &&',
    'return false &&',
    'outdated: an old copy votes in an epoch that is over (M26)',
    ['unit/paxos/rejoin'],
  ),
  m(
    'paxos/rejoin',
    'if (this.#asked === 0) {',
    "if (this.#asked === 0) { assert(!state.isRejoining || state.isUnverified, 'alone');",
    'outdated: a former sole voter cannot rejoin',
    SIM,
  ),
  m(
    'paxos/election',
    '(!state.isUnverified || state.configuration.peers === 0)',
    'state.configuration.peers === 0',
    'outdated: a sole voter needs its standby',
    NODES,
  ),
  m(
    'engine/membership/announcements',
    'unlinked.includes(member) ||',
    '(unlinked.includes(member) && member.id > id) ||',
    'outdated: only the lower id probes (T19)',
    ['unit/engine/membership/announcements'],
  ),
  m(
    'transport/connection/hello',
    'self.excluded?.includes(hello.incarnation) === true',
    'false',
    'outdated: only the accepted node refuses an excluded member (T16)',
    NODES,
  ),
  m('engine/membership/tracker', '&& !replacesPending', '', 'outdated: a pending change cannot be replaced', [
    'unit/engine/membership/tracker',
  ]),
];
