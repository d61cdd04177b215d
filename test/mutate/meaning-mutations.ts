/** What a result, a range and a query's refusal mean. */
import { type Mutation, m } from './mutation.ts';

const RESULTS = 'machine/store-backed/message-results';
const REQUEST = 'wire/kv/index-request';
const REPLIES = ['unit/machine/messages/results'];
const RANGES = ['unit/machine-calls/index-ranges'];
const FAULTS = ['integration/machines/index-faults'];
const ERRORS = ['unit/wire/query-errors'];

export const MEANING_MUTATIONS: readonly Mutation[] = [
  m(RESULTS, 'throw new TypeError(RETURNED_REPLY);', ';', 'results: a returned reply is lost', REPLIES),
  m(RESULTS, 'rules >= DROPPED_RESULTS_FROM', 'true', 'results: an old log fails its replies', REPLIES),
  m(REQUEST, 'concat(prefix, TYPE_BOUNDS[type])', 'prefix', 'ranges: an upper bound includes null', RANGES),
  m(REQUEST, 'TYPE_BOUNDS[type + 1]', 'AFTER_PARTS', 'ranges: a lower bound includes strings', RANGES),
  m(REQUEST, 'unsortable < 2', 'unsortable < 1', 'ranges: one bad value disables a list', RANGES),
  m(REQUEST, 'unsortable < 2', 'true', 'ranges: a list of durations is silently unsorted', RANGES),
  m(REQUEST, 'isCount && position === given.length', 'false', 'ranges: a count needs an order', RANGES),
  m('api/plain-temporal', 'YEAR_MAX - Number(year)', 'year', 'ranges: negative years sort backward', RANGES),
  m('machine/hosting/load', 'own.indexes?.checkReads?.();', ';', 'index: a test cluster hides a throwing by', FAULTS),
  m('wire/refusals', ' && !standsForBug(message)', '', "refusals: a raw machine's bug refuses", ERRORS),
  m('wire/refusals', "code === 'ERR_SYNOD_REJECTED' || ", '', 'refusals: a refused barrier fails a backup', ERRORS),
];
