/** `synod top`: one screen where no terminal reads, and JSON. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { TargetStatus } from '../../../../src/server/http/context.ts';
import { HttpServer } from '../../../../src/server/http/server.ts';
import { runCli } from '../../../support/run-cli.ts';
import { FakeTarget } from '../../engine/fake-target.ts';

const test = suite('cli/commands/top');

test('one screen begins with the verdict; JSON has all of it', async () => {
  const target = new FakeTarget();
  const part = { shard: 0, leader: 1, error: undefined, role: 'follower', commands: 0, snapshot: { ageMs: -1 } };
  const links = [
    { node: 1, state: 'up' },
    { node: 3, state: 'down' },
  ];
  target.state = { id: 2, shards: [part], workers: [], links } as TargetStatus;
  const listen = { host: '127.0.0.1', port: 0 };
  const endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 100, timeoutMs: 1000 });
  try {
    const { code, stdout } = await runCli(['top', '--url', endpoint.url]);
    assert.is(code, 0);
    assert.match(stdout, /^! Serving without node 3\n/);
    const overview = JSON.parse((await runCli(['top', '--json', '--url', endpoint.url])).stdout);
    assert.equal([overview.level, overview.voting, overview.needed], ['warn', 2, 2]);
  } finally {
    await endpoint.close();
  }
  assert.is((await runCli(['top', '--url', 'http://127.0.0.1:1'])).code, 3);
});

test.run();
