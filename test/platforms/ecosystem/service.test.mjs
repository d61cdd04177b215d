// Runs the service of src/docs/service.md as it stands, in one process and in three.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { afterEach, beforeEach, expect, test } from 'vitest';

const page = readFileSync('node_modules/synod/src/docs/service.md', 'utf8');
const running = new Set();
let home;
let reports;

beforeEach(() => {
  home = mkdtempSync(resolve('service-'));
  writeFileSync(join(home, 'service.mjs'), /```js\n(.*?)```/s.exec(page)[1]);
  reports = 0;
});
afterEach(async () => {
  await Promise.all([...running].map((child) => child.kill('SIGKILL') && once(child, 'exit')));
  rmSync(home, { recursive: true, force: true });
});

function start(settings = {}) {
  const env = { ...process.env, PORT: '0', SESSION_SECRET: 's'.repeat(32), ...settings };
  const child = spawn(process.execPath, ['service.mjs'], { cwd: home, env, stdio: ['ignore', 'pipe', 'inherit'] });
  running.add(child);
  const exited = once(child, 'exit').finally(() => running.delete(child));
  const stop = async () => child.kill('SIGTERM') && (await exited)[0];
  return new Promise((listening, failed) => {
    exited.then(([code]) => failed(new Error(`the service exited with ${code}`)));
    createInterface(child.stdout).on('line', (line) => {
      if (line.includes('report written')) reports += 1;
      const url = /listening at (http:[^"]+)/.exec(line)?.[1];
      if (url !== undefined) listening({ url, stop });
    });
  });
}

/** A browser with one cookie. It resolves with the number of visits, or with the status if that is not 200. */
function browser() {
  let cookie = '';
  return async ({ url }) => {
    const response = await fetch(url, { headers: { cookie, connection: 'close' } });
    if (!response.ok) return response.status;
    cookie = response.headers.get('set-cookie')?.split(';')[0] ?? cookie;
    return (await response.json()).visits;
  };
}

async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

const eventually = (read) => expect.poll(read, { timeout: 30_000 });

test('in development, the session and the rate limit survive a restart', async () => {
  const visit = browser();
  const first = await start({ HOURLY_LIMIT: '3' });
  expect([await visit(first), await visit(first), await first.stop()]).toEqual([1, 2, 0]);
  const second = await start({ HOURLY_LIMIT: '3' });
  expect([await visit(second), await visit(second), await second.stop()]).toEqual([3, 429, 0]);
});

test('three instances share sessions and the job, and answer 503 without a majority', async () => {
  const SYNOD_MEMBERS = (await freePorts(3)).map((port, at) => `${at + 1}@127.0.0.1:${port}`).join(',');
  const node = (id, isFirst) =>
    start({ SYNOD_MEMBERS, SYNOD_ID: `${id}`, SYNOD_DIRECTORY: `node-${id}`, SYNOD_BOOTSTRAP: `${isFirst}` });
  const [one, two, three] = await Promise.all([1, 2, 3].map((id) => node(id, true)));
  const visit = browser();
  await eventually(() => reports).toBe(1);
  expect([await visit(one), await visit(two), await visit(three)]).toEqual([1, 2, 3]);
  expect([await three.stop(), await visit(one)]).toEqual([0, 4]);
  expect([await two.stop(), await visit(one)]).toEqual([0, 503]);
  await node(2, false);
  await eventually(async () => (await fetch(`${one.url}/report`)).status).toBe(200);
  expect([await visit(one), reports]).toEqual([5, 1]);
}, 120_000);
