/** The table of paths: methods, and what a request of the wrong kind gets. server.test.ts tests the handlers. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { TargetStatus } from '../../../../src/server/http/context.ts';
import type { HttpError, HttpExchange } from '../../../../src/server/http/exchange.ts';
import { fullShards, ROUTES, routeOf, unreadyShards } from '../../../../src/server/http/routes.ts';

const test = suite('endpoint-routes');

/** As much of an exchange as choosing a route looks at. */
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

test('whatever changes something is a POST of the type that no web page sends', () => {
  for (const [path, { method }] of ROUTES) {
    assert.is(
      method,
      ['/propose', '/read', '/transfer', '/snapshot', '/backup', '/members'].includes(path) ||
        path.startsWith('/session')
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

test('another method is told which ones the path takes', () => {
  for (const [path, { method }] of ROUTES) {
    try {
      routeOf(exchange('PUT', path));
      assert.unreachable();
    } catch (error) {
      assert.is((error as HttpError).allow, method === 'GET' ? 'GET, HEAD' : 'POST');
    }
  }
});

// Readiness is a leader for every shard.

const shards = (...leaders: number[]): TargetStatus['shards'] =>
  leaders.map((leader, shard) => ({ shard, leader, error: undefined }));

test('a cluster counts replicas from 0, a node counts nodes from 1', () => {
  assert.equal(unreadyShards({ shards: shards(0, 2, -1) }), [2]);
  assert.equal(unreadyShards({ id: 3, shards: shards(0, 2, 1) }), [0]);
});

test('a shard that stopped is not ready, whoever led it', () => {
  const [first] = shards(1);
  assert.equal(unreadyShards({ shards: [{ ...first, shard: 0, leader: 1, error: 'stopped' }] }), [0]);
});

test('a shard without room takes no commands, and still answers', () => {
  const status = { shards: [{ shard: 0, leader: 1, error: undefined, refusal: 'no space' }, ...shards(1)] };
  assert.equal([fullShards(status), unreadyShards(status)], [[0], []]);
});

test.run();
