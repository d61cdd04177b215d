/** Mutations of the leader's pacing, and of readiness after a start. */
import { type Mutation, m } from './mutation.ts';

const PACER = 'replica/pacing/leader-pacer';
const VOTER = 'replica/pacing/voter-pace';
const START = 'replica/pacing/first-catch-up';
const UNIT = ['unit/replica/pacing'];
const NODE = ['unit/handles/node.test'];
const HOSTS = ['sim/nodes/load/unequal-hosts'];

export const PACING_MUTATIONS: readonly Mutation[] = [
  m('replica/worker/group-runner', 'isPaced || ', '', 'pacing: the leader ignores its followers', HOSTS),
  m('coordinator/peers', ', ...this.#catchingUp()', '', 'pacing: a node is ready while it is far behind', NODE),
  m('coordinator/readiness', ' && behind < 0', '', 'pacing: a node is ready once its leader fails', NODE),
  m(START, '!hasFallenBack(this.#round, sample)', 'true', 'pacing: every first round prolongs a catch-up', UNIT),
  m(START, '!hasFallenBack(this.#round, sample)', 'false', 'pacing: no first round prolongs a catch-up', UNIT),
  m(PACER, 'quorums.isLeaderQuorum(heard & ~outrun)', 'true', 'pacing: a majority is left behind', UNIT),
  m(PACER, '? outrun & awaited', '? 0', 'pacing: a somewhat slower voter is left behind', UNIT),
  m(PACER, ' && this.#stalledCreditMs <= 0', '', 'pacing: a stalled voter stops all renewals', UNIT),
  m(VOTER, '!isLarge && !this.#isSlow', '!isLarge', 'pacing: a far slower voter delays every burst', UNIT),
  m(VOTER, 'this.isOutrun && !interval.wasHeld', 'false', 'pacing: writes wait for a whole backlog', UNIT),
  m(VOTER, 'share * this.completedMs', 'this.completedMs', 'pacing: a backlog never shrinks', UNIT),
  m('replica/pacing/group-progress', 'configuration.quorums.voters & ', '', 'pacing: a standby is awaited', UNIT),
];
