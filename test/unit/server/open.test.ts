/** A node's settings decide whether, where and how its endpoint answers. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { NodeEndpoint } from '../../../src/api/net/endpoints.ts';
import { type NodeOptions, validateNodeOptions } from '../../../src/config/index.ts';
import { openNodeEndpoint } from '../../../src/server/open.ts';
import { FakeTarget } from '../handles/fake-target.ts';

const test = suite('server/open');

function open(options: NodeOptions): Promise<NodeEndpoint | undefined> {
  const config = validateNodeOptions({ id: 1, members: '1@127.0.0.1:7101', durability: 'memory', ...options });
  return openNodeEndpoint(new FakeTarget(), config, () => {});
}

test('no endpoint is opened without a listen address', async () => {
  assert.is(await open({}), undefined);
});

test('a loopback endpoint uses plain HTTP even if certificates are configured', async () => {
  const tls = { ca: '/nowhere/ca', cert: '/nowhere/cert', key: '/nowhere/key' };
  for (const options of [{}, { tls }]) {
    const endpoint = (await open({ client: { listen: 0 }, ...options })) as NodeEndpoint;
    assert.match(endpoint.url, /^http:\/\/127\.0\.0\.1:\d+$/);
    assert.is((await fetch(`${endpoint.url}/healthz`)).status, 200);
    await endpoint.close(100);
  }
});

test('an endpoint beyond loopback loads the certificates, unless it is configured as insecure', async () => {
  const tls = { ca: '/nowhere/ca', cert: '/nowhere/cert', key: '/nowhere/key' };
  await open({ client: { listen: '0.0.0.0:0' }, tls }).then(
    () => assert.unreachable(),
    (error: Error) => assert.match(error.message, /nowhere.*ENOENT/),
  );
  const endpoint = (await open({ client: { listen: '0.0.0.0:0', insecure: true } })) as NodeEndpoint;
  await endpoint.close(100);
});

test.run();
