/**
 * Tests the dashboard in a real browser. Every state must fit desktop and phone screens, show the right figures, and
 * escape names.
 */
import { tmpdir } from 'node:os';
import { type Browser, chromium, type Page } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openDashboard } from '../../../src/cli/demo/dashboard.ts';
import { kv, openCluster } from '../../../src/index.ts';
import { HttpServer } from '../../../src/server/http/server.ts';
import { monitorRoutes } from '../../../src/server/monitor/routes.ts';
import type { ServedHandle } from '../../../src/server/served-handle.ts';
import { browserPath } from '../../support/browser-path.ts';
import { SCENES, type Scene, watchScene } from '../../support/monitor-scenes.ts';

const SIZES = [
  { width: 1440, height: 900 },
  { width: 360, height: 740 },
];
const target = { status: () => ({ shards: [] }), metrics: () => '' } as unknown as ServedHandle;

const test = suite('integration/server/dashboard');

/** Serves a scenario, and returns the URL of its page. */
async function serve(scene: Scene): Promise<{ url: string; close(): Promise<void> }> {
  const routes = monitorRoutes(watchScene(scene, Date.now()));
  const listen = { host: '127.0.0.1', port: 0 };
  const endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 64, timeoutMs: 1000, routes });
  return { url: endpoint.url, close: () => endpoint.close(0) };
}

/** Opens the page and waits for its first update. An error in the page fails the test. */
async function look(browser: Browser, scene: Scene, size: (typeof SIZES)[0], check: (page: Page) => Promise<void>) {
  const served = await serve(scene);
  const page = await browser.newPage({ viewport: size, hasTouch: size.width < 400 });
  const errors: string[] = [];
  page.on('pageerror', (error) => errors.push(String(error)));
  page.on('console', (message) => message.type() === 'error' && errors.push(message.text()));
  try {
    await page.goto(served.url);
    await page.waitForSelector('#nodes tbody tr');
    await check(page);
    assert.equal(errors, []);
  } finally {
    await page.close();
    await served.close();
  }
}

/** Returns the lightness of a color of the page's body, from 0 for black to 1 for white. */
async function lightness(page: Page, property: string): Promise<number> {
  const colour = String(await page.evaluate(`getComputedStyle(document.body).${property}`));
  const [red, green, blue] = colour.match(/\d+/g)?.map(Number) ?? [];
  return (red + green + blue) / (3 * 255);
}

/** Presses Tab until the control has the focus, and checks that the focus is visible. */
async function tabTo(page: Page, id: string): Promise<void> {
  for (let presses = 0; (await page.evaluate('document.activeElement.id')) !== id; presses++) {
    assert.ok(presses < 20, `Tab does not reach #${id}`);
    await page.keyboard.press('Tab');
  }
  assert.is.not(await page.evaluate('getComputedStyle(document.activeElement).outlineStyle'), 'none');
}

const path = browserPath();
if (path === undefined) {
  test.skip('skipped: Chromium is not installed', () => {});
} else {
  let browser: Browser;
  test.before(async () => {
    browser = await chromium.launch({ executablePath: path });
  });
  test.after(() => browser.close());

  for (const [name, scene] of Object.entries(SCENES)) {
    test(`${name}: the title and figures match the monitor, and nothing overflows the screen`, async () => {
      const { title, nodes } = watchScene(scene, Date.now()).overview ?? { title: '', nodes: [] };
      for (const size of SIZES) {
        await look(browser, scene, size, async (page) => {
          assert.is(await page.textContent('#title'), title);
          assert.equal(
            await page.locator('#nodes tbody b').allTextContents(),
            nodes.map((node) => node.name),
          );
          assert.not.match(await page.title(), /owned/);
          const overhang = await page.evaluate('document.documentElement.scrollWidth - innerWidth');
          assert.ok((overhang as number) <= 0, `${overhang} px too wide at ${size.width}`);
        });
      }
    });
  }

  test('a single node and a single shard are named in the singular', () =>
    look(browser, { nodes: 1, shards: 1 }, SIZES[0], async (page) => {
      const text = await page.innerText('body');
      assert.match(text, '1 node · 1 shard ·');
      assert.not.match(text, /\b1\s+(nodes|shards)\b/);
    }));

  test("a phone shows all of a node's figures, and many long events can be scrolled to", () =>
    look(browser, { flaps: true }, SIZES[1], async (page) => {
      assert.is(await page.locator('#nodes tbody tr:first-child .number span:visible').count(), 10);
      for (const size of SIZES) {
        await page.setViewportSize(size);
        assert.is(await page.locator('#events li').count(), 64);
        await page.locator('#events li').last().scrollIntoViewIfNeeded();
        assert.ok(await page.evaluate('events.scrollTop > 0 && events.scrollWidth <= events.clientWidth'));
      }
    }));

  test('the page follows the light or dark theme of the system', () =>
    look(browser, {}, SIZES[0], async (page) => {
      for (const colorScheme of ['light', 'dark'] as const) {
        await page.emulateMedia({ colorScheme });
        const [paper, ink] = [await lightness(page, 'backgroundColor'), await lightness(page, 'color')];
        assert.ok((colorScheme === 'light' ? paper - ink : ink - paper) > 0.7, `${colorScheme}: ${ink} on ${paper}`);
      }
    }));

  test('the keyboard alone can select an earlier second and find the leader of a shard', () =>
    look(browser, {}, SIZES[0], async (page) => {
      await tabTo(page, 'moment');
      await page.keyboard.press('ArrowLeft');
      assert.match((await page.textContent('#flight')) ?? '', /^at \d/);
      for (const key of ['End', 'Escape']) {
        await page.keyboard.press(key);
        assert.match((await page.textContent('#flight')) ?? '', /in flight$/);
        await page.keyboard.press('ArrowLeft');
      }
      await tabTo(page, 'shard');
      await page.keyboard.type('1');
      assert.match((await page.textContent('#shard-says')) ?? '', /^is led by /);
      await tabTo(page, 'shard-list');
    }));

  test('a tap on a plot leaves a reading', () =>
    look(browser, {}, SIZES[1], async (page) => {
      await page.tap('#moment');
      assert.match((await page.textContent('#flight')) ?? '', /^at \d/);
    }));

  // Only this button has a lasting effect. An election or restart could undo the others before the page shows them.
  test('a demo button cuts a link of a real cluster, and restores it', async () => {
    const page = await browser.newPage();
    const cluster = await openCluster({ durability: 'memory', shards: 1 });
    const cutEnds = (): number => [0, 1, 2].flatMap((replica) => cluster.unlinkedOf(replica)).length;
    try {
      await kv(cluster).put('k', 'kept');
      await page.goto(await openDashboard(cluster, () => ({ p50: null, p99: null, lost: 0 }), tmpdir()));
      const trouble = page.locator('#nodes').getByText('no link to').first();
      await page.getByRole('button', { name: /^Disconnect / }).press('Enter');
      await trouble.waitFor();
      assert.is(cutEnds(), 2);
      await page.getByRole('button', { name: /^Reconnect / }).press('Space');
      await trouble.waitFor({ state: 'detached' });
      assert.is(cutEnds(), 0);
      assert.is((await kv(cluster).get('k'))?.value, 'kept');
    } finally {
      await page.close();
      await cluster.close();
    }
  });

  test('the page reports a lost connection, and that the cluster may still be serving', async () => {
    const served = await serve({});
    const page = await browser.newPage();
    await page.goto(served.url);
    await page.waitForSelector('#nodes tbody tr');
    await served.close();
    await page.locator('#title', { hasText: 'Disconnected' }).waitFor();
    assert.match((await page.textContent('#text')) ?? '', /may still be serving/);
    await page.close();
  });
}

test.run();
