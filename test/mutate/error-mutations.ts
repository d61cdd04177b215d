/** Mistakes that show a handler's exception to callers, or let it harm more than its own call. */
import { type Mutation, m } from './mutation.ts';

const REPLIES = 'machine/definition/typed-replies';
const WATCH = 'machine/environment/promise-watch';
const CHAINS = 'machine/environment/promise-chains';
const REFUSALS = ['unit/machine/definition/refusal'];
const PROMISES = ['unit/machine/environment/promise-watch'];
const APPLIED = ['unit/wire/command-replies'];

export const ERROR_MUTATIONS: readonly Mutation[] = [
  m(
    REPLIES,
    '!isRefusal(thrown) : wasBugOfCommand(thrown)',
    'wasBugOfCommand(thrown) : wasBugOfCommand(thrown)',
    'errors: a plain error refuses a command',
    REFUSALS,
  ),
  m(REPLIES, ': wasBugOfCommand(thrown)', ': !isRefusal(thrown)', 'errors: old commands replay as bugs', REFUSALS),
  m(
    REPLIES,
    '!isRefusal(thrown) : wasBug(thrown)',
    'wasBug(thrown) : wasBug(thrown)',
    'errors: a plain error refuses a message',
    REFUSALS,
  ),
  m(REPLIES, ': wasBug(thrown)', ': !isRefusal(thrown)', 'errors: old messages replay as bugs', REFUSALS),
  m(REPLIES, 'rules < CHECKED_REFUSAL_DATA_FROM', 'true', 'errors: a refusal loses its data', REFUSALS),
  m(
    'machine/definition/refusal',
    "Symbol.for('synod.refusal')",
    'Symbol()',
    "errors: another copy's refusal is a bug",
    REFUSALS,
  ),
  m('machine/hosting/raw-queries', 'isRefusal(thrown)', 'true', "errors: a raw query's exception is shown", REFUSALS),
  m(
    CHAINS,
    'link(promise, UNKNOWN)',
    'link(promise, promise)',
    'errors: a returned promise counts as not caught',
    PROMISES,
  ),
  m(CHAINS, 'this.link(parent, UNKNOWN)', '0', 'errors: an awaited promise counts as not caught', PROMISES),
  m(CHAINS, "[Promise, 'all'],", '', 'errors: a bug in Promise.all commits half', PROMISES),
  m(WATCH, '|| isVerdict(reason)', '', 'errors: a caught refusal commits half', PROMISES),
  m(WATCH, 'rules >= UNHANDLED_REJECTIONS_FROM', 'true', 'errors: old rejections replay as caught', PROMISES),
  m(WATCH, '|| isNoted(reason)', '', "errors: the state's error in a chained promise commits half", PROMISES),
  m(
    'machine/plain-state/plain-machine',
    'rules >= APPLIED_REPLIES_FROM',
    'false',
    'errors: an applied command looks invalid',
    APPLIED,
  ),
  m(
    'wire/command-replies',
    '&& bytes[offset] !== ATOMIC_DONE',
    '',
    'errors: an applied transaction looks invalid',
    APPLIED,
  ),
];
