/** The examples of client.md and http.md, run as written: the client's program, through the manual's nginx. */
import { execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { serve } from '../support/kv-endpoint.ts';
import { until } from '../support/until.ts';

const ROOT = fileURLToPath(new URL('../../../', import.meta.url));
const test = suite('integration/remote-manual');

const blockOf = (page: string, language: string): string =>
  readFileSync(join(ROOT, 'src/docs', page), 'utf8')
    .split(`\`\`\`${language}\n`)[1]
    .split('```')[0];

async function freePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return port;
}

test("the client's program and an event stream work through the manual's nginx", async () => {
  if (spawnSync('nginx', ['-v']).error !== undefined) return console.log('skipped: nginx is not installed');
  const { endpoint } = await serve();
  const [home, port] = [mkdtempSync(join(tmpdir(), 'synod-nginx-')), await freePort()];
  const site = blockOf('http.md', 'nginx').replace(':7200', `:${endpoint.address.port}`).replace(':8080', `:${port}`);
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
  const config = `daemon off; master_process off; pid pid; events {} http { access_log off; ${paths.join('')} ${site} }`;
  writeFileSync(join(home, 'nginx.conf'), config);
  const nginx = spawn('nginx', ['-p', home, '-c', 'nginx.conf', '-e', 'stderr'], { stdio: 'inherit' });
  const exited = once(nginx, 'exit');
  try {
    const url = `http://127.0.0.1:${port}/synod`;
    await until(() =>
      fetch(`${url}/healthz`).then(
        ({ ok }) => ok,
        () => false,
      ),
    );
    const response = await fetch(`${url}/watch?prefix=greet`);
    const args = ['--input-type=module', '-e', blockOf('client.md', 'js')];
    const options = { cwd: ROOT, env: { ...process.env, SYNOD_URL: url } };
    assert.is((await promisify(execFile)(process.execPath, args, options)).stdout, 'hello\n');
    let text = '';
    for await (const chunk of response.body as unknown as AsyncIterable<Uint8Array>) {
      text += Buffer.from(chunk).toString();
      if (text.includes('hello')) break;
    }
    assert.match(text, /event: put\ndata: \{"key":"greeting"/);
  } finally {
    nginx.kill('SIGKILL');
    await Promise.all([exited, endpoint.close(10)]);
    rmSync(home, { recursive: true });
  }
});

test.run();
