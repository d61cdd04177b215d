/** The examples of client.md and http.md, run as written: the client's program, through the manual's nginx. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { serve } from '../../support/kv-endpoint.ts';
import { hasNginx, startNginx } from '../../support/nginx.ts';

const ROOT = fileURLToPath(new URL('../../../../', import.meta.url));
const test = suite('integration/examples/remote-manual');

const blockOf = (page: string, language: string): string =>
  readFileSync(join(ROOT, 'src/docs', page), 'utf8')
    .split(`\`\`\`${language}\n`)[1]
    .split('```')[0];

async function runClientProgram(url: string): Promise<void> {
  const args = ['--input-type=module', '-e', blockOf('client.md', 'js')];
  const options = { cwd: ROOT, env: { ...process.env, SYNOD_URL: url } };
  assert.is((await promisify(execFile)(process.execPath, args, options)).stdout, 'hello\n');
}

const withNginx = hasNginx() ? test : test.skip;

test("the client's program works without a proxy", async () => {
  const { endpoint } = await serve();
  try {
    await runClientProgram(endpoint.url);
  } finally {
    await endpoint.close(10);
  }
});

withNginx("the client's program and an event stream work through the manual's nginx", async () => {
  const { endpoint } = await serve();
  const site = blockOf('http.md', 'nginx').replace(':7200', `:${endpoint.address.port}`);
  await using nginx = await startNginx((port) => site.replace(':8080', `:${port}`));
  try {
    const url = `${nginx.url}/synod`;
    const response = await fetch(`${url}/watch?prefix=greet`);
    await runClientProgram(url);
    let text = '';
    for await (const chunk of response.body as unknown as AsyncIterable<Uint8Array>) {
      text += Buffer.from(chunk).toString();
      if (text.includes('hello')) break;
    }
    assert.match(text, /event: put\ndata: \{"key":"greeting"/);
    for (const key of ['https://a.org/x', 'a/x/../b', 'a b?c#%2F+é']) {
      const path = `/kv/${encodeURIComponent(key)}`;
      await (await fetch(`${url}${path}?ttlMs=600000`, { method: 'PUT', body: key })).text();
      assert.is(await (await fetch(endpoint.url + path)).text(), key);
    }
  } finally {
    await endpoint.close(10);
  }
});

withNginx("the manual's nginx applies a write once if its node dies before the response", async () => {
  const { endpoint } = await serve();
  const { port } = endpoint.address;
  let deaths = 0;
  const hadKey: boolean[] = [];
  const dying = createServer((near) => {
    const far = near.on('error', () => {}).pipe(connect(port, '127.0.0.1'));
    near.once('data', (head) => hadKey.push(/^idempotency-key:/im.test(String(head))));
    far.once('data', () => {
      deaths += 1;
      near.resetAndDestroy();
      far.destroy();
    });
  });
  await once(dying.listen(0, '127.0.0.1'), 'listening');
  const servers = `:${(dying.address() as AddressInfo).port} max_fails=0; server 127.0.0.1:${port} backup`;
  const site = blockOf('http.md', 'nginx').replace(':7200', servers);
  await using nginx = await startNginx((own) => site.replace(':8080', `:${own}`));
  const send = async (method: string, headers: Record<string, string>): Promise<Response> => {
    const response = await fetch(`${nginx.url}/synod/kv/owner`, { method, headers });
    await response.text();
    assert.is(response.status, 200, `${method} with ${Object.keys(headers)}`);
    return response;
  };
  try {
    const created = await send('PUT', { 'if-none-match': '*' });
    const swap = { 'if-match': String(created.headers.get('etag')), 'idempotency-key': 'own' };
    const [swapped, repeated] = [await send('PUT', swap), await send('PUT', swap)];
    assert.is(repeated.headers.get('etag'), swapped.headers.get('etag'), "the caller's key is kept");
    await send('DELETE', {});
    await send('PUT', {});
    assert.is(deaths, 5);
    assert.equal(hadKey, [true, true, true, true, false], 'a plain PUT leaves no key in memory');
  } finally {
    dying.close();
    await endpoint.close(10);
  }
});

withNginx("the manual's nginx keeps serving while the nodes restart one after the other", async () => {
  const { endpoint } = await serve();
  let restarting = 0;
  const nodes = [0, 1].map((index) =>
    createServer((near) => {
      near.on('error', () => {});
      if (index === restarting) near.resetAndDestroy();
      else near.pipe(connect(endpoint.address.port, '127.0.0.1').on('error', () => {})).pipe(near);
    }).listen(0, '127.0.0.1'),
  );
  await Promise.all(nodes.map((node) => once(node, 'listening')));
  const site = blockOf('http.md', 'nginx').replace(/server 127\.0\.0\.1:7200.*/, (line) =>
    nodes.map((node) => line.replace(':7200', `:${(node.address() as AddressInfo).port}`)).join('\n'),
  );
  await using nginx = await startNginx((own) => site.replace(':8080', `:${own}`));
  try {
    for (restarting of [0, 0, 1, 1]) {
      const response = await fetch(`${nginx.url}/synod/kv/key`, { method: 'PUT' });
      await response.text();
      assert.is(response.status, 200);
    }
  } finally {
    for (const node of nodes) node.close();
    await endpoint.close(10);
  }
});

test.run();
