/** A machine that imports the module that opens it gets an error that names the cause. */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { MachineModules } from '../../support/machine-modules.ts';

const test = suite('integration/machines/machine-import-cycle');

const ENTRY = new URL('../../../src/index.js', import.meta.url).href;

/** Runs `program`, which may call `open`, as app.mjs. The machine's module begins with `prelude`. */
function run(program: string, prelude = "import './app.mjs';"): { status: number | null; stderr: string } {
  using modules = new MachineModules();
  const machine = modules.define('init: () => 0, apply: () => 0, query: () => 0', prelude);
  const options = JSON.stringify({ machine, durability: 'memory', replicas: 1, shards: 1 });
  const head = `import { openCluster } from '${ENTRY}';\nconst open = () => openCluster(${options});`;
  writeFileSync(join(modules.root, 'app.mjs'), `${head}\n${program}`);
  writeFileSync(join(modules.root, 'package.json'), '{ "imports": { "#app": "./app.mjs" } }');
  return spawnSync(process.execPath, ['app.mjs'], { cwd: modules.root, encoding: 'utf8', timeout: 30_000 });
}

function assertRefused({ status, stderr }: ReturnType<typeof run>, cause: RegExp): void {
  assert.is(status, 1, stderr);
  for (const part of [cause, 'in files that do not open a cluster', 'ERR_SYNOD_']) assert.match(stderr, part, stderr);
}

test('a top-level await of the open fails instead of hanging', () => {
  assertRefused(run('setInterval(() => {}, 1000); await open();'), /needs \S*app\.mjs, which waits at its top level/);
});

test('a cycle through an alias fails instead of exiting with code 13', () => {
  assertRefused(run('await open();', "import '#app';"), /never finishes loading/);
});

test('a worker does not open its own machine again', () => {
  const { stderr } = run(`import { writeSync } from 'node:fs';
    open().then((cluster) => cluster.close(), (error) => writeSync(2, error.code + error.message));`);
  assert.match(stderr, /ERR_SYNOD_MACHINE_MODULE.*each worker thread would open it again/);
});

test('a cycle works if only the main thread opens the machine, without a top-level await', () => {
  const { status, stderr } = run(`import { isMainThread } from 'node:worker_threads';
    async function main() { await (await open()).close(); }
    if (isMainThread) main();`);
  assert.equal([status, stderr], [0, '']);
});

test.run();
