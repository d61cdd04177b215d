/** The level that clients and nodes announce to each other, and nodes of other releases. */
import { rejects } from 'node:assert';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { ClientRequest } from 'node:http';
import { mock } from 'node:test';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { NodeHello } from '../../../../src/api/wire/resp-runs.ts';
import { openClient } from '../../../../src/client/remote/client.ts';
import { RespServer } from '../../../../src/server/resp/server.ts';
import { kv } from '../../../../src/store/open.ts';
import { serve } from '../../../support/kv-endpoint.ts';

const test = suite('client/remote, protocol level');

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

test('a client and a node announce the level 5', async () => {
  const [ofClient, ofNode] = [new Set(), new Set()];
  const note = (message: unknown) =>
    ofClient.add((message as { request: ClientRequest }).request.getHeader('synod-level'));
  subscribe('http.client.request.start', note);
  await putAt((hello) => ofNode.add(hello.level) && hello).finally(() =>
    unsubscribe('http.client.request.start', note),
  );
  assert.equal([[...ofClient], [...ofNode]], [[5], [5]]);
});

test('a node of the previous release is used, and a recognizably older one is refused with the step', async () => {
  await putAt((hello) => ({ ...hello, level: undefined, cluster: { name: 'orders', id: 1, origins: [] } }));
  await rejects(
    putAt((hello) => ({ ...hello, level: undefined, cluster: undefined })),
    { code: 'ERR_SYNOD_CONFIG', message: /runs a release of Synod before 0\.12\. Upgrade the nodes first\./ },
  );
});

test.run();
