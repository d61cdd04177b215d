/**
 * `npm run verify -- shop [FOLDER]`: copies the example project out of the installed package as its README says, and runs
 * its three commands. It uses the page in real browsers, also through a failover, an outage and a proxy. FOLDER gets
 * screenshots.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Locator, Page, Route } from 'playwright-core';
import type { NodeStatus } from '../../../src/index.ts';
import { sendMalformedRequests } from '../../support/malformed-requests.ts';
import { launchChromium } from './browser.ts';
import { behindHttps } from './https-proxy.ts';
import { install, pack, run } from './kit.ts';

/** The example uses nine ports from this one on. */
const PORT = 19_300;
const DESKTOP = { width: 1100, height: 720 };
const PHONE = { width: 360, height: 740 };

/** Computes the lowest contrast ratio of any text in the page, as WCAG defines it. */
const LOWEST_CONTRAST = `{
  const channels = (color) => color.match(/[\\d.]+/g).map(Number);
  const paperOf = (element) => {
    const [red, green, blue, alpha = 1] = channels(getComputedStyle(element).backgroundColor);
    const below = alpha === 1 ? [0, 0, 0] : paperOf(element.parentElement);
    return [red, green, blue].map((value, i) => value * alpha + below[i] * (1 - alpha));
  };
  const light = (color) =>
    [0.2126, 0.7152, 0.0722].reduce((sum, weight, i) => sum + weight * ((color[i] / 255 + 0.055) / 1.055) ** 2.4, 0.05);
  Math.min(...[...document.querySelectorAll('h1, h2, p, th, td, button')].map((element) => {
    const ratio = light(channels(getComputedStyle(element).color)) / light(paperOf(element));
    return Math.max(ratio, 1 / ratio);
  }));
}`;

const [screenshots] = process.argv.slice(2);
const folder = mkdtempSync(join(tmpdir(), 'synod-shop-'));
const project = join(folder, 'shop');
const browser = await launchChromium();
const pageErrors: Error[] = [];

interface Shops {
  /** One page for each node, in the order of their ids. */
  pages: Page[];
  /** Kills a node, or starts it again. */
  toggle(id: number): void;
}

/** Runs a script of the project until `use` ends, and then stops it while its pages are open. */
async function withShops(
  script: string,
  count: number,
  use: (shops: Shops) => Promise<void>,
  killsFirst = false,
): Promise<void> {
  const env = { ...process.env, PORT: `${PORT}`, NODE_OPTIONS: '--max-old-space-size=200' };
  const child = spawn('npm', ['run', script], { cwd: project, env, stdio: ['pipe', 'pipe', 'inherit'] });
  const exited = once(child, 'exit');
  const context = await browser.newContext({ viewport: DESKTOP });
  context.on('weberror', (error) => pageErrors.push(error.error()));
  let main: number | undefined;
  let streamed: Promise<string> | undefined;
  try {
    let started = 0;
    if (killsFirst) child.stdin.write('1\n');
    for await (const line of createInterface(child.stdout)) {
      if (line === 'Node 1 has stopped.') {
        assert.ok(killsFirst, 'node 1 starts');
        killsFirst = false;
        child.stdin.write('1\n');
      }
      const pid = /^The shop is at .* \(process (\d+)\)/.exec(line)?.[1];
      if (pid === undefined) continue;
      main = Number(count === 1 ? pid : run(folder, 'ps', '-o', 'ppid=', '-p', pid));
      if (++started === count) break;
    }
    child.stdout.resume();
    assert.equal(started, count);
    const pages = await Promise.all(Array.from({ length: count }, () => context.newPage()));
    for (const [i, page] of pages.entries()) await page.goto(`http://127.0.0.1:${PORT + i}`);
    const events = await fetch(`http://127.0.0.1:${PORT}/events`);
    assert.equal(events.headers.get('x-accel-buffering'), 'no');
    if (count === 1) streamed = events.text();
    else await events.body?.cancel();
    await use({ pages, toggle: (id) => child.stdin.write(`${id}\n`) });
  } finally {
    if (main !== undefined) process.kill(main, 'SIGTERM');
  }
  assert.deepEqual(await exited, [0, null], 'the shops close although their pages are open');
  // Some proxies pass on the end of a stream, but not its abort, at which this would reject.
  await streamed;
  await context.close();
}

const orderButton = (page: Page, sku: string) => page.getByRole('row', { name: RegExp(`^${sku}`) }).getByRole('button');
const payButton = (page: Page, item: string) =>
  page.getByRole('row', { name: item }).getByRole('button', { name: /Pay|Waiting/ });
const expectRow = (page: Page, name: string) => page.getByRole('row', { name }).waitFor();
const expectText = (page: Page, text: string | RegExp) => page.getByRole('status').getByText(text).waitFor();
const expectNotice = (page: Page, text: string, timeout = 30_000) =>
  page.getByRole('log').getByText(text, { exact: true }).first().waitFor({ timeout });
const expectIdle = (page: Page) => page.locator('[aria-busy]').waitFor({ state: 'detached' });
const expectFocus = async (element: Locator) =>
  assert.equal(await element.and(element.page().locator(':focus')).count(), 1);

/** Sends a request as another customer, and returns its status. */
async function put(page: Page, id: string, data: object, suffix = ''): Promise<number> {
  return (await page.request.put(`${page.url()}orders/${encodeURIComponent(id)}${suffix}`, { data })).status();
}

/** Pays the open orders, so that none expires during a later check. */
async function payAll(page: Page): Promise<void> {
  const orders = (await (await page.request.get(`${page.url()}orders`)).json()) as { key: string }[];
  for (const { key } of orders) assert.equal(await put(page, key.slice('order:'.length), {}, '/payment'), 200);
  await page.waitForFunction(
    "[...document.querySelectorAll('#articles tr')].every((row) => row.cells[2].textContent === '0')",
  );
  await page.getByRole('button', { name: 'Clear closed' }).click({ force: true });
  await page.locator('#orders tr').first().waitFor({ state: 'detached' });
}

async function clickAround(button: Locator, meanwhile: () => Promise<void>): Promise<void> {
  await button.hover();
  await button.page().mouse.down();
  await meanwhile();
  await button.page().mouse.up();
}

async function checkLooks(page: Page, state: string): Promise<void> {
  for (const size of [PHONE, DESKTOP])
    for (const colorScheme of ['dark', 'light'] as const) {
      const name = `${state}-${size.width}-${colorScheme}`;
      await page.setViewportSize(size);
      await page.emulateMedia({ colorScheme });
      if (screenshots !== undefined) await page.screenshot({ path: join(screenshots, `${name}.png`), fullPage: true });
      const right = await page.evaluate("document.querySelector('table').getBoundingClientRect().right");
      assert.ok(Number(right) < size.width, `${name}: the table ends at ${right}`);
      assert.equal(await page.evaluate('document.documentElement.scrollWidth > innerWidth'), false, name);
      const contrast = Number(await page.evaluate(LOWEST_CONTRAST));
      assert.ok(contrast >= 4.5, `${name}: the contrast is ${contrast}`);
    }
}

async function checkRequests(page: Page): Promise<void> {
  const lamps = (id: string, units: number) => put(page, id, { sku: 'lamp', units });
  assert.deepEqual([await lamps('a', 2), await lamps('a', 2), await lamps('a', 3)], [200, 200, 409]);
  assert.deepEqual([await lamps('b', 19), await lamps('c', -1), await lamps('{order:a}', 1)], [409, 400, 400]);
  assert.deepEqual(
    [await put(page, 'd', { sku: '{page}', units: 1 }), await put(page, 'd', {}, '/payment')],
    [409, 409],
  );
  assert.equal((await page.request.get(`${page.url()}orders/d`)).status(), 404);
  await expectRow(page, 'lamp 18 2 0');
  await payAll(page);
}

/** The subscriptions of these pipelined requests would need several times the heap that `withShops` allows. */
async function checkMalformed(page: Page): Promise<void> {
  await sendMalformedRequests(PORT, ['GET /events', 'PUT /orders/z', 'PUT /orders/z/payment']);
  for (let i = 0; i < 40; i++) {
    const socket = connect(PORT, '127.0.0.1');
    socket.write('GET /events HTTP/1.1\r\nhost: a\r\n\r\n'.repeat(1000));
    await once(socket, 'data');
    socket.destroy();
  }
  await page.reload();
  await expectRow(page, 'lamp 18 0 2');
}

async function checkChangingRows(page: Page): Promise<void> {
  await clickAround(orderButton(page, 'chair'), async () => {
    await put(page, 'first', { sku: 'chair', units: 2 });
    await expectRow(page, 'chair 18 2 0');
  });
  await expectRow(page, 'chair 17 3 0');
  await put(page, 'last', { sku: 'chair', units: 3 });
  await expectRow(page, '3 × chair');
  await expectRow(page, '1 × chair (yours)');
  // Another visitor pays the first order while the mouse rests on the second.
  await payButton(page, '1 × chair').hover();
  await put(page, 'first', {}, '/payment');
  await page.getByRole('row', { name: '2 × chair' }).getByRole('button', { name: 'Closed', disabled: true }).waitFor();
  await page.mouse.down();
  await page.mouse.up();
  await expectRow(page, 'chair 14 3 3');
  if (screenshots !== undefined) await page.screenshot({ path: join(screenshots, 'closed.png') });
  await page.getByRole('button', { name: 'Clear closed' }).click();
  await page.getByRole('row', { name: '1 × chair' }).waitFor({ state: 'detached' });

  await orderButton(page, 'chair').focus();
  for (const stock of ['13 4 3', '12 5 3']) {
    await page.keyboard.press('Enter');
    await expectRow(page, `chair ${stock}`);
    await expectIdle(page);
  }
  await payButton(page, '3 × chair').focus();
  await put(page, 'rest', { sku: 'chair', units: 12 });
  await expectRow(page, 'chair 0 17 3 Sold out');
  await expectFocus(payButton(page, '3 × chair'));
  assert.ok(await orderButton(page, 'chair').isDisabled());
  await checkLooks(page, 'sold-out');
  await payAll(page);
}

async function checkRepetitions(page: Page): Promise<void> {
  const urls: string[] = [];
  // The first request takes effect, but its answer is lost. The visitor clicks again meanwhile.
  await page.route('**/orders/*', async (route) => {
    if (route.request().method() === 'GET' || urls.push(route.request().url()) > 1) return route.continue();
    await route.fetch();
    await orderButton(page, 'desk').getByText('Waiting').click();
    await route.abort();
  });
  await orderButton(page, 'desk').click();
  await expectNotice(page, 'desk: Reserved for you.');
  // The second half of a double click may arrive after the answer to the first.
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  await expectIdle(page);
  assert.deepEqual(urls, [urls[0], urls[0]]);
  await page.unrouteAll();
  await payButton(page, '1 × desk').click();
  await expectRow(page, 'desk 19 0 1');
  await expectNotice(page, 'desk: Paid.');
}

async function checkTabs(page: Page): Promise<void> {
  const tabs: Page[] = [];
  for (let i = 0; i < 10; i++) {
    tabs.push(await page.context().newPage());
    await tabs[i].goto(page.url());
    await expectRow(tabs[i], 'desk 19 0 1');
  }
  await orderButton(tabs[9], 'desk').click();
  for (const tab of tabs) {
    assert.equal(await tab.evaluate('document.visibilityState'), 'visible');
    await expectRow(tab, 'desk 18 1 1');
  }
  await page.close();
  await payButton(tabs[0], '1 × desk').click();
  await expectRow(tabs[9], 'desk 18 0 2');
  for (const tab of tabs.slice(1)) await tab.close();

  const [tab] = tabs;
  await tab.addInitScript('delete window.SharedWorker');
  await tab.reload();
  await expectRow(tab, 'desk 18 0 2');
  // The shop's own refusal quotes the caller's text.
  const postData = { sku: '<img src=x>', units: 1 };
  await tab.route('**/orders/*', (route) => route.continue({ postData }));
  await orderButton(tab, 'desk').click();
  await expectNotice(tab, 'desk: The shop has no article "<img src=x>".');
}

/** Waits until the pages name a leader other than `former`, and returns its id. */
async function agreedLeader(pages: Page[], ids: number[], former = 0): Promise<number> {
  for (const id of ids)
    await expectText(pages[id - 1], RegExp(`^Node ${id} serves this page.\\sNode [^${former}] leads`));
  const { shards } = (await (await fetch(`http://127.0.0.1:${PORT + 2 + ids[0]}/status`)).json()) as NodeStatus;
  for (const id of ids) await expectText(pages[id - 1], `Node ${shards[0].leader} leads.`);
  return shards[0].leader;
}

async function checkFailover({ pages, toggle }: Shops): Promise<void> {
  await orderButton(pages[0], 'lamp').click();
  for (const page of pages) await expectRow(page, 'lamp 19 1 0');
  const first = await agreedLeader(pages, [1, 2, 3]);
  await checkLooks(pages[0], 'three-nodes');

  toggle(first);
  await expectText(pages[first - 1], 'This node does not answer.');
  const survivors = [1, 2, 3].filter((id) => id !== first);
  await payButton(pages[survivors[0] - 1], '1 × lamp').click();
  await expectRow(pages[survivors[1] - 1], 'lamp 19 0 1');
  const second = await agreedLeader(pages, survivors, first);
  const page = pages[second - 1];
  await checkLooks(pages[first - 1], 'killed');
  await checkLooks(page, 'failed-over');

  // The leader remains alone, so it has to notice that it has lost its majority.
  toggle(survivors[0] + survivors[1] - second);
  await expectText(page, 'waiting for a majority');
  const refused = page.waitForResponse((response) => response.status() === 503);
  await orderButton(page, 'lamp').click();
  await refused;
  await expectNotice(page, 'lamp: Waiting for the cluster…');
  await checkLooks(page, 'no-majority');
  const visitor = await browser.newPage();
  await visitor.goto(page.url());
  await expectText(visitor, 'waiting for a majority');
  await visitor.reload();
  await expectText(visitor, `Node ${second} serves this page. It is waiting for a majority`);
  await checkLooks(visitor, 'reloaded');

  toggle(first);
  await expectNotice(page, 'lamp: Reserved for you.');
  await payButton(page, '1 × lamp').click();
  for (const each of [page, visitor, pages[first - 1]]) await expectRow(each, 'lamp 18 0 2');
  await visitor.close();
}

/** Each notice has its own order's outcome, although node 1 is down for longer than an order stays open. */
async function checkOutcomes({ pages: [page, other], toggle }: Shops): Promise<void> {
  const loseAnswer = async (route: Route): Promise<void> => {
    await route.fetch();
    toggle(1);
    await expectText(page, 'This node does not answer.');
    await route.abort();
  };
  await page.route('**/orders/*', loseAnswer, { times: 1 });
  await orderButton(page, 'lamp').click();
  await expectRow(other, 'lamp 19 1 0');
  await expectText(page, 'This node does not answer.');
  for (const sku of ['desk', 'chair']) await orderButton(page, sku).click();
  await orderButton(other, 'chair').click();
  await expectNotice(other, 'chair: Reserved for you.');
  assert.equal(await put(other, 'all', { sku: 'desk', units: 20 }), 200);
  assert.equal(await put(other, 'all', {}, '/payment'), 200);
  await expectNotice(other, 'chair: The order has expired.', 120_000);
  await expectRow(other, 'lamp 20 0 0');

  toggle(1);
  await page.waitForFunction("!document.querySelector('[aria-busy]')", null, { timeout: 60_000 });
  for (const text of ['chair: Reserved for you.', 'desk: This article is sold out.', 'lamp: The order has expired.'])
    await expectNotice(page, text);
  await payAll(other);
  await expectNotice(page, 'chair: Paid.');
  assert.equal(await page.locator('#notices p').count(), 3);
  await checkLooks(page, 'outcomes');
}

/** All bytes on the open connections are dropped, as after a laptop's sleep. New connections work. */
async function checkDeadConnections(direct: Page): Promise<void> {
  const sockets: Socket[] = [];
  const proxy = createServer((near) => {
    const far = connect(PORT, '127.0.0.1');
    sockets.push(...[near, far].map((socket) => socket.on('error', () => {})));
    near.pipe(far).pipe(near);
  }).unref();
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  const page = await direct.context().newPage();
  await page.goto(`http://127.0.0.1:${(proxy.address() as AddressInfo).port}`);
  await expectRow(page, 'lamp 20 0 0');
  // This leaves an idle connection for the order.
  await page.evaluate("fetch('/orders').then((response) => response.text())");
  for (const socket of sockets) socket.unpipe().resume();
  const urls: string[] = [];
  page.on('request', (request) => request.method() === 'PUT' && urls.push(request.url()));
  await orderButton(page, 'lamp').click();
  await expectNotice(page, 'lamp: Reserved for you.', 60_000);
  await expectRow(page, 'lamp 19 1 0 Order');
  assert.ok(urls.length > 1 && new Set(urls).size === 1, `${urls}`);
  await page.close();
  for (const socket of sockets) socket.destroy();
  proxy.close();
  await payAll(direct);
}

async function checkErrorPage(page: Page): Promise<void> {
  await page.route('**/orders/*', (route) => route.fulfill({ status: 429, contentType: 'text/html', body: '<h1>429' }));
  await orderButton(page, 'lamp').click();
  await expectNotice(page, 'lamp: Error 429. Trying again…');
  await page.route('**/orders/*', (route) => route.fulfill({ status: 500, json: { message: 'Upstream reset' } }));
  await expectNotice(page, 'lamp: Error 500. Trying again…');
  await page.unrouteAll();
  await expectNotice(page, 'lamp: Reserved for you.');
  await expectRow(page, 'lamp 18 1 1');
  await payAll(page);
}

async function checkHeldKey(page: Page): Promise<void> {
  await orderButton(page, 'lamp').focus();
  for (let i = 0; i < 5; i++) {
    await page.keyboard.down('Enter');
    await expectIdle(page);
  }
  await page.keyboard.up('Enter');
  assert.equal(((await (await page.request.get(`${page.url()}orders`)).json()) as unknown[]).length, 1);
  await expectRow(page, '1 × lamp');
  await page.addStyleTag({ content: 'html { font-size: 200% }' });
  await checkLooks(page, 'large-text');
  await payAll(page);
}

function checkProxy(): Promise<void> {
  let sold = 0;
  return behindHttps(folder, `location / { proxy_pass http://127.0.0.1:${PORT}; }`, async (context, origin) => {
    const [page, other] = [await context.newPage(), await context.newPage()];
    for (const each of [page, other]) await each.goto(origin);
    await page.bringToFront();
    await orderButton(page, 'chair').click();
    await expectNotice(page, 'chair: Reserved for you.');
    await other.bringToFront();
    await payButton(other, '1 × chair').click();
    await page.bringToFront();
    await expectNotice(page, 'chair: Paid.');
    sold += 1;
    await expectRow(page, `chair ${20 - sold} 0 ${sold}`);
  });
}

/** Gives the machine two bugs, one of which has a code. Their messages must not reach the customer. */
async function checkBugs(): Promise<void> {
  const path = join(project, 'src/shop.ts');
  const check = 'if (!CATALOG.includes(sku))';
  const bugs = "if (sku === 'coded') structuredClone(Symbol('secret')); if (sku === 'plain') throw Error('secret');";
  writeFileSync(path, readFileSync(path, 'utf8').replace(check, `${bugs} ${check}`));
  rmSync(join(project, 'data'), { recursive: true });
  await withShops('start', 1, async ({ pages: [page] }) => {
    for (const sku of ['coded', 'plain']) {
      const response = await page.request.put(`${page.url()}orders/${sku}`, { data: { sku, units: 1 } });
      assert.deepEqual([response.status(), await response.json()], [500, { message: 'The request failed.' }]);
    }
  });
}

try {
  const tarball = pack(folder);
  install(join(folder, 'app'), tarball);
  run(folder, 'cp', '-r', 'app/node_modules/synod/src/docs/example', project);
  run(project, 'mv', 'gitignore', '.gitignore');
  assert.equal(readFileSync(join(project, '.gitignore'), 'utf8'), 'node_modules/\ndist/\ndata/\n');
  run(project, 'npm', 'install', '--engine-strict', '--ignore-scripts', '--no-audit', '--no-fund', tarball);
  assert.match(run(project, 'npm', 'test'), /pass 3\b/);

  await withShops('start', 1, async ({ pages: [page] }) => {
    await expectText(page, 'Node 1 serves this page. Node 1 leads.');
    for (const check of [checkRequests, checkMalformed, checkChangingRows, checkRepetitions, checkTabs])
      await check(page);
  });
  await withShops('nodes', 3, checkFailover);
  await withShops('nodes', 3, async ({ pages }) => {
    for (const page of pages) await expectRow(page, 'lamp 18 0 2');
  });
  rmSync(join(project, 'data'), { recursive: true });
  await withShops('nodes', 3, checkOutcomes, true);
  await withShops('start', 1, async ({ pages: [page] }) => {
    for (const check of [checkDeadConnections, checkErrorPage, checkHeldKey, checkProxy]) await check(page);
  });
  await checkBugs();
  assert.deepEqual(pageErrors, []);
  console.log('The example shop works.');
} finally {
  await browser.close();
  rmSync(folder, { recursive: true, force: true });
}
