/** Mistakes in the budget of a command, in failed timers and replies, and in what keeps data from vanishing. */
import { type Mutation, m } from './mutation.ts';

const BUDGET = 'machine/environment/command-budget';
const TIMERS = 'machine/definition/timer-changes';
const TABLE = 'machine/store-backed/route-table';
const WRITES = 'machine/store-backed/store-transaction';
const STAGED = 'machine/messages/staged-messages';
const RESULTS = 'machine/store-backed/message-results';
const INSTALL = 'coordinator/rollout/install-check';
const UNIT = [`unit/${BUDGET}`];
const FAILED = ['unit/machine/messages/failed-timers'];
const REPLIES = ['unit/machine/messages/scopes'];
const ADDED = ['integration/machines/added-machine'];
const EMOJI = ['integration/machines/half-emoji'];

export const BUDGET_MUTATIONS: readonly Mutation[] = [
  m(BUDGET, 'rules >= COMMAND_BUDGET_FROM', 'true', 'budget: an old log is refused', UNIT),
  m(TIMERS, 'commandBudget.charge(TIMER_COST, size);', '', 'budget: timers cost nothing', UNIT),
  m(TIMERS, 'this.#dropReplaced();', ';', 'budget: a replaced timer stays charged', UNIT),
  m(
    TIMERS,
    'this.savepoints?.countAround(savepoint)',
    '0',
    'budget: an undone call loses the timer that it has replaced',
    UNIT,
  ),
  m(
    'machine/messages/messaging',
    '!this.#recipient.takesReply(receiver, body, version)',
    'false',
    'replies: a retry leads to onReturn',
    REPLIES,
  ),
  m(STAGED, 'commandBudget.refund(MESSAGE_COST, size);', '', 'budget: an undone message stays charged', UNIT),
  m(TABLE, 'refund(pending);', ';', 'budget: an overwritten value stays charged', UNIT),
  m(TABLE, 'refund(replaced);', ';', 'budget: a value that a call has overwritten stays charged', UNIT),
  m(TABLE, 'commandBudget.adjust(-ROUTE_COST);', '', 'budget: a visited key stays charged', UNIT),
  m(WRITES, 'commandBudget.check();', '', 'budget: a timer that catches the error commits', UNIT),
  m(WRITES, 'commandBudget.lift();', ';', 'budget: a migration is charged', UNIT),
  m(
    'machine/messages/messaging',
    'rules < SEPARATE_FAILED_TIMERS_FROM',
    'true',
    'failed timers fill the backlog',
    FAILED,
  ),
  m(
    'machine/hosting/sidecar',
    'this.messages?.useRules(rules);',
    '',
    'failed timers: a restored replica of 0.13 differs',
    FAILED,
  ),
  m(RESULTS, 'writer.failReply(sender, result);', ';', 'replies: one without a handler is dropped', REPLIES),
  m(RESULTS, 'rules >= TYPED_RESULTS_FROM && ', '', 'replies: an old log keeps what it has dropped', REPLIES),
  m(
    'coordinator/rollout/machine-rollout',
    ' && this.install?.isPassed !== false',
    '',
    'install: nodes do not wait for the search',
    ADDED,
  ),
  m(INSTALL, ': this.#unreserved;', ': this.#ports.routing;', 'install: a node hides the key that it has found', ADDED),
  m(INSTALL, 'this.#ports.onReserved();', ';', "install: a client sees the machine's values", ADDED),
  m('api/routing', 'key.isWellFormed()', 'true', 'routing: keys with half an emoji collide', EMOJI),
];
