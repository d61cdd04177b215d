/** Mutations of the remote client. Each restores a fault that a release has had. */
import { type Mutation, m } from './mutation.ts';

export const REMOTE_CLIENT_MUTATIONS: readonly Mutation[] = [
  m(
    'client/node-pool',
    " || error.code === 'ERR_SYNOD_MACHINE_FAILED'",
    '',
    'remote: a call is retried until its deadline although the machine has stopped at every node',
    ['unit/client/failover.test'],
  ),
  m(
    'client/node-pool',
    " || error.code === 'ERR_SYNOD_SESSION_EXPIRED'",
    '',
    'remote: a command counts as not applied while another copy is unanswered',
    ['unit/client/failover.test'],
  ),
  m(
    'client/node-pool',
    "'isOtherCluster' in this.#lastError",
    'false',
    'remote: an unknown outcome does not name the other cluster',
    ['unit/client/other-cluster.test'],
  ),
  m(
    'client/node-pool',
    'laterMs > 0 ? () => this.#awaitStall(onStall, laterMs) : onStall, delayMs - laterMs',
    'onStall, delayMs',
    'remote: a client whose own thread was busy takes its node for silent',
    ['unit/client/failover.test'],
  ),
  m(
    'client/write-queue',
    'results.every(isMisrouted)',
    'false',
    'remote: a write whose copies were all refused after a resharding has an unknown outcome',
    ['unit/client/failover.test'],
  ),
  m(
    'client/transport',
    'this.#http.pool.demote(node);\n            throw error;',
    ';\n            throw error;',
    'remote: a client stays with an address that refuses its handshake',
    ['unit/client/failover.test'],
  ),
  m(
    'client/client',
    'checkReroute(moved, key, routing);',
    ';',
    'remote: a command that waited for a new shard count is sent with keys of other shards',
    ['unit/client/failover.test'],
  ),
  m(
    'client/client',
    'this.#transport.generation !== target.generation',
    'routing.shards !== target.routing.shards',
    'remote: a shard count that changes and then returns fails a write',
    ['unit/client/failover.test'],
  ),
  m(
    'client/link',
    'if (isAllAnswered)',
    'if (false)',
    'remote: a write that a closing node did not execute has an unknown outcome',
    ['unit/server/resp/run-connection.test'],
  ),
];
