/** The OpenAPI description and the server have the same paths, methods, statuses and content types. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RESTORE_PATH } from '../../../../src/api/net/paths.ts';
import { OPENAPI } from '../../../../src/server/http/openapi.ts';
import { ROUTES } from '../../../../src/server/http/routes.ts';
import { DONE, encodeOperation } from '../../../../src/wire/kv/message-commands.ts';
import { OP_RESTORE } from '../../../../src/wire/kv/partition-format.ts';
import { serve } from '../../../support/kv-endpoint.ts';

const BINARY = { 'content-type': 'application/octet-stream' };
/** What a handle of a machine with partitions answers to a drop. */
const PARTITIONED = { routing: { shards: 2, isPartitioned: true }, propose: async () => Uint8Array.of(DONE) };

const test = suite('server/http/openapi');
const STEP = Buffer.from(encodeOperation(OP_RESTORE, [1, 1, 1, 0, 0], Buffer.from('{a}')));

test('every path of the server is described with its method, and no other', () => {
  const described = Object.entries(OPENAPI.paths)
    .filter(([path]) => path !== '/kv/{key}')
    .map(([path, item]) => `${Object.keys(item)} ${path}`);
  const served = [...ROUTES].map(([path, { method }]) => `${method.toLowerCase()} ${path}`);
  assert.equal(described.sort(), served.sort());
  assert.equal(Object.keys(OPENAPI.paths['/kv/{key}']), ['get', 'put', 'delete']);
});

test('the server answers each described operation with a status and a type that are described', async () => {
  const { target, endpoint, url } = await serve();
  const session = { token: '1', lastNumber: 0, propose: async () => new Uint8Array(1), detach() {}, close() {} };
  Object.assign(target, { session: async () => session });
  const controller = new AbortController();
  try {
    for (const [path, item] of Object.entries(OPENAPI.paths)) {
      for (const [method, operation] of Object.entries(item)) {
        const { parameters, responses } = operation as {
          parameters: { name: string; in: string; required: boolean; example?: string }[];
          responses: object;
        };
        const query = new URLSearchParams(
          parameters
            .filter((parameter) => parameter.in === 'query')
            .filter(({ required, example }) => required || example !== undefined)
            .map(({ name, example = '1' }): [string, string] => [name, example]),
        );
        if (path === '/partition/drop') Object.assign(target, PARTITIONED);
        const body =
          method === 'get' || method === 'delete' ? {} : { body: path === RESTORE_PATH ? STEP : 'x', headers: BINARY };
        const at = `${url}${path.replace('{key}', 'a')}?${query}`;
        const { signal } = controller;
        const response = await fetch(at, { method: method.toUpperCase(), signal, ...body });
        const expected = (responses as Record<string, { content: object }>)[response.status];
        assert.ok(expected, `${method} ${path}: ${response.status}`);
        const type = (response.headers.get('content-type') ?? '').split(';')[0] as string;
        assert.equal(Object.keys(expected.content), [type], path);
      }
    }
  } finally {
    controller.abort();
    await endpoint.close(10);
  }
});

test('every operation has its own id, and every body a schema', () => {
  const operations = Object.values(OPENAPI.paths).flatMap((item) => Object.values(item));
  assert.is(new Set(operations.map(({ operationId }) => operationId)).size, operations.length);
  for (const { operationId, responses } of operations) {
    const bodies = Object.values(responses as Record<string, { content?: object }>).flatMap(({ content = {} }) =>
      Object.values(content),
    );
    assert.ok(
      bodies.every((body) => 'schema' in body),
      operationId,
    );
  }
});

test.run();
