/** Mutations of quiescence and of leader eligibility. */
import { type Mutation, m } from './mutation.ts';

export const REST_MUTATIONS: readonly Mutation[] = [
  m(
    'paxos/quiescence',
    'message[M_COMMIT] === state.commitWatermark && ',
    '',
    'a member quiesces although it lacks chosen values',
    ['unit/paxos/quiescence'],
  ),
  m(
    'paxos/quiescence',
    'this.#roles.catchUp.isAlive(m)',
    'false',
    'a leader quiesces while a live member still has work to do',
    ['unit/paxos/quiescence'],
  ),
  m('paxos/election', 'this.#isDue || !state.mayLead', 'this.#isDue', 'a member that may not lead campaigns', [
    'unit/paxos/election',
  ]),
  m('paxos/proposer', ' && !this.#state.isLeaving', '', 'a leader that is leaving proposes after its last command', [
    'unit/replica/worker/scheduler',
    'property/last-command',
  ]),
];
