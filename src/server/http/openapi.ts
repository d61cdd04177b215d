/** The OpenAPI 3.1 description of the HTTP API for clients. A test checks that it matches what the server does. */
import { arrayOf, BOOLEAN, INTEGER, INTEGERS, object, ref, SCHEMAS, STRING } from './schemas.ts';

const text = (name: string, description: string, isRequired = false) => ({
  name,
  in: 'query',
  required: isRequired,
  description,
  schema: { type: 'string' },
});
const number = (name: string, description: string, isRequired = false) => ({
  ...text(name, description, isRequired),
  schema: { type: 'integer', minimum: 0 },
});
const header = (name: string, description: string) => ({ ...text(name, description), in: 'header' });

const KEY = { name: 'key', in: 'path', required: true, description: 'Percent-encoded.', schema: { type: 'string' } };
const ROUTED = text('key', 'The routing key, which selects the shard. With partitions, it is `{partition}key`.', true);
const TIMEOUT = number('timeout', 'Milliseconds that the caller waits.');
const CONSISTENCY = {
  ...text('consistency', 'The consistency level of the read.'),
  schema: { type: 'string', enum: ['linearizable', 'lease', 'session', 'stale'], default: 'linearizable' },
};
const MACHINE_VALUES = { ...text('machineValues', 'Include the values of a store-backed machine.'), schema: BOOLEAN };
const REPEATED = header(
  'Idempotency-Key',
  'A unique name in ASCII. For a day, a repeated request gets the first response.',
);
const TOKEN = text('token', 'The token of the session.', true);
const SHARDS = number('shards', 'The shard count by which the caller has grouped its keys. Another count is refused.');
const NUMBERED = {
  ...text('number', 'The sequence number of the command, without gaps. A retry uses the same number.', true),
  schema: { ...INTEGER, minimum: 1 },
};
const MATCH = header('If-Match', 'Entity tags of which the key must have one, or * if it must exist.');
const NONE_MATCH = header('If-None-Match', 'Entity tags that the key must not have, or * if it must not exist.');

const BINARY = { type: 'string', format: 'binary' };
const ANY_OBJECT = { type: 'object', additionalProperties: true };
const TOP_KEY = { type: STRING, key: STRING, shard: INTEGER };
const READINESS = ref('Readiness');

const content = (description: string, type: string, schema: object) => ({
  description,
  content: { [type]: { schema } },
});
const json = (description: string, schema: object) => content(description, 'application/json', schema);
const failure = (description: string) => json(description, ref('Error'));
const bytes = (description: string) => content(description, 'application/octet-stream', BINARY);
const GONE = failure('The session was closed or has expired. Unanswered commands may have been applied.');
const NOT_FOUND = failure('The key does not exist.');
const PRECONDITION = failure('If-Match or If-None-Match does not hold.');
const REUSED = failure('The Idempotency-Key was used for a different request. Nothing was changed.');
const SESSION_REPLIES = {
  200: bytes("The machine's reply."),
  409: failure('It was applied, but this node lacks the reply.'),
  410: GONE,
};
const etag = { headers: { ETag: { description: 'The revision, in quotes.', schema: STRING } } };
const BODY = { required: true, content: { 'application/octet-stream': { schema: BINARY } } };
const FAILED = {
  default: failure('Nothing was done, unless the code is ERR_SYNOD_OUTCOME_UNKNOWN or ERR_SYNOD_REPLY_EVICTED.'),
};

const operation = (operationId: string, summary: string, parameters: object[], responses: object) => ({
  operationId,
  summary,
  parameters,
  responses: { ...responses, ...FAILED },
});
type Operation = Parameters<typeof operation>;
const get = (...described: Operation) => ({ get: operation(...described) });
const post = (...described: Operation) => ({ post: { ...operation(...described), requestBody: BODY } });
const CONDITIONS = [MATCH, NONE_MATCH];

export const OPENAPI = {
  openapi: '3.1.0',
  info: { title: 'Synod client endpoint', version: '1' },
  // A relative URL also works behind a proxy with a path prefix.
  servers: [{ url: '.' }],
  security: [{ token: [] }, { certificate: [] }, {}],
  components: {
    schemas: SCHEMAS,
    securitySchemes: { token: { type: 'http', scheme: 'bearer' }, certificate: { type: 'mutualTLS' } },
  },
  paths: {
    '/kv/{key}': {
      ...get('getKey', 'Read a key', [KEY, CONSISTENCY, TIMEOUT, MACHINE_VALUES, ...CONDITIONS], {
        200: { ...bytes('The value.'), ...etag },
        304: { description: 'The key has a revision listed in If-None-Match.', ...etag },
        404: NOT_FOUND,
        412: PRECONDITION,
      }),
      put: post(
        'putKey',
        'Write a key',
        [KEY, number('ttlMs', 'Milliseconds until the key expires.'), TIMEOUT, MACHINE_VALUES, ...CONDITIONS, REPEATED],
        {
          200: { ...json('The key was written.', object({ revision: INTEGER })), ...etag },
          412: PRECONDITION,
          422: REUSED,
        },
      ).post,
      delete: operation('deleteKey', 'Delete a key', [KEY, TIMEOUT, MACHINE_VALUES, ...CONDITIONS, REPEATED], {
        200: json('The key was deleted.', object({ deleted: BOOLEAN })),
        404: NOT_FOUND,
        412: PRECONDITION,
        422: REUSED,
      }),
    },
    '/watch': get(
      'watch',
      'Stream changes as server-sent events',
      [
        text('prefix', 'Watch only keys with this prefix.'),
        text('cursor', 'The id of the last event received. Last-Event-ID takes precedence.'),
        { ...text('initial', 'Send the current keys first.'), schema: BOOLEAN },
        MACHINE_VALUES,
      ],
      {
        200: content('The events put, delete, reset, ready, cursor, failure and error.', 'text/event-stream', STRING),
        410: failure('The changes after the cursor are no longer available.'),
      },
    ),
    '/news': get(
      'waitForChange',
      'Wait until a shard changes',
      [{ ...text('after', 'The known revision of each shard.', true), example: '0:0,1:0' }, TIMEOUT],
      {
        200: json('New revisions by shard; empty after the timeout.', {
          type: 'object',
          additionalProperties: INTEGER,
        }),
      },
    ),
    '/healthz': get('getHealth', 'Liveness probe', [], { 200: json('The process runs.', object({ ok: BOOLEAN })) }),
    '/readyz': get('getReadiness', 'Readiness probe', [], {
      200: json('The node is ready.', READINESS),
      503: json('The node is not ready.', READINESS),
    }),
    '/status': get('getStatus', 'Read the state of shards and replicas', [], {
      200: json('The status of a node, or of an in-process cluster.', {
        oneOf: [ref('NodeStatus'), ref('ClusterStatus')],
      }),
    }),
    '/overview': get('getOverview', 'Read what the dashboard shows', [], {
      200: json('Health, problems and figures.', ref('Overview')),
      404: failure('The node is still opening.'),
    }),
    '/keys': get(
      'getTopKeys',
      'List the busiest and the largest keys',
      [number('limit', 'The length of each list.'), TIMEOUT],
      {
        200: json(
          'The writes of the cluster and the reads of this node, measured for a second, and the sizes.',
          object(
            {
              busiest: arrayOf(object({ ...TOP_KEY, writesPerSecond: INTEGER, readsPerSecond: INTEGER })),
              largest: arrayOf(object({ ...TOP_KEY, bytes: INTEGER, values: INTEGER })),
            },
            { node: INTEGER },
          ),
        ),
      },
    ),
    '/metrics': get('getMetrics', 'Read the metrics', [], { 200: content('Prometheus text.', 'text/plain', STRING) }),
    '/routing': get('getRouting', 'Read how keys map to shards', [], {
      200: json(
        'The routing.',
        object(
          { shards: INTEGER, byTag: BOOLEAN },
          { isKvBeside: BOOLEAN, isStoreBacked: BOOLEAN, isPartitioned: BOOLEAN },
        ),
      ),
    }),
    '/openapi.json': get('getOpenApi', 'Read this description', [], { 200: json('The description.', ANY_OBJECT) }),
    '/propose': post('propose', 'Apply a command', [ROUTED, TIMEOUT, REPEATED], {
      200: bytes("The machine's reply."),
      422: REUSED,
    }),
    '/session': post(
      'openSession',
      'Open or resume a session for numbered commands',
      [
        { ...text('key', 'Selects the shard of a new session. Required without a token.'), example: 'bank' },
        text('token', 'The token of the session to resume.'),
        TIMEOUT,
      ],
      { 200: json('The session.', object({ token: STRING, lastApplied: INTEGER })), 410: GONE },
    ),
    '/session/propose': post(
      'proposeInSession',
      'Apply a command once, even if it is retried at other nodes',
      [
        TOKEN,
        NUMBERED,
        TIMEOUT,
        text('key', 'The routing key, in the shard of the session. A store-backed machine requires it.'),
      ],
      SESSION_REPLIES,
    ),
    '/session/close': post('closeSession', 'Close a session', [TOKEN, TIMEOUT], {
      202: json('The session is closing or already closed.', object({ closing: BOOLEAN })),
    }),
    '/read': post('read', 'Run a query', [ROUTED, CONSISTENCY, TIMEOUT], {
      200: bytes("The machine's reply."),
      422: failure('The machine refused the query.'),
    }),
    '/encoded/propose': post(
      'proposeEncoded',
      "Apply a command in Synod's own format, which may name any key",
      [ROUTED, SHARDS, TIMEOUT, REPEATED],
      {
        200: bytes("The machine's reply."),
        422: REUSED,
      },
    ),
    '/encoded/session/propose': post(
      'proposeEncodedInSession',
      "Apply a session's command in Synod's own format",
      [TOKEN, NUMBERED, TIMEOUT],
      SESSION_REPLIES,
    ),
    '/encoded/read': post(
      'readEncoded',
      "Run a query in Synod's own format, which may name any key",
      [ROUTED, SHARDS, CONSISTENCY, TIMEOUT],
      {
        200: bytes("The machine's reply."),
      },
    ),
    '/transfer': post(
      'transferLeadership',
      'Transfer the leadership of a shard',
      [number('shard', 'Counted from 0.', true), number('to', 'A replica index or a node id.', true)],
      { 202: json('The transfer was requested.', object({ shard: INTEGER, to: INTEGER })) },
    ),
    '/snapshot': post('snapshot', 'Take a snapshot', [number('shard', 'By default, all shards.')], {
      202: json('The snapshots were requested.', object({ shards: INTEGERS })),
    }),
    '/backup': post('backup', 'Back up all shards', [TIMEOUT], { 200: bytes('The input of synod restore.') }),
    '/partition/drop': post(
      'dropPartition',
      'Delete a partition with all its data',
      [text('name', "The partition's name, without braces.", true), TIMEOUT],
      {
        200: json(
          'The drop has taken effect. Its memory is freed in steps.',
          object({ hadValues: { type: 'boolean' } }),
        ),
      },
    ),
    '/partition/restore': post('restorePartition', 'Apply one step of synod partition restore', [TIMEOUT], {
      200: bytes("The step's outcome. Like the body, it is in Synod's own format."),
    }),
    '/members': post(
      'changeMembers',
      'Change the members',
      [
        text('members', 'All new members, as id@host:port, separated by commas.', true),
        text('standbys', 'The ids of the non-voting members.'),
        number('epoch', 'Reject the change unless this is the current epoch.'),
        TIMEOUT,
      ],
      { 200: json('Every shard has the new members.', object({ done: BOOLEAN })) },
    ),
  },
} as const;
