/** Mutations of quiescence and of leader eligibility. */
import { type Mutation, m } from './mutation.ts';

export const REST_MUTATIONS: readonly Mutation[] = [
  m(
    'paxos/quiescence',
    'message[M_COMMIT] === state.commitWatermark && ',
    '',
    'a member rests that lacks chosen values',
    ['unit/paxos/quiescence'],
  ),
  m(
    'paxos/quiescence',
    'this.#roles.catchUp.isAlive(m)',
    'false',
    'a leader rests while a member has something to do',
    ['unit/paxos/quiescence'],
  ),
  m('paxos/election', 'this.#isDue || !state.mayLead', 'this.#isDue', 'who may not lead campaigns', [
    'unit/paxos/election',
  ]),
  m('paxos/proposer', ' && !this.#state.isLeaving', '', 'something follows the last value of a leadership', [
    'unit/replica/worker/scheduler',
    'property/last-command',
  ]),
];
