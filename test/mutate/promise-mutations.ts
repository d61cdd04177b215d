/** Broken promises that the model of an application must notice by itself. The first six are how 0.13 behaved. */
import { type Mutation, m } from './mutation.ts';

const DOWNTIME = 'machine/kv/downtime';
const MODEL = ['sim/nodes/promises/model.test'];

export const PROMISE_MUTATIONS: readonly Mutation[] = [
  m('machine/kv/machine', 'this.#records.hasOneClock = true;', ';', 'model: timers stand still in a stop', MODEL),
  m(
    'replica/worker/time-keeper',
    'this.#driver.lastService.downMsMax()',
    'Infinity',
    'model: a restart trusts a wall clock',
    MODEL,
  ),
  m(
    'machine/definition/typed-replies',
    '!isRefusal(thrown) : wasBugOfCommand',
    'wasBugOfCommand(thrown) : wasBugOfCommand',
    "model: a library's error refuses",
    MODEL,
  ),
  m(
    'machine/messages/messaging',
    'rules < SEPARATE_FAILED_TIMERS_FROM',
    'true',
    'model: failed timers fill the backlog',
    MODEL,
  ),
  m(
    'machine/store-backed/message-results',
    'rules >= DROPPED_RESULTS_FROM',
    'false',
    'model: a result is sent back',
    MODEL,
  ),
  m(
    'machine/environment/command-budget',
    'rules >= COMMAND_BUDGET_FROM',
    'false',
    'model: a command has no budget',
    MODEL,
  ),
  m(DOWNTIME, 'keepsTimers && order.isValue(block)', 'false', 'model: a value ends before its timer', MODEL),
  m(DOWNTIME, 'yield* eachWithTtl(records, DELAYED_JOBS, shorten);', '', 'model: a delayed job stands still', MODEL),
  m(
    DOWNTIME,
    'yield* eachWithTtl(records, RATES,',
    'eachWithTtl(records, RATES,',
    'model: a rate limit stands still',
    MODEL,
  ),
  m(DOWNTIME, 'before - CLOCK_ERROR_MS', 'before + CLOCK_ERROR_MS', 'model: a stop takes a second too much off', MODEL),
];
