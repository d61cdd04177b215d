/**
 * Mutations of the configuration, client endpoint, command line and placement that would grant access or report wrong
 * results.
 */
import { type Mutation, m } from './mutation.ts';

export const CLIENT_MUTATIONS: readonly Mutation[] = [
  m('server/http/server', 'if (!isLoopback(host))', 'if (false)', 'a web page reaches loopback by a name of its own', [
    'server/http/server',
  ]),
  m(
    'server/http/routes',
    "route.method === 'POST' && exchange.mediaType !== BINARY",
    'false',
    'a web page sends commands',
    ['server/http/server'],
  ),
  m(
    'server/http/exchange',
    'if (length <= bytesMax)',
    'if (true)',
    'a body without a declared length grows without bound',
    ['server/http/server'],
  ),
  m(
    'server/http/server',
    'tls === undefined && insecure !== true && !isLoopback(listen.host)',
    'false',
    'plain HTTP beyond loopback, unasked',
    ['server/http/server'],
  ),
  m('server/http/routes', '.catch(asTimeout)', '', 'a query is told to be in doubt', ['server/http/server']),
  m(
    'client/http/http-client',
    "kind: 'write'",
    "kind: 'read'",
    'a command without an answer is sent to the next node',
    ['client/http/http-client'],
  ),
  m('client/http/http-client', 'isConnected = true;', '', 'a command that was sent counts as not sent', [
    'client/http/http-client',
  ]),
  m('config/validate', "if (!get(resolved, 'insecure'))", 'if (false)', 'plain text between machines, unasked', [
    'config/validate',
  ]),
  m('config/load', 'given?.value === true', 'false', 'a file makes a new cluster at every start (S13)', [
    'config/load',
  ]),
  m(
    'config/resolve',
    '.find((given) => given !== undefined)',
    '.findLast((given) => given !== undefined)',
    'the weakest source wins',
    ['config/resolve'],
  ),
  m('config/config-file', 'maxAliasCount: 0', 'maxAliasCount: -1', 'a small file names a value of any size', [
    'config/config-file',
  ]),
  m(
    'engine/workers/topology',
    'return workerOfLog(logOfGroup(groupId, logs), workers);',
    'return groupId % workers;',
    'a group is looked for at a worker that does not host its log (S15)',
    ['engine/workers/topology', 'open-cluster'],
  ),
  m(
    'platform/memory/layout',
    'WORKER_WORDS + (index - 1) * LINE_WORDS',
    'WORKER_DURABLE_WORD',
    'two logs of a worker share the word that says durable',
    ['platform/memory/layout', 'open-cluster'],
  ),
  m(
    'replica/apply/session-table',
    'if (known >= 0)',
    'if (known >= 0 && this.#ids[known] !== 0)',
    'a late opening revives a session that was closed (S17)',
    ['unit/replica/apply/session-table'],
  ),
  m('replica/apply/session-table', 'while (id === this.ids[index])', 'while (false)', 'resume under the same id (E4)', [
    'unit/replica/apply/session-table',
  ]),
  m(
    'engine/calls/handle',
    'one.lane.isReads ? failure : publishedBefore(failure)',
    'failure',
    'call retryable what may take effect elsewhere (S18)',
    ['unit/engine/node'],
  ),
  m(
    'engine/calls/router',
    'if (this.#isFatal(view, member, status))\n                view.failure = error;\n            this.#host.onGroupError(group, member, error);',
    'this.#host.onGroupError(group, member, error);\n            if (this.#isFatal(view, member, status))\n                view.failure = error;',
    'tell of an error before the shard counts as failed',
    ['unit/engine/calls/handle'],
  ),
];
