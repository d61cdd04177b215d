// Runs the service of src/docs/service.md as it stands, from the tarball, in one process and in three.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { EventSource } from 'eventsource';
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';

const page = readFileSync('packed/node_modules/synod/src/docs/service.md', 'utf8');
const running = new Set();
let home;

beforeEach(() => {
  home = mkdtempSync(resolve('packed/service-'));
  for (const [, text, name] of page.matchAll(/```js\n(\/\/ (\S+)\n.*?)```/gs)) writeFileSync(join(home, name), text);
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

/** Resolves with the status of a bid and the body of its response. */
async function bid({ url }, lot, amount) {
  const headers = { 'content-type': 'application/json', connection: 'close' };
  const response = await fetch(`${url}/lots/${lot}`, { method: 'POST', headers, body: JSON.stringify({ amount }) });
  return `${response.status} ${await response.text()}`.trim();
}

/** Follows a lot as a page does. Returns the array to which the prices are added. */
function follow({ url }, lot) {
  const prices = [];
  const source = new EventSource(`${url}/lots/${lot}`);
  source.onmessage = ({ data }) => prices.push(Number(data));
  onTestFinished(() => source.close());
  return prices;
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

test('a low bid learns the minimum, a page follows the price, and an open stream does not delay the shutdown', async () => {
  const service = await start();
  const prices = follow(service, 7);
  await eventually(() => prices).toEqual([0]);
  expect([await bid(service, 7, 5), await bid(service, 7, 5)]).toEqual(['200', '409 {"minimum":6}']);
  expect(await bid(service, encodeURIComponent('x{lot/7}'), 100)).toBe('200');
  await eventually(() => prices).toEqual([0, 5]);
  expect(await bid(service, 7, 6)).toBe('200');
  await eventually(() => prices).toEqual([0, 5, 6]);
  expect(await service.stop()).toBe(0);
}, 60_000);

test('three instances share sessions and prices, and answer 503 without a majority', async () => {
  const SYNOD_MEMBERS = (await freePorts(3)).map((port, at) => `${at + 1}@127.0.0.1:${port}`).join(',');
  const node = (id, isFirst) =>
    start({ SYNOD_MEMBERS, SYNOD_ID: `${id}`, SYNOD_DIRECTORY: `node-${id}`, SYNOD_BOOTSTRAP: `${isFirst}` });
  const [one, two, three] = await Promise.all([1, 2, 3].map((id) => node(id, true)));
  const visit = browser();
  await eventually(() => bid(two, 7, 0)).toBe('409 {"minimum":1}');
  const prices = follow(one, 7);
  await eventually(() => prices).toEqual([0]);
  expect([await visit(one), await visit(two), await visit(three)]).toEqual([1, 2, 3]);
  expect([await three.stop(), await visit(one)]).toEqual([0, 4]);
  expect([await two.stop(), await visit(one)]).toEqual([0, 503]);
  const again = await node(2, false);
  await eventually(() => bid(again, 7, 0)).toBe('409 {"minimum":1}');
  expect([await bid(again, 7, 9), await visit(one)]).toEqual(['200', 5]);
  await eventually(() => prices).toEqual([0, 9]);
}, 120_000);
