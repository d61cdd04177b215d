/** `machine` takes the imported machine, whose file the workers load. */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Cluster, defineMachine, type MachineHandle, openCluster, openNode } from '../../../src/index.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import tally from './tally.ts';

const test = suite('integration/machines/machine-value');
const HEAD = `import { defineMachine, openCluster } from '${new URL('../../../src/index.js', import.meta.url)}';
  const make = (answer) => defineMachine({ state: 'store', apply() {}, query: () => answer });`;

const add = (tallies: MachineHandle<typeof tally>, amount: number): Promise<number> => tallies.propose('ann', amount);
const failureOf = (open: Promise<unknown>): Promise<string> =>
  open.then(
    () => 'opened',
    (error) => `${error.code} ${error.message}`,
  );

function write({ root }: MachineModules, name: string, source: string): string {
  writeFileSync(join(root, name), `${HEAD}\n${source}`);
  return pathToFileURL(join(root, name)).href;
}

test('a directory opens with the imported machine and with its URL, and the calls have its types', async () => {
  using modules = new MachineModules();
  const options = { directory: modules.data, durability: 'fs', replicas: 1, shards: 1 } as const;
  {
    await using cluster = await openCluster({ ...options, machine: tally });
    assert.is(await add(cluster, 2), 2);
    // @ts-expect-error The command is a number.
    void (() => cluster.propose('ann', 'two'));
  }
  await using cluster = await openCluster<typeof tally>({ ...options, machine: new URL('tally.js', import.meta.url) });
  assert.is(await add(cluster, 3), 5);
  // Options without a type still give a handle that takes bytes.
  void (async (): Promise<Cluster> => openCluster(JSON.parse('{}')).then((opened) => opened));
});

test('a node takes the machine, and a test cluster takes its module', async () => {
  const members = `1@127.0.0.1:${(await freePorts(1))[0]}`;
  await using node = await openNode({
    id: 1,
    members,
    bootstrap: true,
    durability: 'memory',
    shards: 1,
    machine: tally,
  });
  await using cluster = await openTestCluster({ machine: await import('./tally.ts') });
  assert.equal([await add(node, 1), await add(cluster, 2)], [1, 2]);
});

test("a module's only machine may have any name", async () => {
  using modules = new MachineModules();
  const { only } = await import(write(modules, 'named.mjs', 'export const only = make(7);'));
  await using cluster = await openTestCluster<typeof tally>({ machine: only });
  assert.is(await cluster.read('ann', null), 7);
});

test('a machine that workers would not find, or would take for another one, is refused', async () => {
  using modules = new MachineModules();
  const source = 'export default make(1); export const second = make(2), hidden = [make(3)]; export { make };';
  const module = await import(write(modules, 'several.mjs', source));
  for (const machine of [module.second, module.hidden[0], module.make(4)])
    assert.match(
      await failureOf(openTestCluster({ machine })),
      /MACHINE_MODULE \S*several\.mjs defines.*file of its own/,
    );
  // The only machine that this module exports has the same name, version and callers as the hidden one.
  const { hidden } = await import(
    write(modules, 'one.mjs', 'export default make(1); export const hidden = [make(2)];')
  );
  assert.match(await failureOf(openTestCluster({ machine: hidden[0] })), /MACHINE_MODULE \S*one\.mjs defines/);
  for (const machine of [{ ...tally }, tally.definition as never, import('./tally.ts') as never])
    assert.match(await failureOf(openTestCluster({ machine })), /CONFIG .*not a result of defineMachine/);
  const inline = { state: 'store', apply() {}, query() {} } as const;
  assert.match(await failureOf(openTestCluster({ machine: defineMachine(inline) })), /MACHINE_MODULE .*machine-value/);
  const evaluated = new Function('define', 'given', 'return define(given)')(defineMachine, inline);
  assert.match(await failureOf(openTestCluster({ machine: evaluated })), /MACHINE_MODULE .*is not a file/);
});

test('a machine that imports the file that opens it is refused', async () => {
  using modules = new MachineModules();
  const url = write(
    modules,
    'main.mjs',
    "import machine from './needy.mjs'; export const main = () => openCluster({ machine });",
  );
  write(modules, 'needy.mjs', "import './main.mjs'; export default make();");
  assert.match(
    await failureOf((await import(url)).main()),
    /MACHINE_MODULE .*needy\.mjs imports \S*main\.mjs.*third file/,
  );
});

test('the application never runs a second time', () => {
  using modules = new MachineModules();
  const open = `export const open = (machine) =>
    openCluster({ machine, durability: 'memory' }).then((c) => c.close(), (error) => console.log(error.message));`;
  write(modules, 'open.mjs', open);
  write(modules, 'server.mjs', `${open} const machine = make(); export default machine; await open(machine);`);
  write(modules, 'cyclic.mjs', "import './app.js'; export default make();");
  const app = `import { open } from './open.mjs'; console.log('ran');
    const machine = make(); export default machine;
    setImmediate(async () => { await open(machine); await import('./server.mjs'); await open((await import('./cyclic.mjs')).default); });`;
  write(modules, 'app.js', app);
  writeFileSync(join(modules.root, 'package.json'), '{ "type": "module" }');
  const { stdout, stderr } = spawnSync(process.execPath, ['app'], { cwd: modules.root, encoding: 'utf8' });
  const lines =
    /^ran\n.*app\.js, the program's entry or bundle.*\n.*server\.mjs, the file that opens it.*\n.*cyclic\.mjs imports.*\n$/;
  assert.match(stdout, lines, stdout + stderr);
});

test.run();
