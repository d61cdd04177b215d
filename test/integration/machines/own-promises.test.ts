/** Three nodes whose installations and options differ give each promise the same verdict. */
import { deepStrictEqual, match, rejects, strictEqual } from 'node:assert/strict';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { suite } from 'uvu';
import { MachineModules } from '../../support/machine-modules.ts';
import { freePorts, NodeProcess } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/machines/own-promises');

const SOURCES = {
  wallet: `import { defineMachine, unreplicated } from '${new URL('../../../src/index.js', import.meta.url)}';
    import { each, log } from 'batch-log';
    import { buy } from '@acme/orders';
    const credit = async (state) => state.put('balance', 1000);
    export default defineMachine({
      state: 'store',
      apply: {
        deposit(state) {
          state.put('balance', (state.get('balance') ?? 0) + 1);
          log();
          unreplicated(() => Promise.resolve());
          return state.get('balance');
        },
        own: (state) => void credit(state),
        callback: (state) => each(() => void credit(state)),
        workspace: (state) => void buy(state),
      },
      query: (state) => (log(), state.get('balance')),
    });`,
  // This package is CommonJS, so its frames have paths in place of URLs.
  'batch-log': `let lines = 0;
    async function send() { await 0; }
    exports.log = () => { if (++lines % 5 === 0) send().catch(() => {}); };
    exports.each = (work) => work();`,
  '@acme/orders': "export async function buy(state) { await state.put('balance', 0); }",
};
type Name = keyof typeof SOURCES;

/** Where each package is, and the links to it. */
const LAYOUTS: Record<string, Record<Name, string[]>> = {
  workspace: {
    wallet: ['packages/wallet'],
    'batch-log': ['node_modules/batch-log'],
    '@acme/orders': ['packages/orders', 'node_modules/@acme/orders'],
  },
  pnpm: {
    wallet: ['node_modules/.pnpm/wallet@1/node_modules/wallet'],
    'batch-log': [
      'node_modules/.pnpm/log@1/node_modules/batch-log',
      'node_modules/.pnpm/wallet@1/node_modules/batch-log',
    ],
    '@acme/orders': ['packages/orders', 'node_modules/.pnpm/wallet@1/node_modules/@acme/orders'],
  },
  'global installation': {
    wallet: ['lib/node_modules/wallet'],
    'batch-log': ['lib/node_modules/wallet/node_modules/batch-log'],
    '@acme/orders': ['lib/node_modules/wallet/node_modules/@acme/orders'],
  },
};

const AGENT = `import { createHook } from 'node:async_hooks';
  createHook({ init() {} }).enable();
  Error.stackTraceLimit = 0;
  Error.prepareStackTrace = () => 'no frames';`;

/** Returns the machine's path. */
function install(root: string, layout: Record<Name, string[]>): string {
  for (const [name, places] of Object.entries(layout)) {
    const [folder, ...links] = places.map((place) => join(root, place));
    mkdirSync(folder, { recursive: true });
    const type = name === 'batch-log' ? 'commonjs' : 'module';
    writeFileSync(join(folder, 'package.json'), JSON.stringify({ name, type, main: 'index.js' }));
    writeFileSync(join(folder, 'index.js'), SOURCES[name as Name]);
    for (const link of links) {
      mkdirSync(dirname(link), { recursive: true });
      symlinkSync(folder, link, 'junction');
    }
  }
  return join(root, layout.wallet[0], 'index.js');
}

test('a linked workspace, pnpm and a machine inside node_modules agree, whatever their options', async () => {
  using modules = new MachineModules();
  const agent = join(modules.root, 'agent.mjs');
  writeFileSync(agent, AGENT);
  const options = ['--preserve-symlinks', '--enable-source-maps --no-opt', `--import=${pathToFileURL(agent)}`];
  const members = (await freePorts(3)).map((port, at) => `${at + 1}@127.0.0.1:${port}`).join();
  await using cleanup = new AsyncDisposableStack();
  const nodes = await Promise.all(
    Object.entries(LAYOUTS).map(async ([name, layout], at) => {
      const machine = install(join(modules.root, name), layout);
      const directory = join(modules.data, name);
      const node = await NodeProcess.open(
        { id: at + 1, members, directory, machine, shards: 1, workers: 1, bootstrap: true, timeoutMs: 120_000 },
        options[at].split(' '),
      );
      return cleanup.adopt(node, () => node.kill());
    }),
  );
  for (const node of nodes) await node.ready(120_000);
  const propose = (node: NodeProcess, type: string): Promise<unknown> => node.propose('ann', { type } as never);
  let balance = 0;
  for (const [at, node] of nodes.entries()) {
    // The reads make each node's logger reach a full batch at other commands.
    for (let count = 0; count < at; count++) await node.read('ann', null as never);
    for (let count = 0; count < 6; count++) strictEqual(await propose(node, 'deposit'), ++balance);
    for (const type of ['own', 'callback', 'workspace'])
      await rejects(propose(node, type), { code: 'ERR_SYNOD_MACHINE_BUG' }, type);
  }
  deepStrictEqual(await Promise.all(nodes.map((node) => node.read('ann', null as never))), [18, 18, 18]);
  for (const name of ['credit', 'buy'])
    await until(() => nodes.every(({ warnings }) => warnings.join().includes(`The function ${name} is async`)));
  match(nodes[0].warnings.join(), /unreplicated\(\).*\n(?: {4}at initAll .*\n)? {4}at credit \(.*wallet/);
});

test.run();
