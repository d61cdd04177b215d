/** The route table and the readiness rules. server.test.ts tests the handlers. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { HttpExchange } from '../../../../src/server/http/exchange.ts';
import { fullShards, ROUTES, routeOf } from '../../../../src/server/http/routes.ts';
import type { HttpError } from '../../../../src/server/http-error.ts';
import { unreadyShards } from '../../../../src/server/readiness.ts';
import type { ServedStatus } from '../../../../src/server/served-handle.ts';

const test = suite('server/http/routes');

/** The fields of an exchange that `routeOf` reads. */
function exchange(method: string, path: string, type?: string): HttpExchange {
  return { path, mediaType: type ?? '', request: { method } } as unknown as HttpExchange;
}

function statusOf(method: string, path: string, type?: string): number {
  try {
    routeOf(exchange(method, path, type));
    return 200;
  } catch (error) {
    return (error as HttpError).status;
  }
}

test('routes that change state require a POST with a content type that web pages cannot send', () => {
  for (const [path, { method }] of ROUTES) {
    assert.is(
      method,
      ['/propose', '/read', '/transfer', '/snapshot', '/backup', '/members'].includes(path) ||
        /^\/(session|partition|encoded)/.test(path)
        ? 'POST'
        : 'GET',
      path,
    );
    assert.is(statusOf(method, path, 'application/octet-stream'), 200);
    assert.is(statusOf(method, path, 'text/plain'), method === 'POST' ? 415 : 200);
    assert.is(statusOf('DELETE', path, 'application/octet-stream'), 405);
  }
  assert.is(statusOf('GET', '/'), 404);
  assert.is(statusOf('GET', '/constructor'), 404);
});

test('a request with the wrong method gets the list of allowed methods', () => {
  for (const [path, { method }] of ROUTES) {
    try {
      routeOf(exchange('PUT', path));
      assert.unreachable();
    } catch (error) {
      assert.is((error as HttpError).allow, method === 'GET' ? 'GET, HEAD' : 'POST');
    }
  }
});

// A node is ready when every shard has a leader.

const shards = (...leaders: number[]): ServedStatus['shards'] =>
  leaders.map((leader, shard) => ({ shard, leader, error: undefined }));

test("readiness counts a cluster's replicas from 0 and node ids from 1", () => {
  assert.equal(unreadyShards({ shards: shards(0, 2, -1) }), [2]);
  assert.equal(unreadyShards({ id: 3, shards: shards(0, 2, 1) }), [0]);
});

test('a stopped shard is not ready, even if it has a leader', () => {
  const [first] = shards(1);
  assert.equal(unreadyShards({ shards: [{ ...first, shard: 0, leader: 1, error: 'stopped' }] }), [0]);
});

test('a shard with a full disk is reported as rejecting commands, not as lacking a leader', () => {
  const status = { shards: [{ shard: 0, leader: 1, error: undefined, refusal: 'no space' }, ...shards(1)] };
  assert.equal([fullShards(status), unreadyShards(status)], [[0], []]);
});

test.run();
