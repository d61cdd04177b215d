/** Offline commands replay a user's machine in a process of the CLI. The machine must not disturb them. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Machine, type NodeOptions, openNode, restore } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';

const test = suite('cli: offline commands with a machine');
const ENTRY = new URL('../../../src/index.js', import.meta.url).href;
const MAIN = fileURLToPath(new URL('../../../src/cli/main.js', import.meta.url));
const SETTINGS = { durability: 'fs', shards: 1, workers: 1, spinUs: 0, timeoutMs: 120_000 } as const;
let root = '';

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-offline-'));
});
test.after.each(() => rmSync(root, { recursive: true, force: true }));

const at = (name: string): string => join(root, name);

function define(fields: string, head: string): string {
  const text = `import { defineMachine } from '${ENTRY}';\n${head}\nexport default defineMachine({ ${fields} });`;
  writeFileSync(at('machine.mjs'), text);
  return at('machine.mjs');
}

async function start(options: Partial<NodeOptions>) {
  const [port] = await freePorts(1);
  const own = { id: 1, members: [{ id: 1, host: '127.0.0.1', port }], directory: at('node-1'), bootstrap: true };
  return openNode<Machine<unknown, unknown, unknown>>({ ...SETTINGS, ...own, ...options });
}

test('the output and the failing callbacks of a machine spoil neither an offline backup nor a recovery', async () => {
  const machine = define(
    "state: 'store', query: (s) => s.get('n'), apply(s, n) { s.put('n', n); if (isMainThread) { console.log(n); writeSync(1, 'applied'); } if (n > 1) queueMicrotask(audit); }",
    "import { writeSync } from 'node:fs'; import { isMainThread } from 'node:worker_threads'; const audit = async () => { await 0; throw new Error('no log server'); };",
  );
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  const copy = (name: string) =>
    cpSync(at('node-1'), at(name), { recursive: true, filter: (path) => !/lock|\.tmp$/.test(path.slice(root.length)) });
  {
    await using node = await start({ machine, logger, snapshotLogBytes: 0, snapshotIntervalMs: 0 });
    await node.propose('k', 1);
    copy('logging');
    await node.propose('k', 2);
    copy('failing');
  }
  const synod = (...args: string[]) => spawnSync(process.execPath, [MAIN, ...args, '--machine', machine]);
  writeFileSync(at('piped'), synod('backup', '-', '--directory', at('logging')).stdout);
  await restore(at('piped'), at('data'));
  const restored = synod('restore', at('piped'), at('restored'), '--json');
  assert.is(JSON.parse(String(restored.stdout)).shards, 1);
  const unread = spawn(process.execPath, [MAIN, 'backup', '-', '--directory', at('logging'), '--machine', machine]);
  unread.stdout.destroy();
  assert.equal(await once(unread, 'exit'), [1, null], 'a backup that nobody has read fails');
  for (const args of [
    ['backup', at('backup'), '--directory', at('failing')],
    ['recover', at('failing'), '--force-new-cluster'],
  ]) {
    const { status, stdout, stderr } = synod(...args, '--json');
    assert.is(status, 0, String(stderr));
    assert.type(JSON.parse(String(stdout)), 'object');
    assert.match(String(stderr), /warning: .* outside any command: no log server/);
  }
});

test("a command of the CLI ends although the machine's module holds a timer", async () => {
  const machine = define(
    "state: 'store', query() {}, apply() {}",
    "if (process.argv.includes('--directory')) setInterval(() => {}, 1000);",
  );
  await (await start({ machine })).close();
  const args = [MAIN, 'backup', at('backup'), '--directory', at('node-1'), '--machine', machine];
  assert.is(spawnSync(process.execPath, args, { timeout: SETTINGS.timeoutMs }).status, 0);
});

test.run();
