/**
 * Mutations of the store, configuration, client endpoint, command line and placement that would grant access or report wrong
 * results.
 */
import { type Mutation, m } from './mutation.ts';

export const CLIENT_MUTATIONS: readonly Mutation[] = [
  m('store/transaction', 'this.#failure !== undefined', 'false', 'a transaction commits without its late writes', [
    'store/transaction',
  ]),
  m('store/listing', 'merged.hasUsedUp(share)', 'false', 'a short list reads a shard twice', ['store/listing']),
  m('store/update-chain', 'this.#window >> 1', 'this.#window', 'a broken chain resends everything', ['store/update']),
  m('client/cluster-guard', 'found.name !== own.name', 'false', 'a client follows a renamed copy', ['cluster-guard']),
  m(
    'store/update',
    'base.sentAt > this.#startedAt',
    'true',
    'an update throws for a value that was replaced before it began',
    ['store/update'],
  ),
  m(
    'store/update',
    'itemOf(CHECK_EQUALS, name, base.value)',
    'itemOf(17, name)',
    'a chained update overwrites that of another handle',
    ['store/contention'],
  ),
  m(
    'server/http/server',
    'if (!isLoopback(host))',
    'if (false)',
    'a web page can reach a loopback server by DNS rebinding',
    ['server/http/server'],
  ),
  m(
    'server/http/routes',
    "route.method === 'POST' && exchange.mediaType !== BINARY",
    'false',
    'a web page can send commands, because the media type is not checked',
    ['server/http/server'],
  ),
  m(
    'server/http/exchange',
    'if (length > bytesMax)',
    'if (false)',
    'a body without a declared length grows without bound',
    ['server/http/server'],
  ),
  m(
    'server/http/server',
    'tls === undefined && insecure !== true && !isLoopback(listen.host)',
    'false',
    'plain HTTP is served beyond loopback without the insecure option',
    ['server/http/server'],
  ),
  m('server/http/routes', '.catch(asTimeout)', '', 'a failed read is reported as having an unknown outcome', [
    'server/http/server',
  ]),
  m('client/http-client', "kind: 'write'", "kind: 'read'", 'an unanswered command is retried at the next node', [
    'client/http-client',
  ]),
  m('client/http-client', 'isConnected = true;', '', 'a command that was sent counts as not sent', [
    'client/http-client',
  ]),
  m(
    'config/validate',
    "if (!get(resolved, 'insecure'))",
    'if (false)',
    'nodes connect without TLS although the insecure option is not set',
    ['config/validate'],
  ),
  m(
    'config/load',
    'given?.value === true',
    'false',
    'a configuration file can bootstrap a new cluster at every start (S13)',
    ['config/load'],
  ),
  m(
    'config/resolve',
    '.find((given) => given !== undefined)',
    '.findLast((given) => given !== undefined)',
    'the configuration source with the lowest precedence wins',
    ['config/resolve'],
  ),
  m(
    'config/config-file',
    'maxAliasCount: 0',
    'maxAliasCount: -1',
    'YAML aliases can expand a small file without limit',
    ['config/config-file'],
  ),
  m(
    'coordinator/workers/topology',
    'return workerOfLog(logOfGroup(groupId, logs), workers);',
    'return groupId % workers;',
    'a group is routed to a worker that does not host its log (S15)',
    ['unit/coordinator/workers/topology.test'],
  ),
  m(
    'rings/layout',
    'WORKER_WORDS + (index - 1) * LINE_WORDS',
    'WORKER_DURABLE_WORD',
    'two logs of a worker share one durability counter',
    ['unit/rings/layout.test'],
  ),
  m(
    'replica/apply/session-table',
    'if (known >= 0)',
    'if (known >= 0 && this.#ids[known] !== 0)',
    'a late request to open a session revives the closed session (S17)',
    ['unit/replica/apply/session-table'],
  ),
  m(
    'replica/apply/session-table',
    'while (id === this.ids[index])',
    'while (false)',
    'a resumed session keeps its old id (E4)',
    ['unit/replica/apply/session-table'],
  ),
  m(
    'coordinator/calls/dispatcher',
    'one.lane.isReads ? failure : publishedBefore(failure)',
    'failure',
    'a command that may still be applied elsewhere is reported as retryable (S18)',
    ['unit/handles/node'],
  ),
  m(
    'coordinator/calls/router',
    'if (this.#isFatal(view, member, status))\n                view.failure = error;\n            this.#host.onGroupError(group, member, error);',
    'this.#host.onGroupError(group, member, error);\n            if (this.#isFatal(view, member, status))\n                view.failure = error;',
    'an error is reported before the shard is marked as failed',
    ['unit/handles/handle'],
  ),
];
