/** Mutations of name lookups, of how the remote client judges connections and restores, and of the streams' budget. */
import { type Mutation, m } from './mutation.ts';

const NAMES = ['unit/api/net/name-lookup.test'];
const LINK = ['unit/client/link.test'];
const GATEWAY = ['unit/client/lost-connections.test'];
const GUARD = ['unit/client/cluster-guard.test'];

export const CONNECTION_MUTATIONS: readonly Mutation[] = [
  m('api/net/name-lookup', 'this.#inFlight.get(host) ??', '', 'every caller starts its own lookup', NAMES),
  m('api/net/name-lookup', '!this.#slowNames.has(host)', 'true', 'slow names occupy all of libuv', NAMES),
  m('api/net/name-lookup', 'isOutage && last', 'false && last', 'a failing name server erases the address', NAMES),
  m('client/link-monitor', 'isAnswered &&', '', 'the connection to a paused node is closed', LINK),
  m('client/link-monitor', '- this.#excusedMs', '', 'a slow upload counts as silence', LINK),
  m('client/transport', 'link?.isInDoubt', 'false', 'a command is sent into a dead connection', GATEWAY),
  m(
    'client/run-writer',
    '!this.#estimated.mayExceed(ESTIMATE_MS_MAX)',
    'true',
    'a write uses the log time from before a suspension',
    GATEWAY,
  ),
  m('client/cluster-guard', 'restoredAt > this.#restoredAt', 'true', 'a client follows an old restore', GUARD),
  m('client/cluster-guard', '!this.#isRelated(own, found)', 'false', 'a client follows a stranger', GUARD),
  m('server/http/event-stream', 'budget.turn()', 'undefined', 'starting streams block the thread', [
    'unit/server/http/watch-routes.test',
  ]),
];
