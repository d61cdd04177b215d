/** Checks the example shop as far as that needs neither its packages nor a browser. `npm run verify -- shop` does the rest. */
import { spawnSync } from 'node:child_process';
import { EventEmitter } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { runInNewContext } from 'node:vm';
import { transformSync } from 'esbuild';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { checkReconnection } from '../../support/event-page.ts';

const ROOT = fileURLToPath(new URL('../../../../', import.meta.url));
const EXAMPLE = join(ROOT, 'src/docs/example');

const read = (path: string): string => readFileSync(join(EXAMPLE, path), 'utf8');
const unindented = (text: string): string => text.replace(/^ +/gm, '');
const blocksOf = (path: string, language: string): string[] =>
  [...read(path).matchAll(RegExp(`\`\`\`${language}\n(.*?)\`\`\``, 'gs'))].map(([, text]) => text);

const test = suite('integration/examples/shop');

test("the guide's excerpts equal the source, and its first commands equal the README's", () => {
  const source = unindented(read('src/shop.ts') + read('src/server.ts'));
  const excerpts = blocksOf('../service.md', 'ts');
  assert.ok(excerpts.length > 0);
  for (const excerpt of excerpts) assert.ok(source.includes(`\n${unindented(excerpt)}`), excerpt);
  assert.is(blocksOf('../service.md', 'sh')[0], blocksOf('README.md', 'sh')[0]);
});

test("the shop's rules compile and pass their own tests", () => {
  const home = mkdtempSync(join(tmpdir(), 'synod-shop-'));
  const run = (command: string, ...args: string[]): string => {
    const { status, stdout, stderr } = spawnSync(command, args, { cwd: home, encoding: 'utf8', timeout: 120_000 });
    assert.is(status, 0, `${stdout}${stderr}`);
    return stdout;
  };
  try {
    for (const file of ['package.json', 'tsconfig.json', 'src/shop.ts', 'src/shop.test.ts', 'src/nodes.ts'])
      cpSync(join(EXAMPLE, file), join(home, file));
    mkdirSync(join(home, 'node_modules'));
    symlinkSync(ROOT, join(home, 'node_modules/synod'));
    symlinkSync(join(ROOT, 'node_modules/@types'), join(home, 'node_modules/@types'));
    run(join(ROOT, 'node_modules/.bin/tsc'));
    assert.match(run(process.execPath, '--test-reporter=tap', 'dist/shop.test.js'), /^# pass 3$/m);
  } finally {
    rmSync(home, { recursive: true, force: true });
  }
});

test("the shop's page reports a failed or silent stream, and reconnects", () => {
  let isOffline = false;
  class BroadcastChannel {
    postMessage(view: { isOffline: boolean }) {
      ({ isOffline } = view);
    }
  }
  checkReconnection(read('stream.js'), { BroadcastChannel, self: {} }, () => isOffline);
});

test('the shop forgets a closed stream whose last write never finishes', async () => {
  const source = blocksOf('../service.md', 'ts').find((text) => text.includes("'/events'")) as string;
  const stream = Object.assign(new EventEmitter(), { writeHead: () => stream, write() {}, end() {} });
  const isWriting = new Promise<void>((resolve) => (stream.write = resolve));
  const streams = runInNewContext(`${transformSync(source, { loader: 'ts' }).code}; streams`, {
    app: {
      get: (_path: string, _options: object, route: (...given: object[]) => void) =>
        route({}, { raw: { socket: {} }, hijack: () => ({ raw: stream }) }),
    },
    shop: {
      async *subscribe() {
        yield 'page';
      },
    },
  });
  await isWriting;
  assert.is(streams.size, 1);
  stream.emit('close');
  assert.is(streams.size, 0);
});

test.run();
