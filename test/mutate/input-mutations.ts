/** Mutations of the inputs that the core gets from its own node. */
import { type Mutation, m, SIM } from './mutation.ts';

const UNIT = ['unit/paxos/inputs'];
const PROPERTY = ['property/inputs'];

export const INPUT_MUTATIONS: readonly Mutation[] = [
  m(
    'paxos/replica-state',
    'status.awaitedStandbys ?? 0',
    'status.awaitedStandbys ?? this.awaitedStandbys',
    'input: a part of an earlier epoch status remains (N1)',
    PROPERTY,
  ),
  m(
    'paxos/replica',
    'if (isSuperseded || isHeld)',
    'if (isSuperseded)',
    'input: a leader that is held leads on (N2)',
    ['unit/paxos/inputs.test'],
    SIM,
  ),
  m('paxos/election', ' && !isHeld', '', 'input: a replica that is held campaigns (N2)', ['exhaustive/inputs']),
  m(
    'paxos/election',
    ' || !state.mayLead',
    '',
    'input: a replica that may not lead campaigns (N3)',
    ['unit/paxos/election.test'],
    SIM,
  ),
  m('paxos/inputs', 'this.#catchUp.withdrawn(0, 0);', '', 'input: a lost snapshot is still offered (N6)', UNIT),
  m(
    'paxos/catch-up',
    'state.lacksImage = false;',
    '',
    "input: a peer's snapshot does not replace a lost image (N8)",
    UNIT,
  ),
  m(
    'paxos/inputs',
    'this.#state.isRestoring = true;',
    '',
    'input: a replica campaigns during a restore (N9)',
    PROPERTY,
  ),
];
