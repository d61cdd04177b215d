/** The level that clients and nodes announce to each other, and nodes of other releases. */
import { rejects } from 'node:assert';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { type ClientRequest, createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { mock } from 'node:test';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PROTOCOL_LEVEL } from '../../../src/base/rules.ts';
import { openClient } from '../../../src/client/client.ts';
import { RespServer } from '../../../src/server/resp/server.ts';
import { kv } from '../../../src/store/open.ts';
import type { NodeHello } from '../../../src/wire/resp-runs.ts';
import { serve } from '../../support/kv-endpoint.ts';

const test = suite('client, protocol level');

/** Writes a key to a node whose hello is changed by `change`. */
async function putAt(change: (hello: NodeHello) => object): Promise<void> {
  const { hello } = RespServer.prototype;
  const changed = mock.method(RespServer.prototype, 'hello', function (this: RespServer) {
    return change(hello.call(this));
  });
  const { url, endpoint } = await serve();
  try {
    await using client = openClient({ url, timeoutMs: 60_000 });
    await kv(client).put('key', 'value');
  } finally {
    changed.mock.restore();
    await endpoint.close(10);
  }
}

test('a client and a node announce the level 7', async () => {
  const [ofClient, ofNode] = [new Set(), new Set()];
  const note = (message: unknown) =>
    ofClient.add((message as { request: ClientRequest }).request.getHeader('synod-level'));
  subscribe('http.client.request.start', note);
  await putAt((hello) => ofNode.add(hello.level) && hello).finally(() =>
    unsubscribe('http.client.request.start', note),
  );
  assert.equal([[...ofClient], [...ofNode]], [[7], [7]]);
});

const OUTDATED = {
  code: 'ERR_SYNOD_CONFIG',
  message: /earlier release of Synod than this client\. Upgrade the nodes first/,
};

test('a node of a later release is used, and one of an earlier release is refused with the step', async () => {
  await putAt((hello) => ({ ...hello, level: 8 }));
  for (const level of [6, undefined])
    await rejects(
      putAt((hello) => ({ ...hello, level })),
      OUTDATED,
    );
});

test('over plain HTTP, a node of the previous release is refused too', async () => {
  const older = createServer((_, response) => response.end(`{"shards":1,"level":${PROTOCOL_LEVEL - 1}}`)).listen(
    0,
    '127.0.0.1',
  );
  await once(older, 'listening');
  await using client = openClient({ url: `http://127.0.0.1:${(older.address() as AddressInfo).port}` });
  await rejects(kv(client).put('key', 'value'), OUTDATED).finally(() => older.close());
});

test('GET /routing tells a client the level of the node, and other callers only the routing', async () => {
  const { url, endpoint } = await serve();
  const levelFor = async (level?: string): Promise<number | undefined> => {
    const response = await fetch(`${url}/routing`, { headers: level === undefined ? {} : { 'synod-level': level } });
    return ((await response.json()) as Partial<NodeHello>).level;
  };
  const levels = [undefined, `${PROTOCOL_LEVEL - 1}`, `${PROTOCOL_LEVEL}`];
  const answers = await Promise.all(levels.map(levelFor)).finally(() => endpoint.close(10));
  assert.equal(answers, [undefined, PROTOCOL_LEVEL, PROTOCOL_LEVEL]);
});

test.run();
