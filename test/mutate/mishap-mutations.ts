/** Mutations that let one mistake or one bad job affect more than itself. */
import { type Mutation, m } from './mutation.ts';

export const MISHAP_MUTATIONS: readonly Mutation[] = [
  m(
    'store/recipes/queue-workers',
    'attempt: claim.attempt - 1',
    'attempt: claim.attempt',
    'mishaps: a job that waits for a suspect loses an attempt',
    ['unit/store/recipes/bad-jobs.test'],
  ),
  m(
    'store/recipes/queue-workers',
    'await this.#catchUp(claims.slice(at));',
    '',
    'mishaps: blocking jobs start without renewals between them',
    ['unit/store/recipes/bad-jobs.test'],
  ),
  m('store/recipes/queue-workers', ' || mayBeApplied;', ';', 'mishaps: a repeated result counts as a lost claim', [
    'unit/store/recipes/bad-jobs.test',
  ]),
  m(
    'server/readiness',
    'return isUnconfirmed;',
    'return false;',
    'mishaps: a restore without a majority draws clients',
    ['integration/client/remote/cluster-identity.test'],
  ),
  m(
    'server/resp/connection',
    ' && this.#parser.backlog > BACKLOG_BYTES_MAX',
    '',
    'mishaps: scripts that arrive one by one share no commit',
    ['integration/server/resp/steady-scripts.test'],
  ),
  m('cli/commands/node-thread', 'this.#piped = piped;', '', 'mishaps: a restarted thread reads pipes again', [
    'integration/cli/streams.test',
  ]),
  m('machine/environment/determinism', 'isDateFaked() || ', '', 'mishaps: a machine meets the fake class of dates', [
    'integration/testing/fake-dates.test',
  ]),
];
