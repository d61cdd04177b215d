import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openCluster } from '../../../../src/index.ts';
import { Authorizer, digestOf } from '../../../../src/server/auth.ts';
import { HttpServer } from '../../../../src/server/http/server.ts';
import { encodeUpgrade } from '../../../../src/wire/kv/encode.ts';
import { keyOfKvCommand, kv } from '../../../../src/wire/kv/single-key.ts';
import { serve } from '../../../support/kv-endpoint.ts';

function post(url: string, body: Uint8Array = new Uint8Array(0), role = 'write'): Promise<Response> {
  const headers = { 'content-type': 'application/octet-stream', authorization: `Bearer ${role}` };
  return fetch(url, { method: 'POST', headers, body });
}

const test = suite('server/http/session-routes');

test('session outcomes map to HTTP statuses, and the read role cannot open a session', async () => {
  await using target = await openCluster({ durability: 'memory', replicas: 1, shards: 2 });
  const access = new Authorizer(
    (['read', 'write'] as const).map((role) => ({ name: role, role, token: digestOf(role) })),
    '',
  );
  const listen = { host: '127.0.0.1', port: 0 };
  const endpoint = await HttpServer.open({
    target,
    listen,
    access,
    payloadBytesMax: 100,
    timeoutMs: 60_000,
    keyOfCommand: keyOfKvCommand,
  });
  try {
    const status = async (path: string, body?: Uint8Array, role?: string) =>
      (await post(`${endpoint.url}/session${path}`, body, role)).status;
    const { token } = (await (await post(`${endpoint.url}/session?key=a`)).json()) as { token: string };
    const send = (number: number, key = 'a') => status(`/propose?token=${token}&number=${number}`, kv.increment(key));
    assert.equal([await send(1), await send(1), await send(2), await send(1)], [200, 200, 200, 409]);
    const elsewhere = [...'bcdefgh'].find((key) => target.shardOf(key) !== target.shardOf('a'));
    assert.equal(
      [await send(0), await send(4), await send(3, elsewhere), await send(3, 'a'.repeat(200))],
      [400, 400, 400, 413],
    );
    assert.equal(
      [await status(''), await status('?token=x'), await status('?token=synod-session.0.1')],
      [400, 400, 410],
    );
    assert.is(await status(`/propose?token=${token}&number=3`, encodeUpgrade()), 200, 'all replicas know it');
    for (const path of ['', '/propose', '/close'])
      assert.is(await status(`${path}?token=${token}&number=3`, undefined, 'read'), 403);
    assert.is(await status(`/close?token=${token}`), 202);
  } finally {
    await endpoint.close(10);
  }
});

test('a reply that arrives after its request timed out is returned to the repeated request', async () => {
  const { target, endpoint, url } = await serve();
  const pending: ((reply: Uint8Array) => void)[] = [];
  const session = { lastNumber: 0, propose: () => new Promise((resolve) => pending.push(resolve)), detach() {} };
  Object.assign(target, { session: async () => session });
  try {
    assert.is((await post(`${url}/session/propose?token=t&number=1&timeout=1`)).status, 504);
    pending[0](Buffer.from('late'));
    assert.is(await (await post(`${url}/session/propose?token=t&number=1`)).text(), 'late');
    assert.is(pending.length, 1);
  } finally {
    await endpoint.close(10);
  }
});

test.run();
