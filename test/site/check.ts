/**
 * `npm run verify -- docs [folder]`: checks the site that `npm run docs` has built, in a real browser and without a server.
 * With a folder, it also saves screenshots there.
 */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { launchChromium } from '../platforms/installed/browser.ts';

const SITE = new URL('../../docs/', import.meta.url);
const INDEX = readFileSync(new URL('../../../src/docs/README.md', import.meta.url), 'utf8');
const [screenshots] = process.argv.slice(2);

const files = readdirSync(SITE, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('.html'));
const pages = new Map(files.map((name) => [new URL(name, SITE).href, readFileSync(new URL(name, SITE), 'utf8')]));
const manual = files.filter((name) => name === 'index.html' || name.startsWith('documents'));

/** True if the URL is a file of the site, and has the anchor that it names. A page, image or script can be its target. */
function exists(url: URL): boolean {
  const [file, anchor] = url.href.split('#');
  if (!file.startsWith(SITE.href) || !/\.(?:html|css|js|svg|png)$/.test(url.pathname) || !existsSync(url)) return false;
  return !anchor || !pages.has(file) || pages.get(file)?.includes(` id="${decodeURIComponent(anchor)}"`) === true;
}

function brokenLinks(): string[] {
  const links = [...pages].flatMap(([page, html]) =>
    Array.from(html.matchAll(/<(?:a|img|link|script)\b[^>]*? (?:href|src)="(?!https?:)(.*?)"/g), ([, link]) => [
      link,
      page,
    ]),
  );
  const script = readFileSync(new URL('assets/search.js', SITE), 'utf8');
  const results = Array.from(script.matchAll(/\{"url":"(.*?)"/g), ([, link]) => [link, SITE.href]);
  assert.ok(manual.length > 40 && results.length > 1000, 'the site has its pages and its search entries');
  console.log(`${pages.size} pages, ${links.length} links, ${results.length} search entries`);
  return [...links, ...results].filter(([link, page]) => !exists(new URL(link, page))).map((pair) => pair.join(' in '));
}

async function save(page: Page, name: string): Promise<void> {
  if (screenshots !== undefined)
    await page.screenshot({ path: join(screenshots, `${name}.png`), animations: 'disabled' });
}

const open = (page: Page, name: string) => page.goto(new URL(name, SITE).href);

async function checkNavigation(page: Page, isPhone: boolean, look: string): Promise<void> {
  await open(page, 'documents/tutorial.html');
  if (isPhone) await page.locator('#tsd-toolbar-menu-trigger').click();
  const navigation = page.locator('#tsd-nav-container');
  await navigation.getByRole('link', { name: 'Concepts' }).waitFor();
  const groups = await navigation.locator('> li > details > summary > span').allTextContents();
  assert.deepEqual(groups, [...(INDEX.match(/(?<=^##+ ).*/gm) ?? []), 'API']);
  for (const link of await navigation.locator('a').evaluateAll((all) => all.map((a) => a.getAttribute('href'))))
    assert.ok(exists(new URL(link, page.url())), link);
  await save(page, `navigation-${look}`);
  await navigation.getByRole('link', { name: 'Concepts' }).click();
  await page.waitForURL(/concepts\.html$/);
  assert.ok((await page.locator('.col-content img[src$=".svg"]').count()) >= 3, 'Concepts has its drawings');
  await page.locator('.col-content img').first().scrollIntoViewIfNeeded();
  await save(page, `drawing-${look}`);
}

/** Each query, with the URL of its first result. */
const SEARCHES: readonly [string, RegExp][] = [
  ['getent', /troubleshooting\.html#leaders-and-the-network$/],
  ['ERR_SYNOD_STATE_FULL', /errors\.html#err_synod_state_full$/],
  ['--token-file', /security\.html#access-control$/],
  ['--timeout', /command-line\.html#connecting-to-a-node$/],
  ['disk is full', /recovery\.html#a-disk-is-full$/],
  ['openCluster', /functions\/synod\.openCluster\.html$/],
];

/** The terms that users of other systems type, each with the page and section of its first result. */
const TERMS: Readonly<Record<string, string>> = {
  pagination: 'indexes#pagination',
  docker: 'deployment#compose-kubernetes-and-systemd',
  'unique constraint': 'modeling#a-unique-name',
  authentication: 'react#authentication',
  'bearer token': 'security#authentication',
  'propose()': 'synod.Cluster#propose',
  'node.backup()': 'synod.Node#backup',
  SSE: 'http#server-sent-events',
  'live query': 'react',
  'real-time updates': 'subscriptions',
  'add a node': 'membership#add-replace-or-remove-a-node',
  'How do I remove a node?': 'membership#add-replace-or-remove-a-node',
  'getting started': 'tutorial',
  'secondary index': 'indexes',
  'foreign key': 'modeling#a-delete-with-children',
  'auto increment': 'modeling#a-counter',
  'multi-tenant': 'partitions',
  'isolation level': 'transactions#what-readers-see',
  'eventual consistency': 'using#read-consistency',
  'split brain': 'guarantees#consistency',
  'optimistic locking': 'store#revisions-and-conditions',
  'distributed lock': 'recipes#lock',
  'leader election': 'recipes#election',
  'rate limiting': 'recipes#rate-limiter',
  cron: 'recipes#scheduled-job',
  'dead letter': 'recipes#queue',
  outbox: 'messages',
  saga: 'messages#this-is-not-a-transaction',
  retries: 'retries',
  websocket: 'react#the-websocket-server',
  settings: 'settings',
  idempotent: 'retries#retrying-with-an-id',
  migration: 'changing-a-machine#migrations',
  validation: 'machines#validating-commands',
  'REST API': 'http',
  CORS: 'routes#access',
  mTLS: 'security#tls',
  'encryption at rest': 'security#data-files',
  'health check': 'monitoring#readiness',
  logging: 'monitoring#logs',
  'graceful shutdown': 'service#shutdown',
  'zero downtime': 'operating#rolling-restarts',
  'high availability': 'operating#failover',
  'multi-region': 'zones',
  backpressure: 'overload',
  'out of memory': 'sizing#when-the-store-is-full',
  backup: 'backups',
  'point-in-time recovery': 'backups#going-back-to-an-earlier-state',
  'disaster recovery': 'recovery',
  changelog: 'changelog',
};

async function checkTerms(page: Page): Promise<void> {
  await open(page, 'index.html');
  await page.locator('#tsd-search-trigger').click();
  const found: Record<string, string | undefined> = {};
  for (const term of Object.keys(TERMS)) {
    await page.locator('#tsd-search-input').fill(term);
    const links = await page
      .locator('#tsd-search-results a')
      .evaluateAll((all) => all.map((a) => a.getAttribute('href')));
    found[term] = links[0]?.replace(/^.*\/|\.html/g, '');
  }
  assert.deepEqual(found, TERMS);
}

async function checkSearch(page: Page, look: string): Promise<void> {
  for (const [at, [query, target]] of SEARCHES.entries()) {
    await open(page, 'index.html');
    await page.locator('#tsd-search-trigger').click();
    await page.locator('#tsd-search-input').fill(query);
    const first = page.locator('#tsd-search-results a').first();
    assert.match((await first.getAttribute('href')) ?? '', target);
    await save(page, `search-${at}-${look}`);
    await page.keyboard.press('ArrowDown');
    await page.keyboard.press('Enter');
    await page.waitForURL(target);
    await save(page, `result-${at}-${look}`);
  }
}

/** Checks every page of the manual, and the largest pages of the API. */
async function checkLayout(page: Page): Promise<void> {
  const size = (name: string): number => pages.get(new URL(name, SITE).href)?.length ?? 0;
  const largest = files.toSorted((one, other) => size(other) - size(one)).slice(0, 15);
  const faults: string[] = [];
  for (const name of new Set([...manual, ...largest])) {
    await open(page, name);
    const excess = await page.evaluate('document.documentElement.scrollWidth - document.documentElement.clientWidth');
    if (excess !== 0) faults.push(`${name} is ${excess} px too wide`);
    if (await page.evaluate('[...document.images].some((image) => image.naturalWidth === 0)'))
      faults.push(`${name} has an image that does not show`);
  }
  assert.deepEqual(faults, []);
}

const broken = brokenLinks();
const browser = await launchChromium();
try {
  for (const [width, colorScheme] of [
    [1400, 'light'],
    [360, 'dark'],
    [360, 'light'],
    [1400, 'dark'],
  ] as const) {
    const page = await browser.newPage({ viewport: { width, height: 800 }, colorScheme, reducedMotion: 'reduce' });
    const errors: Error[] = [];
    page.on('pageerror', (error) => errors.push(error));
    const look = `${width}-${colorScheme}`;
    await checkNavigation(page, width === 360, look);
    await checkSearch(page, look);
    if (look === '1400-light') await checkTerms(page);
    if (look === '360-light') await checkLayout(page);
    assert.deepEqual(errors, []);
    await page.close();
  }
} finally {
  await browser.close();
}
assert.deepEqual(broken, []);
console.log('The site passes.');
