/** Mutations that let suspect jobs stop their queue, or starve. */
import { type Mutation, m } from './mutation.ts';

const mutate = (find: string, replace: string, why: string): Mutation =>
  m('store/recipes/queue-workers', find, replace, `suspects: ${why}`, ['sim/nodes/membership/suspects.test']);

export const SUSPECT_MUTATIONS: readonly Mutation[] = [
  mutate('startMs + this.#ttlMs - performance.now()', 'this.#ttlMs', 'a long job is waited for in each turn'),
  mutate('nowMs - startMs + 2', 'SUSPECTS_TURN_MS + 2', 'other jobs get less time than a turn took'),
  mutate(' + 2 * this.#skippingMs', '', 'skipping many suspects uses up the time of the other jobs'),
  mutate('3 * this.#ttlMs + SUSPECTS_TURN_MS', 'Infinity', 'an hour in the only slot delays the next one by an hour'),
  mutate('[first], reserveMs', '[first], 0', 'another worker takes the one that a worker waits to run'),
  mutate('this.#claim(1, reserved)', 'this.#claim(1)', 'the reserved one is not recalled'),
  mutate('this.#isSuspectRunning = true;', '', 'two run together'),
  mutate(
    '!this.#stop.signal.aborted && !this.#isSuspectRunning',
    '!this.#isSuspectRunning',
    'a closed worker starts one',
  ),
  mutate('await this.#drain();\n        const endMs', 'const endMs', 'one starts beside a job that crashes'),
  mutate(
    'await this.#runSuspects(first);\n        if (this.#freeSlots === 0)',
    'await this.#runSuspects(first);\n        if (false)',
    'long ones keep the only slot',
  ),
];
