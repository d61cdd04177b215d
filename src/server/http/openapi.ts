/** What the client endpoint answers, in the form that generators of clients read: OpenAPI 3.1. A test compares it with the server. */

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
const ROUTED = text('key', 'Its shard is asked.', true);
const TIMEOUT = number('timeout', 'Milliseconds that the caller waits.');
const CONSISTENCY = {
  ...text('consistency', 'What the answer must reflect.'),
  schema: { enum: ['linearizable', 'lease', 'session', 'stale'], default: 'linearizable' },
};
const REPEATED = header(
  'Idempotency-Key',
  'A name of your own: a repeated request is answered as the first, for a day.',
);
const TOKEN = text('token', 'Of the session.', true);
const MATCH = header('If-Match', 'The ETag that must stand there, or * for any.');

const answer = (description: string, type = 'application/json') => ({ description, content: { [type]: {} } });
const bytes = (description: string) => answer(description, 'application/octet-stream');
const GONE = answer('The session was closed or has expired: what was not answered may have been applied.');
const etag = { headers: { ETag: { description: 'The revision, in quotes.', schema: { type: 'string' } } } };
const BODY = { required: true, content: { 'application/octet-stream': {} } };
const VALUE = { required: true, content: { '*/*': {} } };
/** Any other status: `{ error: { code, message, retryable } }`. */
const FAILED = { default: answer('Nothing was done, unless the code is ERR_SYNOD_OUTCOME_UNKNOWN.') };

const operation = (summary: string, parameters: object[], responses: object, requestBody?: object) => ({
  summary,
  parameters,
  responses: { ...responses, ...FAILED },
  ...(requestBody === undefined ? {} : { requestBody }),
});
const read = (summary: string, description: string, type?: string) => ({
  get: operation(summary, [], { 200: answer(description, type) }),
});

export const OPENAPI = {
  openapi: '3.1.0',
  info: { title: 'Synod client endpoint', version: '1' },
  paths: {
    '/kv/{key}': {
      get: operation('The value of a key', [KEY, CONSISTENCY, TIMEOUT], {
        200: { ...bytes('The value as it was put.'), ...etag },
        404: answer('There is no such key.'),
      }),
      put: operation(
        'Sets a key',
        [
          KEY,
          number('ttlMs', 'Milliseconds until it is gone; never where nothing is said.'),
          TIMEOUT,
          MATCH,
          header('If-None-Match', '*: only a new key.'),
          REPEATED,
        ],
        { 200: { ...answer('Written.'), ...etag }, 412: answer('The key is not as it was expected.') },
        VALUE,
      ),
      delete: operation('Removes a key', [KEY, TIMEOUT, MATCH, REPEATED], {
        200: answer('It is gone.'),
        404: answer('There is no such key.'),
        412: answer('The key is not as it was expected.'),
      }),
    },
    '/watch': {
      get: operation(
        'Changes of keys, as they happen',
        [
          text('prefix', 'Of the keys; all where nothing is said.'),
          text('cursor', 'The id of the last event that was seen; Last-Event-ID says the same.'),
          { ...text('initial', 'Begins with what stands there.'), schema: { type: 'boolean' } },
        ],
        { 200: answer('Events put, delete, reset, ready and error.', 'text/event-stream') },
      ),
    },
    '/news': {
      get: operation(
        'Waits until a shard has changed',
        [{ ...text('after', 'Revisions that are known, by shard.', true), example: '0:0,1:0' }, TIMEOUT],
        { 200: answer('The newest revision by shard; nothing when the time is over.') },
      ),
    },
    '/healthz': read('Whether the process runs', 'It does.'),
    '/readyz': {
      get: operation('Whether every shard has a leader', [], { 200: answer('Yes.'), 503: answer('Not all.') }),
    },
    '/status': read('The state of shards and replicas', 'As status() tells it.'),
    '/overview': {
      get: operation('What the dashboard shows', [], {
        200: answer('Its sentence, troubles and figures.'),
        404: answer('There is no monitor.'),
      }),
    },
    '/metrics': read('The same for Prometheus', 'Samples.', 'text/plain'),
    '/routing': read('What decides on the shard of a key', 'Number of shards, and the rule.'),
    '/openapi.json': read('This description', 'It.'),
    '/propose': {
      post: operation('A command of the machine', [ROUTED, TIMEOUT], { 200: bytes('Its reply.') }, BODY),
    },
    '/session': {
      post: operation(
        'Opens a session for numbered commands, or tells where one stands',
        [
          { ...text('key', 'A new session goes to its shard; needed where there is no token.'), example: 'bank' },
          text('token', 'Of an earlier session.'),
          TIMEOUT,
        ],
        { 200: answer('Its token and lastApplied.'), 410: GONE },
        BODY,
      ),
    },
    '/session/propose': {
      post: operation(
        'A command that is applied once, at whichever nodes it is repeated',
        [
          TOKEN,
          {
            ...text('number', 'Without gaps; the same for a repeated command.', true),
            schema: { type: 'integer', minimum: 1 },
          },
          TIMEOUT,
        ],
        { 200: bytes('Its reply.'), 409: answer('It was applied, and this node does not have its reply.'), 410: GONE },
        BODY,
      ),
    },
    '/session/close': {
      post: operation('Ends a session', [TOKEN, TIMEOUT], { 202: answer('Asked for, or gone already.') }, BODY),
    },
    '/read': {
      post: operation('A query of the machine', [ROUTED, CONSISTENCY, TIMEOUT], { 200: bytes('Its answer.') }, BODY),
    },
    '/transfer': {
      post: operation(
        'Hands the leadership of a shard over',
        [number('shard', 'From 0.', true), number('to', 'A replica, or the id of a node.', true)],
        { 202: answer('Asked for.') },
        BODY,
      ),
    },
    '/snapshot': {
      post: operation(
        'Takes a snapshot',
        [number('shard', 'All where none is named.')],
        { 202: answer('Asked for.') },
        BODY,
      ),
    },
    '/backup': {
      post: operation('All shards, for synod restore', [TIMEOUT], { 200: bytes('The backup.') }, BODY),
    },
    '/members': {
      post: operation(
        'Changes the members',
        [
          text('members', 'All that shall be members, as id@host:port with commas.', true),
          text('standbys', 'Ids of those that do not vote.'),
          number('epoch', 'Refuse where the members are of another epoch than this.'),
          TIMEOUT,
        ],
        { 200: answer('Every shard has them.') },
        BODY,
      ),
    },
  },
} as const;
