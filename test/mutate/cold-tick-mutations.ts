/** Mistakes in the ticks of a worker that waits for cold records. */
import { type Mutation, m } from './mutation.ts';

export const COLD_TICK_MUTATIONS: readonly Mutation[] = [
  m(
    'replica/worker/event-loop',
    'const ticksMax = this.#ticksPerTurn();',
    'const ticksMax = TICKS_PER_TURN;',
    'paging: the repetitions of a call hold back the heartbeats',
    ['unit/replica/worker/event-loop'],
  ),
];
