/** Mutations that let one caller's limits or queries hurt the others below the capacity. */
import { type Mutation, m } from './mutation.ts';

const [WINDOW, SLICE] = ['client/request-window', 'replica/apply/time-slice'];
const REMOTE = ['unit/client/overload.test'];
const EMBEDDED = ['unit/coordinator/calls/lane-load'];
const READERS = ['sim/nodes/load/unequal-hosts'];

export const CAPACITY_MUTATIONS: readonly Mutation[] = [
  m(WINDOW, 'now - this.#overloadedAtMs >', 'now - this.#lateAtMs >', 'capacity: refusals renew a guess', REMOTE),
  m(WINDOW, 'this.#guess.forget()', 'void 0', 'capacity: a guess outlasts the overload', REMOTE),
  m(WINDOW, 'now - madeAt < 2 * this.#baseMs', 'false', 'capacity: a hopeless timeout closes the window', REMOTE),
  m(WINDOW, 'hasTimedOut && hasStarved', 'false', 'capacity: calls with signals starve after an outage', REMOTE),
  m(
    WINDOW,
    'this.#guessAt(sentAtMs).ms',
    'this.#guessAt(sentAtMs).timeoutOf(batch.signalUse, sentAtMs)',
    'capacity: one patient call opens the window',
    REMOTE,
  ),
  m(WINDOW, 'ageMs > otherMs', 'true', 'capacity: one late command gets puts refused', REMOTE),
  m(
    'client/write-queue',
    'batch.madeAt >= this.#groupSentAtMs',
    'true',
    'capacity: each change of the timeout costs a round trip',
    REMOTE,
  ),
  m('api/signal-timeout', 'workMs > Math.max(ageMs, LOG_QUEUE_MS)', 'true', 'capacity: any wait is overload', EMBEDDED),
  m(
    'coordinator/calls/wait-queue',
    'Math.min(soonest, this.#backlogEnd())',
    'soonest',
    'capacity: one short timeout cuts a burst short',
    EMBEDDED,
  ),
  m(SLICE, 'this.usedMs[0] < turnMs[0]', 'false', 'capacity: queries take writes from the leader', READERS),
  m(SLICE, 'QUERY_PARTS = 20', 'QUERY_PARTS = 1e9', 'capacity: queries starve at a lagging follower', READERS),
];
