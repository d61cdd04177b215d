/** Tests that an open dashboard follows real nodes through starts, partitions and changes of members and shards. */
import { type Browser, chromium, type Page } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../src/index.ts';
import { browserPath } from '../../support/browser-path.ts';
import { until } from '../../support/until.ts';
import { WatchedNodes } from '../../support/watched-nodes.ts';

const path = browserPath();
const tests = suite('integration/server/dashboard-nodes');
const test = path === undefined ? tests.skip : tests;

let browser: Browser | undefined;
const errors: string[] = [];
tests.after.each(() => assert.equal(errors.splice(0), []));
tests.after(() => browser?.close());

async function open(url: string): Promise<Page> {
  browser ??= await chromium.launch({ executablePath: path as string });
  for (const context of browser.contexts()) await context.close();
  const page = await (await browser.newContext()).newPage();
  page.on('pageerror', (error) => errors.push(String(error)));
  await page.goto(url);
  return page;
}

async function shows(page: Page, selector: string, hasText: string | RegExp): Promise<void> {
  await page
    .locator(selector, { hasText })
    .first()
    .waitFor()
    .catch(async (cause) => Promise.reject(new Error(`No ${hasText} in ${await page.innerText('body')}`, { cause })));
}

const eventsOf = async (page: Page): Promise<string> =>
  (await page.locator('#events span').allTextContents()).join('\n');

test('a first start, a restart and a partition are described as what they are (needs Chromium)', async () => {
  await using stage = await WatchedNodes.make({ isProxied: true });
  await Promise.all([1, 2].map((id) => stage.start(id, { bootstrap: true })));
  const page = await open(stage.url(1));
  await shows(page, '#title', 'Waiting for node 3');
  await shows(page, '#verdict dl', /nodes are connected\s*2 of 3/);
  await shows(page, '#self', 'seen from node 1');
  await stage.start(3, { bootstrap: true });
  await shows(page, '#title', /^Serving$/);
  await shows(page, '#others', 'node 2, node 3');

  // Node 2 returns, and reaches node 3 later than node 1.
  await stage.node(2).close();
  await shows(page, '#title', 'Serving without node 2');
  stage.mesh.between(1, 2).set({ delayMs: 300 });
  await stage.start(2);
  await stage.overview(1, ({ nodes }) => nodes[1].isHeard);
  stage.mesh.heal();
  await shows(page, '#title', /^Serving$/);
  assert.not.match(await eventsOf(page), /link|connected again/);

  await page.goto(stage.url(3));
  await shows(page, '#title', /^Serving$/);
  stage.mesh.isolate(2, 3);
  await shows(page, '#title', 'No majority in reach');
  await shows(page, '#text', 'may be serving');
  assert.is(await page.locator('#nodes tbody th', { hasText: 'unreachable' }).count(), 2);
  assert.not.match(await page.innerText('#problems'), /start it|is down/i);
  await shows(page, '#legend', 'the leaders are unknown here');
  await shows(page, '#others', 'node 1, node 2');
  assert.equal(await page.locator('[data-label=leads]').allTextContents(), ['–', '–', '–']);
  await shows(page, '#events', 'node 1 is unreachable');
  assert.not.match(await eventsOf(page), /lost (its|their) leader|node 1 is down/);

  await stage.node(3).close();
  await stage.start(3);
  await page.goto(stage.url(3));
  await shows(page, '#self', 'seen from node 3');
  assert.is(await page.locator('#nodes tbody th', { hasText: 'unreachable' }).count(), 2);
  assert.not.match(await page.innerText('main'), /\bdown\b/);
  stage.mesh.heal();
});

test('two voters that lose their link do not call each other down (needs Chromium)', async () => {
  await using stage = await WatchedNodes.make({ isProxied: true });
  const [one, two] = stage.members(1, 2);
  const lists = [
    [one, { ...two, port: stage.mesh.port(0, 1) }],
    [one, two],
  ];
  await Promise.all(
    lists.map(async (members, at) => (await stage.start(at + 1, { bootstrap: true, members })).ready()),
  );
  const page = await open(stage.url(1));
  await shows(page, '#title', /^Serving$/);
  stage.mesh.isolate(1, 2);
  await shows(page, '#events', 'node 2 is unreachable');
  await shows(page, '#text', 'check the network');
  assert.not.match(await page.innerText('main'), /\bdown\b|start it/);
  await page.setViewportSize({ width: 390, height: 720 });
  assert.ok(await page.getByText('local disk write').isVisible());
  assert.is(await page.evaluate('document.documentElement.scrollWidth'), 390);
  stage.mesh.heal();
  await shows(page, '#title', /^Serving$/);
  for (let n = 0; n < 50; n++) await kv(stage.node(1)).put(`${n}`, 'value');
  await page.locator('#moment[aria-valuetext$=" ms"]').waitFor();
  assert.match(`${await page.getAttribute('#moment', 'aria-valuetext')}`, /p99 (\d+(\.\d\d?)? ms|–)$/);
});

test('the page follows a standby and a replacement, and a node that waits says so (needs Chromium)', async () => {
  await using stage = await WatchedNodes.make({ isProxied: false });
  await stage.startAll();
  const joining = stage.start(5, { join: true, members: stage.members(1, 2, 3, 5) });
  const page = await open(stage.url(1));
  await shows(page, '#title', /^Serving$/);
  const waiting = await page.context().newPage();
  await waiting.goto(stage.url(5));
  await shows(waiting, 'body', 'Synod is starting: waiting to be added');
  await stage.node(1).changeMembers(stage.members(1, 2, 3, 5), { standbys: [5] });
  await joining;
  await shows(page, '#nodes tbody th', /node 5standby/);
  await shows(page, '#text', 'every node is up. Any one voting node may fail');
  await shows(page, '#proof', '3 of 3');
  await shows(waiting, '#self', 'seen from node 5');
  assert.match(await eventsOf(page), 'node 5 was added as a standby');
  assert.not.match(await eventsOf(page), /node 5.* (vote|down)/);

  await stage.node(2).close();
  await shows(page, '#events', 'node 2 is down');
  const replacing = stage.start(4, { join: true, members: stage.members(1, 3, 4) });
  await until(async () => (await fetch(stage.url(4)).then((reply) => reply.text(), String)).includes('to be added'));
  await stage.node(1).changeMembers(stage.members(1, 3, 4, 5), { standbys: [5] });
  await replacing;
  await shows(page, '#title', /^Serving$/);
  await shows(page, '#others', 'node 3, node 4, node 5');
  assert.equal(await page.locator('#nodes tbody b').allTextContents(), ['node 1', 'node 3', 'node 4', 'node 5']);
  const events = await eventsOf(page);
  for (const event of ['node 2 is down', 'node 2 was removed', 'node 4 was added']) assert.match(events, event);
  assert.not.match(events, /node 3 (is|was)/);

  await stage.node(3).changeMembers(stage.members(3, 4, 5));
  await shows(page, '#title', 'Removed');
  await shows(page, '#text', 'has removed node 1. Stop it once');
  await shows(page, '#events', 'node 1 was removed');
  await shows(page, '#proof', /^–$/);
  assert.is(await page.locator('#nodes [data-level=bad]').count(), 0);
  await shows(page, '#others', 'node 3, node 4, node 5');
});

test("the page follows a resharding, and has each shard's keys (needs Chromium)", async () => {
  await using stage = await WatchedNodes.make({ isProxied: false });
  await stage.startAll({ shards: 4 });
  const keys = Array.from({ length: 100 }, (_, n) => `key-${n}`);
  await kv(stage.node(1)).putMany(keys.map((key) => [key, 'value']));
  const page = await open(stage.url(1));
  await shows(page, '#state', 'In node 1: 100 keys');
  await page.fill('#shard', '6');
  await shows(page, '#shard-says', 'does not exist: enter 0 to 3');
  for (const id of [1, 2, 3]) {
    await stage.node(id).close();
    await (await stage.start(id, { shards: 8, reshard: 'rolling' })).ready();
  }
  await shows(page, '#cluster', '8 shards');
  const count = keys.filter((key) => stage.node(1).shardOf(key) === 6).length;
  await shows(page, '#shard-says', new RegExp(`^is led by node \\d · ${count} keys · \\d+\\skB$`));
  await shows(page, '#shards tbody tr:nth-child(7) td:nth-child(3)', new RegExp(`^${count}$`));
  await shows(page, '#scope', 'through the cluster');
  await shows(page, '#events', 'the cluster now has 8 shards');
});

test('eight tabs load, a chosen moment stays, and a slow clock does not hide stale figures (needs Chromium)', async () => {
  await using stage = await WatchedNodes.make({ isProxied: false });
  await stage.start(1, { bootstrap: true, members: stage.members(1) });
  const page = await open(stage.url(1));
  for (let tabs = 1; tabs < 8; tabs++) {
    const tab = await page.context().newPage();
    await tab.goto(stage.url(1));
    await shows(tab, '#title', 'Serving');
  }
  await page.bringToFront();
  await page.press('#moment', 'ArrowLeft');
  const [moment, place] = [await page.textContent('#flight'), await page.inputValue('#moment')];
  await until(async () => (await page.inputValue('#moment')) !== place);
  assert.is(await page.textContent('#flight'), moment);

  for (let n = 0; n < 50; n++) await kv(stage.node(1)).put('key', `${n}`);
  await shows(page, '#stages .number', /ms$/);
  await shows(page, '#stages-of', 'no recent command');
  assert.not.match(await page.innerText('#stages tbody'), /\d/);

  await page.clock.setSystemTime(Date.now() - 120_000);
  await stage.node(1).close();
  await shows(page, '#proof', /^[2-9] s$/);
});

tests.run();
