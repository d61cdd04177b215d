/** What a machine session sends, as seen by a scripted node. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/client.ts';

const test = suite('unit/client/machine-session');

test('a command and its repetition keep their bytes if the caller reuses the buffer', async () => {
  const bodies: string[] = [];
  const node = createServer(async (request, response) => {
    const body = String(Buffer.concat(await request.toArray()));
    if (!request.url?.startsWith('/session/propose')) response.end('{"token":"t","lastApplied":0}');
    else response.writeHead(bodies.push(body) === 1 ? 502 : 200).end();
  }).listen(0, '127.0.0.1');
  try {
    await once(node, 'listening');
    await using client = openClient({ url: `http://127.0.0.1:${(node.address() as AddressInfo).port}`, timeoutMs: 0 });
    const session = await client.machineSession();
    const buffer = Buffer.from('pay ann');
    const reply = session.propose(1, buffer);
    buffer.write('pay bob');
    await reply;
    assert.equal(bodies, ['pay ann', 'pay ann']);
  } finally {
    node.close();
  }
});

test.run();
