/**
 * `npm run verify -- shop`: copies the example project out of the tarball, installs it, and runs its three commands. It
 * orders through a real browser, kills the leader, and checks the stock.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { chromium, type Page } from 'playwright-core';
import type { NodeStatus } from '../../../src/index.ts';
import { hasTool, pack, run } from './kit.ts';

/** The example uses nine ports from this one on. */
const PORT = 19_300;

assert.ok(hasTool('chromium', 'chromium'), 'this check needs chromium');
const folder = mkdtempSync(join(tmpdir(), 'synod-shop-'));
const project = join(folder, 'example');
const browser = await chromium.launch({ executablePath: run(folder, 'which', 'chromium').trim() });

/** Runs a script of the project until `use` ends. `use` gets a page and the process id of each shop. */
async function withShops(script: string, count: number, use: (pages: Page[], pids: number[]) => Promise<void>) {
  const env = { ...process.env, PORT: `${PORT}` };
  const child = spawn('npm', ['run', script], { cwd: project, env, stdio: ['ignore', 'pipe', 'inherit'] });
  const exited = once(child, 'exit');
  const pids: number[] = [];
  try {
    for await (const line of createInterface(child.stdout)) {
      const [, port, pid] = /^The shop is at .*:(\d+) \(process (\d+)\)/.exec(line) ?? [];
      if (pid !== undefined) pids[Number(port) - PORT] = Number(pid);
      if (pids.filter(Boolean).length === count) break;
    }
    child.stdout.resume();
    assert.equal(pids.length, count);
    const pages = await Promise.all(pids.map(() => browser.newPage()));
    for (const [i, page] of pages.entries()) await page.goto(`http://127.0.0.1:${PORT + i}`);
    await use(pages, pids);
  } finally {
    for (const pid of pids.filter(Boolean)) process.kill(pid, 'SIGTERM');
  }
  assert.deepEqual(await exited, [0, null], 'the shops close although their pages are open');
}

const order = (page: Page) => page.getByRole('row', { name: /^lamp/ }).getByRole('button').click();
const expectLamps = (page: Page, stock: string) => page.getByRole('row', { name: `lamp ${stock} Order` }).waitFor();
const put = async (page: Page, id: string, units: number) =>
  (await page.request.put(`${page.url()}orders/${encodeURIComponent(id)}`, { data: { sku: 'lamp', units } })).status();

try {
  const tarball = pack(folder);
  run(folder, 'tar', '-xzf', tarball, '--strip-components=3', 'package/src/docs/example');
  run(project, 'npm', 'install', '--ignore-scripts', '--no-audit', '--no-fund', tarball);
  assert.match(run(project, 'npm', 'test'), /pass 3\b/);

  await withShops('start', 1, async ([page]) => {
    await order(page);
    await page.getByRole('button', { name: 'Pay' }).click();
    await expectLamps(page, '19 0 1');
    assert.deepEqual([await put(page, 'a', 2), await put(page, 'a', 2)], [204, 204]);
    assert.deepEqual(
      [await put(page, 'b', 18), await put(page, 'c', -1), await put(page, '{order:a}', 1)],
      [409, 400, 400],
    );
    await expectLamps(page, '17 2 1');
  });

  await withShops('nodes', 3, async (pages, pids) => {
    await order(pages[0]);
    for (const page of pages) await expectLamps(page, '19 1 0');
    const { shards } = (await (await fetch(`http://127.0.0.1:${PORT + 3}/status`)).json()) as NodeStatus;
    process.kill(pids.splice(shards[0].leader - 1, 1)[0], 'SIGKILL');
    pages.splice(shards[0].leader - 1, 1);
    await pages[0].getByRole('button', { name: 'Pay' }).click();
    await expectLamps(pages[1], '19 0 1');
    await order(pages[1]);
    for (const page of pages) await expectLamps(page, '18 1 1');
  });
  await withShops('nodes', 3, async (pages) => {
    for (const page of pages) await expectLamps(page, '18 1 1');
  });
  console.log('The example shop works.');
} finally {
  await browser.close();
  rmSync(folder, { recursive: true, force: true });
}
