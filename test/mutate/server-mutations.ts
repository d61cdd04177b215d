/** Mutations of the HTTP port, the Redis port and the monitor. Most restore a fault that a release has had. */
import { type Mutation, m } from './mutation.ts';

export const SERVER_MUTATIONS: readonly Mutation[] = [
  m(
    'server/http/preconditions',
    '/^[1-9]\\d*$/',
    '/^[1-9]\\d{0,14}$/',
    'server: If-Match never holds after a restore',
    ['unit/server/http/kv-routes.test'],
  ),
  m(
    'server/http/preconditions',
    '(acceptsWeak || weak === undefined)',
    'true',
    'server: a weak entity tag satisfies If-Match',
    ['unit/server/http/kv-routes.test'],
  ),
  m(
    'server/http/kv-routes',
    "exchange.request.headers['content-range'] !== undefined",
    'false',
    'server: a partial PUT replaces the whole value',
    ['unit/server/http/kv-routes.test'],
  ),
  m(
    'server/http/server',
    'timeoutMs || TIMER_MS_MAX',
    'timeoutMs',
    'server: with timeoutMs 0, requests time out at once',
    ['unit/server/http/kv-routes.test'],
  ),
  m('server/http/server', 'if (!isProbe)', 'if (true)', 'server: a health probe without a Host header is rejected', [
    'unit/server/http/server.test',
  ]),
  m('server/http/routes', 'await parts.return(undefined);', '', 'server: a backup goes on after its client has left', [
    'integration/cli/commands/backup.test',
  ]),
  m(
    'server/http/sessions',
    'if (isNext)',
    'if (false)',
    'server: a session that a resharding has ended reports the wrong error',
    ['integration/server/http/sessions.test'],
  ),
  m(
    'server/http/sessions',
    'last.digest === digest',
    'true',
    "server: another command under a session's last number gets the earlier reply",
    ['integration/server/http/sessions.test'],
  ),
  m(
    'server/http/transfer-budget',
    'this.#responseBytes >= RESPONSE_FACTOR * this.#replyBytesMax',
    'false',
    'server: unread responses grow without bound',
    ['unit/server/http/transfer-budget.test'],
  ),
  m(
    'server/monitor/health',
    'isApart || node.isUnreachable === true',
    'false',
    'server: a cut-off node advises restarts',
    ['unit/server/monitor/health.test'],
  ),
  m('server/monitor/faults', " && fault !== 'diverged'", '', 'server: the health summary names a diverged node twice', [
    'unit/server/monitor/health.test',
  ]),
  m(
    'server/monitor/monitor',
    'leaderless === 0 && health.voting >= health.needed',
    'leaderless === 0',
    'server: an outage is reported just after a bootstrap',
    ['unit/server/monitor/monitor.test'],
  ),
  m(
    'server/resp/run-connection',
    "this.#push('closing', 0, Buffer.from(ALL_ANSWERED));",
    '',
    'server: a closing node does not report that it has answered everything',
    ['unit/server/resp/run-connection.test'],
  ),
  m(
    'server/resp/server',
    'if (isCurrent &&',
    'if (this.#hello !== undefined &&',
    'server: a handshake reports the shard count from before a resharding',
    ['unit/server/resp/run-connection.test'],
  ),
  m(
    'server/resp/transaction',
    'if (!hasPassedChecks)',
    'if (false)',
    'server: EXEC succeeds although a watched key has changed',
    ['integration/server/resp/transaction.test'],
  ),
  m(
    'server/resp/parser',
    'bytes[end] !== CR || bytes[end + 1] !== LF',
    'false',
    'server: a Redis argument with a wrong length is accepted',
    ['unit/server/resp/parser.test'],
  ),
];
