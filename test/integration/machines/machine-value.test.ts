/** `machine` takes the imported machine, whose file the workers load. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { runInThisContext } from 'node:vm';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Cluster, defineMachine, type MachineHandle, openCluster, openNode } from '../../../src/index.ts';
import { checkMachine } from '../../../src/open/machine-option.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import tally from './tally.ts';

const test = suite('integration/machines/machine-value');
const HEAD = `import { defineMachine, openCluster } from '${new URL('../../../src/index.js', import.meta.url)}';
  const make = (answer) => defineMachine({ state: 'store', apply() {}, query: () => answer });`;

const add = (tallies: MachineHandle<typeof tally>, amount: number): Promise<number> => tallies.propose('ann', amount);
const open = (machine: unknown) =>
  openCluster({ machine: machine as typeof tally, durability: 'memory', replicas: 1, shards: 1 });
const failureOf = (opening: Promise<unknown>): Promise<string> =>
  opening.then(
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

test('a relative directory is resolved at the call, before the machine is checked', async () => {
  using modules = new MachineModules();
  using later = new MachineModules();
  const cwd = process.cwd();
  process.chdir(modules.root);
  const opening = openCluster({ machine: tally, directory: 'data', durability: 'fs', replicas: 1, shards: 1 });
  process.chdir(later.root);
  await (await opening.finally(() => process.chdir(cwd))).close();
  assert.equal([existsSync(modules.data), existsSync(later.data)], [true, false]);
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
  await using cluster = await open(only);
  assert.is(await cluster.read('ann', null), 7);
});

test('a machine that workers would not find, or would take for another one, is refused', async () => {
  using modules = new MachineModules();
  const source = 'export default make(1); export const second = make(2), hidden = [make(3)]; export { make };';
  const module = await import(write(modules, 'several.mjs', source));
  for (const machine of [module.second, module.hidden[0], module.make(4)])
    assert.match(await failureOf(open(machine)), /MACHINE_MODULE \S*several\.mjs defines.*file of its own/);
  // The only machine that this module exports has the same name, version and callers as the hidden one.
  const { hidden } = await import(
    write(modules, 'one.mjs', 'export default make(1); export const hidden = [make(2)];')
  );
  assert.match(await failureOf(open(hidden[0])), /MACHINE_MODULE \S*one\.mjs defines/);
  for (const machine of [{ ...tally }, tally.definition as never, import('./tally.ts') as never])
    assert.match(await failureOf(open(machine)), /CONFIG .*not a result of defineMachine/);
  const inline = { state: 'store', apply() {}, query() {} } as const;
  assert.match(await failureOf(open(defineMachine(inline))), /MACHINE_MODULE .*machine-value/);
  const evaluated = new Function('define', 'given', 'return define(given)')(defineMachine, inline);
  assert.match(await failureOf(open(evaluated)), /MACHINE_MODULE .*is not a file/);
});

test('a machine may come from a helper, and its factory may be named createMachine', async () => {
  using modules = new MachineModules();
  write(modules, 'helper.mjs', 'export const entities = (answers) => answers.map((answer) => make(answer));');
  const source = `import { entities } from './helper.mjs';
    export const createMachine = (answer) => entities([answer])[0];
    export default createMachine(3);`;
  await using cluster = await open((await import(write(modules, 'helped.mjs', source))).default);
  assert.is(await cluster.read('ann', null), 3);
});

test('a machine is refused if its module exports a raw machine too, which workers prefer', async () => {
  using modules = new MachineModules();
  const source = 'export default make(1); export const createMachine = (options) => make(2).createMachine(options);';
  const url = write(modules, 'both.mjs', source);
  assert.match(await failureOf(open((await import(url)).default)), /MACHINE_MODULE .*raw machine as createMachine/);
  await using cluster = await open(url);
  assert.is(await cluster.read('ann', null), 2);
});

/** The wrappers in which these tools evaluate a module under its path. */
const WRAPPERS = {
  vitest: (body: string, filename: string) =>
    runInThisContext(`async (defineMachine, exports) => {${body}}`, { filename }),
  vite: (body: string, filename: string) =>
    Reflect.construct((async () => {}).constructor, ['defineMachine', 'exports', `${body}\n//# sourceURL=${filename}`]),
};

async function evaluateCopy(
  { root }: MachineModules,
  name: string,
  wrap = WRAPPERS.vitest,
): Promise<Record<string, typeof tally>> {
  const filename = join(root, name);
  const text = readFileSync(filename, 'utf8').replace(/^import.*/, '');
  const body = text.replace('export default', 'exports.default =').replaceAll('export const ', 'exports.');
  const exports = {};
  await wrap(body, filename)(defineMachine, exports);
  return exports;
}

test('in each further evaluation of a module, only the default of several equal machines is accepted', async () => {
  using modules = new MachineModules();
  const source =
    'export const early = make(1); await 0; export default make(2); export const late = [3, 4].map(make)[0];';
  write(modules, 'copied.mjs', source);
  for (const wrap of [WRAPPERS.vitest, WRAPPERS.vitest, WRAPPERS.vite]) {
    const copy = await evaluateCopy(modules, 'copied.mjs', wrap);
    await checkMachine(copy['default']);
    for (const name of ['early', 'late'])
      assert.match(await failureOf(checkMachine(copy[name])), /copied\.mjs defines/);
  }
});

test('a module may be evaluated again after an edit that moves its machine down', async () => {
  using modules = new MachineModules();
  write(modules, 'edited.mjs', 'export default make(1);');
  const before = await evaluateCopy(modules, 'edited.mjs');
  write(modules, 'edited.mjs', 'const answer = 2; export default make(answer);');
  await checkMachine((await evaluateCopy(modules, 'edited.mjs'))['default']);
  assert.match(await failureOf(checkMachine(before['default'])), /edited\.mjs has changed/);
});

test('another machine of a CommonJS module is refused', async () => {
  using modules = new MachineModules();
  const file = join(modules.root, 'plans.cjs');
  const source = `const make = (n) => globalThis.defineForTest({ state: 'store', apply() {}, query: () => n });
    exports.plans = [1, 2].map(make); exports.default = exports.plans[0]; exports.createMachine = make;`;
  writeFileSync(file, source);
  Reflect.set(globalThis, 'defineForTest', defineMachine);
  const { plans } = createRequire(file)(file);
  await checkMachine(plans[0]);
  assert.match(await failureOf(checkMachine(plans[1])), /plans\.cjs defines/);
  Reflect.deleteProperty(globalThis, 'defineForTest');
});

test('a machine is refused if one of its files has changed since the import, but not if it was only written again', async () => {
  using modules = new MachineModules();
  write(modules, 'limit.mjs', 'export const limit = 1;');
  const url = write(modules, 'limited.mjs', "import { limit } from './limit.mjs'; export default make(limit);");
  const { default: machine } = await import(url);
  write(modules, 'limit.mjs', 'export const limit = 2;');
  assert.match(await failureOf(open(machine)), /MACHINE_MODULE \S*limit\.mjs has changed.*Restart/);
  write(modules, 'limit.mjs', 'export const limit = 1;');
  await checkMachine(machine);
});

test('an import cycle that only the workers enter at the machine is named', async () => {
  using modules = new MachineModules();
  write(modules, 'plan.mjs', "import './index.mjs'; export const plan = make(1);");
  write(modules, 'registry.mjs', "import { plan } from './plan.mjs'; export const plans = [plan];");
  const index = write(modules, 'index.mjs', "export * from './plan.mjs'; export * from './registry.mjs';");
  assert.match(await failureOf(open((await import(index)).plan)), /MACHINE_MODULE .*import cycle with \S*index\.mjs/);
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
  const opener = `export const open = (machine) =>
    openCluster({ machine, durability: 'memory' }).then((c) => c.close(), (error) => console.log(error.message));`;
  write(modules, 'open.mjs', opener);
  write(modules, 'server.mjs', `${opener} const machine = make(); export default machine; await open(machine);`);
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
