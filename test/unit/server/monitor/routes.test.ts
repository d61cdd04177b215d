import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { DashboardView, Order } from '../../../../src/api/status/overview.ts';
import { HttpServer } from '../../../../src/server/http/server.ts';
import { monitorRoutes, PAGE_PATHS, pageFile } from '../../../../src/server/monitor/routes.ts';
import type { ServedHandle } from '../../../../src/server/served-handle.ts';
import { SCENES, watchScene } from '../../../support/monitor-scenes.ts';

const target = { status: () => ({ id: 1, shards: [] }), metrics: () => 'synod_up 1\n' } as unknown as ServedHandle;
const listen = { host: '127.0.0.1', port: 0 };

const test = suite('server/monitor/routes');

function serving(obey?: (order: Order) => void): Promise<HttpServer> {
  const routes = monitorRoutes(watchScene(SCENES['healthy'] ?? {}, Date.now()), obey);
  return HttpServer.open({ target, listen, payloadBytesMax: 64, timeoutMs: 1000, routes });
}

test('the monitor serves the page, its data and the probes, but no commands or transfers', async () => {
  const endpoint = await serving();
  try {
    for (const path of ['/', '/app.js', '/healthz', '/readyz', '/status', '/metrics']) {
      assert.is((await fetch(endpoint.url + path)).status, 200, path);
    }
    for (const path of ['/propose?key=a', '/transfer?shard=0&to=1', '/orders']) {
      assert.is((await fetch(endpoint.url + path, { method: 'POST' })).status, 404, path);
    }
    const { now, past } = (await (await fetch(`${endpoint.url}/view`)).json()) as DashboardView;
    assert.equal([now.title, past.rate.at(-1)], ['Serving', now.rate]);
  } finally {
    await endpoint.close(0);
  }
});

test('an action of the demo is either fully valid or rejected', async () => {
  const orders: Order[] = [];
  const endpoint = await serving((order) => orders.push(order));
  const order = (body: string, type = 'application/octet-stream') =>
    fetch(`${endpoint.url}/orders`, { method: 'POST', headers: { 'content-type': type }, body });
  try {
    assert.is((await order('{"kind":"kill","node":2}')).status, 202);
    assert.is((await order('{"kind":"transfer","shard":1,"node":0,"more":1}')).status, 202);
    assert.is((await order('{"kind":"cut","node":1,"other":0}')).status, 202);
    for (const body of [
      '{"kind":"join","node":1}',
      '',
      '[]',
      'null',
      '{"kind":"kill"}',
      '{"kind":"kill","node":-1}',
      '{"kind":"transfer","node":1}',
    ]) {
      assert.is((await order(body)).status, 400, body);
    }
    assert.is((await order('{"kind":"kill","node":2}', 'text/plain')).status, 415);
    assert.equal(orders, [
      { kind: 'kill', node: 2 },
      { kind: 'transfer', node: 0, shard: 1 },
      { kind: 'cut', node: 1, other: 0 },
    ]);
  } finally {
    await endpoint.close(0);
  }
});

test('every file that the page names is served, and no other', () => {
  const html = new TextDecoder().decode(pageFile('/')?.content);
  const named = [...html.matchAll(/(?:src|href)="([\w-]+\.\w+)"/g)].map((match) => `/${match[1]}`);
  assert.ok(named.length > 0 && named.every((path) => PAGE_PATHS.includes(path)), named.join(' '));
  for (const path of PAGE_PATHS) {
    const { type, content } = pageFile(path) ?? { type: '', content: new Uint8Array() };
    assert.ok(content.length > 0, path);
    if (!type.startsWith('text/javascript')) continue;
    const imports = [...new TextDecoder().decode(content).matchAll(/from '\.(\/[\w-]+\.js)'/g)].map(
      (match) => match[1],
    );
    for (const other of imports) assert.ok(PAGE_PATHS.includes(other as string), `${path} imports ${other}`);
  }
  assert.is(pageFile('/../package.json'), undefined);
});

test('the page is small', () => {
  const bytes = PAGE_PATHS.reduce((sum, path) => sum + (pageFile(path)?.content.length ?? 0), 0);
  assert.ok(bytes < 60_000, `${bytes} bytes`);
});

test.run();
