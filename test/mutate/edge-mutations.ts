/** Mistakes that let a body be more than a value, change a value silently, or give 0.13 a Temporal value. */
import { type Mutation, m } from './mutation.ts';

const VALUE = 'wire/caller-value';
const CODEC = 'api/codecs/structured-codec';
const BODIES = ['integration/server/bodies'];
const TEMPORAL = ['unit/machine/temporal-values'];
const ADVICE = ['unit/api/codecs/advice'];

export const EDGE_MUTATIONS: readonly Mutation[] = [
  m('server/http/routes', 'isEncoded(exchange)', 'true', 'edges: a body chooses its key', BODIES),
  m('server/http/session-routes', 'isEncoded(exchange)', 'true', "edges: a session's body chooses its key", BODIES),
  m('client/client', 'bytes = isValue ?', 'bytes = false ?', 'edges: a Buffer chooses its key', BODIES),
  m(VALUE, '!startsWithMark(value)', 'true', "edges: a raw machine's body calls the store", BODIES),
  m(VALUE, "codec === 'json'", 'false', 'edges: a long id is rounded', BODIES),
  m('server/http/parameter-names', 'OF_ANY_ROUTE.has(name)', 'false', 'edges: /watch?key= streams every key', [
    'unit/server/http/kv-routes',
  ]),
  m(CODEC, 'if (temporalRules.areOld)', 'if (false)', 'edges: a Temporal command splits the releases', TEMPORAL),
  m(CODEC, 'temporalRules.areOld ?', 'false ?', 'edges: a handler stores a Temporal value beside 0.13', ADVICE),
  m('machine/definition/call-context', '(isCurrent || types', '(true || types', 'edges: 0.13 lacks a timer', TEMPORAL),
  m('api/codecs/json-loss', 'isKept ||', 'true ||', 'edges: an error advises a codec that refuses too', ADVICE),
];
