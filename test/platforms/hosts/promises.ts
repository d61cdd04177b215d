/** A machine whose own promises must fail a command, and whose logger's must not, under every tool that loads or builds it. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ROOT, run } from '../installed/kit.ts';

const LIBRARY = `let lines = 0;
async function send() { await 0; }
exports.log = () => { if (++lines % 4 === 0) send().catch(() => {}); };
exports.each = (work) => work();
`;

const walletWith = (head: string): string => `import { each, log } from 'batch-log';
import { defineMachine, unreplicated } from 'synod';
${head}
export default defineMachine({
  state: 'store',
  apply: {
    deposit(state) {
      state.put('balance', (state.get('balance') ?? 0) + 1);
      log();
      unreplicated(() => Promise.resolve());
    },
    direct: (state) => void buy(state),
    callback: (state) => each(() => checkOut(state)),
  },
  query: (state) => state.get('balance'),
});
`;

const ORDERS = `export async function buy(state) { await state.put('balance', 0); }
export const checkOut = (state) => void buy(state);`;

export const WALLET = walletWith(ORDERS);

export const VERDICTS = `import assert from 'node:assert/strict';
import { openTestCluster } from 'synod/testing';

export async function checkVerdicts(machine) {
  const cluster = await openTestCluster({ machine, replicas: 3, shards: 1, timeoutMs: 60_000 });
  try {
    for (let count = 0; count < 9; count++) await cluster.propose('ann', { type: 'deposit' });
    for (const type of ['direct', 'callback'])
      await assert.rejects(cluster.propose('ann', { type }), { code: 'ERR_SYNOD_MACHINE_BUG' });
    assert.equal(await cluster.read('ann', null), 9);
  } finally {
    await cluster.close();
  }
}
`;

const serverOf = (machine: string): string =>
  `${VERDICTS}await checkVerdicts(new URL('./${machine}', import.meta.url));\n`;

function write(folder: string, files: Record<string, string | object>): void {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), typeof content === 'string' ? content : JSON.stringify(content));
  }
}

export function writeLibrary(folder: string): void {
  write(folder, { 'package.json': { name: 'batch-log', version: '1.0.0' }, 'index.js': LIBRARY });
}

/** Returns the arguments of the esbuild command on a page of the manual. */
function esbuildArguments(page: string): string[] {
  const [, command] = /^npx esbuild (.*)$/m.exec(readFileSync(join(ROOT, 'src/docs', page), 'utf8')) as RegExpExecArray;
  return command.split(' ');
}

export function checkBundles(project: string): void {
  const folder = join(project, 'bundled');
  write(folder, {
    'visits.mjs': WALLET,
    'server.mjs': serverOf('visits.mjs'),
    'wallet.ts': WALLET,
    'wallet-server.mjs': serverOf('wallet.mjs'),
  });
  const esbuild = join(ROOT, 'node_modules/.bin/esbuild');
  run(folder, esbuild, ...esbuildArguments('bundlers.md'));
  run(folder, process.execPath, 'dist/server.mjs');
  run(folder, esbuild, ...esbuildArguments('machines.md'), '--minify', '--sourcemap');
  run(folder, process.execPath, '--enable-source-maps', 'wallet-server.mjs');
}

/** pnpm links the workspace's package, and installs the library below `node_modules/.pnpm`. */
export function checkPnpm(project: string): void {
  const folder = join(project, 'workspace');
  rmSync(folder, { recursive: true, force: true });
  writeLibrary(join(folder, 'vendor'));
  const dependencies = { orders: 'workspace:*', 'batch-log': 'file:../../vendor' };
  write(folder, {
    'package.json': { private: true },
    'pnpm-workspace.yaml': "packages: ['packages/*']\n",
    'packages/orders/package.json': { name: 'orders', version: '1.0.0', type: 'module', main: 'index.js' },
    'packages/orders/index.js': ORDERS,
    'packages/app/package.json': { name: 'app', dependencies },
    'packages/app/wallet.mjs': walletWith("import { buy, checkOut } from 'orders';"),
    'packages/app/server.mjs': serverOf('wallet.mjs'),
  });
  run(
    folder,
    'npm',
    'exec',
    '--yes',
    '--package=pnpm@12.32.0',
    '--',
    'pnpm',
    'install',
    '--offline',
    '--store-dir=store',
  );
  run(folder, process.execPath, 'packages/app/server.mjs');
}
