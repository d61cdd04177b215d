/** Mistakes that let a body be more than a value, change a value silently, or give 0.13 a Temporal value. */
import { type Mutation, m } from './mutation.ts';

const VALUE = 'wire/caller-value';
const CODEC = 'api/codecs/structured-codec';
const BODIES = ['integration/server/bodies'];
const TEMPORAL = ['unit/machine/temporal-values'];
const IDS = ['integration/server/http-ids'];
const EXPORTS = ['integration/cli/commands/export'];
const LINES = ['unit/cli/output/export-line'];
const ADVICE = ['unit/api/codecs/advice'];

export const EDGE_MUTATIONS: readonly Mutation[] = [
  m('server/http/routes', 'isEncoded(exchange, target, body)', 'true', 'edges: a body chooses its key', BODIES),
  m(
    'server/http/session-routes',
    'isEncoded(exchange, target, given)',
    'true',
    "edges: a session's body chooses its key",
    BODIES,
  ),
  m('server/http/bodies', 'rollout?.isUpgrading === true', 'true', "edges: a user's parameter reaches any key", BODIES),
  m('server/http/bodies', 'rollout?.isUpgrading === true', 'false', 'edges: an upgrade stops clients early', BODIES),
  m(
    'server/http/bodies',
    'if (startsWithMark(payload))',
    'if (false)',
    'edges: an old session calls the store',
    BODIES,
  ),
  m(
    'server/http/bodies',
    "get('key'), body,",
    "get('key'), body.subarray(startsWithMark(body) ? 56 : 0),",
    "edges: an old body names another key's id",
    BODIES,
  ),
  m('server/http/request-id', 'other !== undefined', 'false', 'edges: a second id is ignored', IDS),
  m('server/http/request-id', '.test(id)', ".test('')", 'edges: an id depends on its encoding', IDS),
  m('cli/output/whole-writes', 'fd === undefined', 'true', 'edges: a full disk cuts an export short', EXPORTS),
  m('cli/output/export-line', 'entries.length === 1', 'false', 'edges: an object passes for a tag', LINES),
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
