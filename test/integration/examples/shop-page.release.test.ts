/** The example shop's page in Chromium, against a stand-in for its server whose orders the test closes at will. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { type Browser, chromium, type Page } from 'playwright-core';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { browserPath } from '../../support/browser-path.ts';

const path = browserPath();
const tests = suite('integration/examples/shop-page');
const test = path === undefined ? tests.skip : tests;
const EXAMPLE = new URL('../../../src/docs/example/', import.meta.url.replace('/dist/test/', '/test/'));
const PHONE = { width: 390, height: 720 };

let browser: Browser | undefined;
tests.after(() => browser?.close());

class Shop {
  readonly orders = new Map<string, { sku: string; units: number; status: string; placedAt: number }>();
  leader = 1;
  takesPayments = true;
  readonly #errors: Error[] = [];
  readonly #server = createServer((request, response) => void this.#answer(request, response));

  async open(viewport = PHONE): Promise<Page> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    browser ??= await chromium.launch({ executablePath: path as string });
    const page = await browser.newPage({ viewport });
    page.on('pageerror', (error) => this.#errors.push(error));
    await page.goto(`http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/`);
    return page;
  }

  place(id: string, sku: string, units = 1): void {
    this.orders.set(id, { sku, units, status: 'open', placedAt: 0 });
  }

  /** Closes the order that was placed at this position. */
  close(position: number, status: string): void {
    [...this.orders.values()][position].status = status;
  }

  #view(): object {
    const articles = ['lamp', 'desk', 'chair'].map((sku) => ({
      sku,
      available: 20 - this.orders.size,
      reserved: 10,
      sold: 10,
    }));
    const orders = [...this.orders].flatMap(([id, order]) => (order.status === 'open' ? { id, ...order } : []));
    return { page: { articles, orders }, cluster: { node: 1, leader: this.leader } };
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const [, name, id, payment] = (request.url as string).split('/');
    const send = (status: number, body: unknown) =>
      response.writeHead(status, { 'x-shop': '1' }).end(JSON.stringify(body));
    if (name === 'events') {
      response.writeHead(200, { 'content-type': 'text/event-stream' });
      const timer = setInterval(() => response.write(`data: ${JSON.stringify(this.#view())}\n\n`), 100);
      return response.on('close', () => clearInterval(timer));
    }
    if (name !== 'orders') {
      const isScript = name === 'stream.js';
      response.writeHead(200, { 'content-type': isScript ? 'text/javascript' : 'text/html' });
      return response.end(readFileSync(new URL(isScript ? name : 'index.html', EXAMPLE)));
    }
    if (request.method === 'PUT' && payment === undefined)
      this.place(id, ((await json(request)) as { sku: string }).sku);
    const order = this.orders.get(id) as { status: string };
    if (payment === undefined) return send(200, order);
    if (!this.takesPayments) return send(503, { message: 'The service does not answer.' });
    if (order.status === 'expired')
      return send(409, { code: 'NOT_OPEN', message: 'This order has expired or does not exist.' });
    return send(200, Object.assign(order, { status: 'paid' }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const context of browser?.contexts() ?? []) await context.close();
    this.#server.close().closeAllConnections();
    assert.equal(this.#errors, []);
  }
}

const buttonOf = (page: Page, position: number) => page.locator('#orders button').nth(position);
const noticeOf = (page: Page, text: string) => page.getByRole('log').getByText(text, { exact: true });
const placesOf = (page: Page): Promise<number[][]> =>
  page.evaluate(
    "[...document.querySelectorAll('button')].map((one) => one.getBoundingClientRect()).map(({ x, y }) => [x, y])",
  );
const setTextSize = (page: Page, percent: number) => page.addStyleTag({ content: `html { font-size: ${percent}% }` });

async function order(page: Page, ...skus: string[]): Promise<void> {
  for (const [position, sku] of skus.entries()) {
    await page.locator('#articles tr', { hasText: sku }).getByRole('button', { name: 'Order' }).click();
    await buttonOf(page, position).waitFor();
  }
}

for (const percent of [100, 200])
  test(`no button moves unless the user acts, with text at ${percent} % (needs Chromium)`, async () => {
    await using shop = new Shop();
    const page = await shop.open();
    await page.clock.install();
    await setTextSize(page, percent);
    await order(page, 'lamp', 'desk', 'chair', 'lamp');
    await page.evaluate('scrollTo(0, document.body.scrollHeight)');
    await buttonOf(page, 3).click();
    await noticeOf(page, 'lamp: Paid.').waitFor();
    await page.mouse.move(0, 0);
    const places = await placesOf(page);
    const aim = await buttonOf(page, 2).boundingBox();
    const changes: [() => unknown, () => Promise<unknown>][] = [
      [() => shop.close(0, 'expired'), () => noticeOf(page, 'lamp: The order has expired.').waitFor()],
      [() => (shop.leader = 0), () => page.getByText('waiting for a majority').waitFor()],
      [() => shop.place('other', 'chair', 12), () => buttonOf(page, 4).waitFor()],
      [() => shop.close(4, 'paid'), () => buttonOf(page, 4).getByText('Closed').waitFor()],
    ];
    for (const [change, shown] of changes) {
      change();
      await shown();
      await page.clock.fastForward(60_000);
      assert.equal((await placesOf(page)).slice(0, places.length), places, String(change));
    }
    if (percent === 100) await page.mouse.click((aim?.x ?? 0) + 10, (aim?.y ?? 0) + 10);
    else await buttonOf(page, 2).click();
    await noticeOf(page, 'chair: Paid.').waitFor();
    assert.equal(await page.locator('#orders button').allTextContents(), ['Expired', 'Pay', 'Paid', 'Paid', 'Closed']);

    await page.getByRole('button', { name: 'Clear closed' }).click();
    await buttonOf(page, 1).waitFor({ state: 'detached' });
    assert.match(await page.innerText('#orders'), '1 × desk (yours)');
  });

test('after Back, the page still reports what becomes of an order (needs Chromium)', async () => {
  await using shop = new Shop();
  const page = await shop.open();
  await order(page, 'lamp', 'desk');
  await page.goto('about:blank');
  shop.close(0, 'expired');
  await page.goBack();
  await noticeOf(page, 'lamp: The order has expired.').waitFor();
  await page.getByText('1 × desk (yours)').waitFor();
  shop.close(1, 'expired');
  await noticeOf(page, 'desk: The order has expired.').waitFor();
  await page.locator('#orders tr', { hasText: 'desk' }).getByText('Expired').waitFor();
});

test('a payment that has waited leaves the notice of an expiry as it is (needs Chromium)', async () => {
  await using shop = new Shop();
  const page = await shop.open();
  await order(page, 'lamp');
  shop.takesPayments = false;
  await buttonOf(page, 0).click();
  shop.close(0, 'expired');
  await noticeOf(page, 'lamp: The order has expired.').waitFor();
  shop.takesPayments = true;
  await page.locator('[aria-busy]').waitFor({ state: 'detached' });
  assert.equal(await page.locator('#notices p').allTextContents(), ['lamp: The order has expired.']);
});

test('nothing is wider than a phone, at any size of the text (needs Chromium)', async () => {
  await using shop = new Shop();
  const page = await shop.open();
  await order(page, 'chair');
  for (const width of [320, 360, 390, 412]) {
    await page.setViewportSize({ ...PHONE, width });
    for (const percent of [100, 104, 108, 112, 116, 120, 125, 150, 200, 250]) {
      await setTextSize(page, percent);
      const excess =
        "Math.max(...[...document.querySelectorAll('main *')].map((one) => one.getBoundingClientRect().right)) - document.querySelector('h1').getBoundingClientRect().right";
      assert.ok(Number(await page.evaluate(excess)) < 1, `${width} pixels, ${percent} %`);
    }
  }
});

tests.run();
