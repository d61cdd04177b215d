/** Loading built-in machines by name and modules by path or URL, and the errors for invalid modules. */

import { rejects } from 'node:assert';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, relative } from 'node:path';
import { mock } from 'node:test';
import { pathToFileURL } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BUILTIN_MACHINES } from '../../../../src/api/state-machine.ts';
import { SynodError } from '../../../../src/base/errors.ts';
import { RULES_13, RULES_14 } from '../../../../src/base/rules.ts';
import { readCode } from '../../../../src/machine/environment/pinned-code.ts';
import { definitionOf, describeMachine, loadHostedMachine, loadMachine } from '../../../../src/machine/hosting/load.ts';
import { typeScriptRemedy } from '../../../../src/machine/hosting/load-remedies.ts';
import { KvSidecar } from '../../../../src/machine/hosting/sidecar.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { COUNTER_MACHINE } from '../../../support/counter-path.ts';

const OPTIONS = { groupId: 3, replicaIndex: 1 };
const WHOLE = `
export const createMachine = (options) => ({
  options, apply() {}, query() {}, snapshot: () => [], restore() {},
});`;

const test = suite('machine/hosting/load');
let directory = '';

test.before(() => {
  directory = mkdtempSync(join(tmpdir(), 'synod-machine-'));
});
test.after(() => rmSync(directory, { recursive: true }));

function moduleOf(name: string, text: string): string {
  const path = join(directory, name);
  writeFileSync(path, text);
  return path;
}

/** Returns the error from loading `name` and creating a machine with it. */
async function refusal(name: string): Promise<SynodError> {
  try {
    (await loadMachine(name))(OPTIONS);
  } catch (error) {
    if (error instanceof SynodError) return error;
    throw error;
  }
  throw new Error('it was not refused');
}

test('every built-in machine loads by name and has all required methods', async () => {
  for (const name of Object.keys(BUILTIN_MACHINES)) {
    const machine = (await loadMachine(name))(OPTIONS);
    assert.type(machine.apply, 'function');
  }
});

test('a module loads by absolute path, relative path, file URL and data URL, and gets its options', async () => {
  const path = moduleOf('whole.mjs', WHOLE);
  const data = `data:text/javascript,${encodeURIComponent(WHOLE)}`;
  for (const name of [path, relative(process.cwd(), path), pathToFileURL(path).href, data]) {
    const machine = (await loadMachine(name))(OPTIONS) as unknown as { options: unknown };
    assert.equal(machine.options, OPTIONS);
  }
});

test('a defineMachine machine loads from the default export, and its definition is available', async () => {
  const path = moduleOf(
    'typed.mjs',
    `const machine = { apply() {}, query() {}, snapshot() { return []; }, restore() {} };
    export default { definition: 5, createMachine: () => machine };`,
  );
  assert.type((await loadMachine(path))(OPTIONS).apply, 'function');
  assert.is(await definitionOf(path), 5);
  assert.is(await definitionOf('kv'), undefined);
});

test('the default export of a module that was compiled to CommonJS is found', async () => {
  const path = moduleOf(
    'compiled.cjs',
    `Object.defineProperty(exports, '__esModule', { value: true });
    const machine = { apply() {}, query() {}, snapshot() { return []; }, restore() {} };
    exports.default = { definition: 5, createMachine: () => machine };`,
  );
  assert.type((await loadMachine(path))(OPTIONS).apply, 'function');
  assert.is(await definitionOf(path), 5);
});

test('every machine that does not accept kv commands gets a kv sidecar', async () => {
  const path = moduleOf('whole.mjs', WHOLE);
  assert.instance((await loadHostedMachine(path))(OPTIONS), KvSidecar);
  assert.instance((await loadHostedMachine(COUNTER_MACHINE))(OPTIONS), KvSidecar);
  assert.instance((await loadHostedMachine('kv'))(OPTIONS), KvMachine);
});

test('a module that is missing or throws is refused with the cause', async () => {
  const missing = await refusal(join(directory, 'missing.mjs'));
  assert.is(missing.code, 'ERR_SYNOD_MACHINE_MODULE');
  assert.match(missing.message, /missing\.mjs cannot be loaded/);
  assert.match((await refusal(join(directory, 'missing.ts'))).message, /loaded: the file \S+ does not exist/);
  const throwing = await refusal(moduleOf('throwing.mjs', 'throw new Error("no licence")'));
  assert.match(throwing.message, /no licence/);
  assert.is((throwing.cause as Error).message, 'no licence');
});

test('inherited property names such as constructor are not built-in machines', async () => {
  const error = await refusal('constructor');
  assert.is(error.code, 'ERR_SYNOD_MACHINE_MODULE');
  assert.ok(error.message.includes(join(process.cwd(), 'constructor')), 'it is a path');
});

test('a module without createMachine is refused', async () => {
  for (const text of ['export const machine = {};', 'export const createMachine = {};']) {
    const error = await refusal(`data:text/javascript,${encodeURIComponent(text)}`);
    assert.is(error.code, 'ERR_SYNOD_MACHINE_MODULE');
    assert.match(error.message, /is not a state machine/);
  }
});

test('a machine that lacks methods is refused, and the methods are named', async () => {
  const path = moduleOf('half.mjs', 'export const createMachine = () => ({ apply() {}, snapshot: 1, restore() {} });');
  const error = await refusal(path);
  assert.is(error.code, 'ERR_SYNOD_MACHINE_MODULE');
  assert.match(error.message, /lacks query, snapshot\./);
  const none = await refusal(moduleOf('none.mjs', 'export const createMachine = () => undefined;'));
  assert.match(none.message, /lacks apply, query, snapshot, restore\./);
});

test('running out of file descriptors produces an error that names the limit', async () => {
  const module = 'data:text/javascript,throw Object.assign(new Error("EMFILE"), { code: "EMFILE" })';
  const error = await loadMachine(module).catch((reason: Error) => reason);
  assert.match((error as Error).message, /cannot be loaded.*ulimit -n/);
});

test('a machine in TypeScript that cannot be loaded names a setup that works', async () => {
  const error = await refusal(moduleOf('typed.ts', "import './missing.js';"));
  assert.match(error.message, /Worker threads .*npx esbuild typed\.ts/);
  const remedy = (code: string, stripsTypes: boolean, file = 'a.ts') =>
    String(typeScriptRemedy(`file:///app/${file}`, { code }, stripsTypes));
  assert.match(remedy('ERR_UNKNOWN_FILE_EXTENSION', false), /cannot load TypeScript .*without --no-strip-types/);
  assert.match(remedy('ERR_MODULE_NOT_FOUND', true), /must name its \.ts file.*tsx/);
  assert.match(remedy('ERR_UNSUPPORTED_TYPESCRIPT_SYNTAX', true, 'a.mjs'), /parameter properties.*tsx/);
  assert.match(remedy('ERR_UNSUPPORTED_NODE_MODULES_TYPE_STRIPPING', true), /from node_modules, so compile/);
  assert.is(remedy('ERR_MODULE_NOT_FOUND', true, 'a.mjs'), 'undefined');
});

test('a module that failed to load is loaded once it is corrected', async () => {
  await refusal(moduleOf('corrected.mjs', 'export const ='));
  assert.type(await loadMachine(moduleOf('corrected.mjs', WHOLE)), 'function');
});

test('imports are found in any layout, except for those of types and comments', () => {
  const lines = [
    "import {\n a, // price\n größe } from './a.mjs'",
    "/* note */ import './b.mjs'",
    'let files; // lib/** too',
    'let docs; // they start with /** as usual',
    'function f(){}import{c}from"./c.mjs"',
    "const glob = 'src/**/*.js', pattern = '/*'; await import('./d.mjs'); require('./e.mjs')",
    "/**\n * @import { F } from './f.mjs'\n */",
    "const g = (/** @type {import('./f.mjs').F} */ f) => f",
    "  // import './f.mjs'",
    "import type { F } from './f.mjs'",
    "let f: import('./f.mjs').F, all: typeof import('./f.mjs'); import('./g.mjs').then(() => {})",
  ];
  for (const name of 'abcdefg') moduleOf(`${name}.mjs`, '');
  const { hashes } = readCode(pathToFileURL(moduleOf('layouts.ts', lines.join('\n'))).href);
  assert.equal(
    Object.keys(hashes)
      .slice(1)
      .map((path) => basename(path, '.mjs')),
    [...'abcdeg'],
  );
});

test('pinned code follows relative imports and keeps its target when a link is switched', async () => {
  for (const name of ['one', 'two', 'three']) moduleOf(`${name}.mjs`, 'export const a = 1;');
  const imports =
    "import {\n a } from './one.mjs'; export * from './two.mjs';\nimport './three.mjs';\nimport 'node:os';";
  const [first, second] = ['first', 'second'].map((name) =>
    moduleOf(`${name}.mjs`, `${imports}\nexport const name = '${name}';${WHOLE}`),
  );
  const link = join(directory, 'current.mjs');
  symlinkSync(first, link);
  const { code } = await describeMachine(link);
  assert.equal(
    Object.keys(code?.hashes ?? {}).map((path) => basename(path, '.mjs')),
    ['first', 'one', 'two', 'three'],
  );
  rmSync(link);
  symlinkSync(second, link);
  assert.is((await loadHostedMachine(link, { code }))(OPTIONS).user?.declared?.name, 'first');
  moduleOf('two.mjs', 'export const b = 2;');
  assert.match(await loadHostedMachine(link, { code }).then(String, String), /two\.mjs has changed/);
});

test('an import is pinned to the file that Node.js or a TypeScript loader finds', () => {
  const cases = [
    ['m.cjs', './rates', 'rates.json'],
    ['m.cjs', './rates', 'rates.json', 'rates.ts'],
    ['m.ts', './rates', 'rates.ts', 'rates.json'],
    ['m.ts', './rates.js', 'rates.ts'],
    ['m.ts', './lib', 'lib/index.ts'],
    ['lib/m.cjs', '.', 'lib/index.js', 'lib.js'],
    ['lib/m.ts', './', 'lib/index.ts', 'lib.ts'],
    ['lib/m.cjs', '..', 'index.json'],
    ['m.cjs', './lib', 'lib/start.js', 'lib/package.json', 'lib/index.js'],
    ['m.cjs', './100%#.js', '100%#.js'],
    ['m.mjs', './new%20rates.mjs?v=2', 'new rates.mjs'],
  ];
  for (const [index, [importer, specifier, ...files]] of cases.entries()) {
    mkdirSync(join(directory, `case-${index}/lib`), { recursive: true });
    const [expected] = files.map((file) => moduleOf(`case-${index}/${file}`, '{"main":"start.js"}'));
    const { hashes } = readCode(pathToFileURL(moduleOf(`case-${index}/${importer}`, `require('${specifier}')`)).href);
    assert.equal(Object.keys(hashes).slice(1), [realpathSync(expected)], specifier);
  }
});

test('a file is scanned once for each content, and not at all by a thread that is given its hash', async () => {
  const text = `${WHOLE} () => import('./scanned-part.mjs');`;
  const { code } = await describeMachine(moduleOf('scanned.mjs', text));
  const copy = realpathSync(moduleOf('scanned-copy.mjs', text));
  const url = pathToFileURL(copy).href;
  const pinned = code && { ...code, url, hashes: { [copy]: Object.values(code.hashes)[0] } };
  const decoding = mock.method(Buffer.prototype as Buffer, 'toString');
  const scans = () =>
    decoding.mock.calls.filter(
      ({ result, stack }) => String(result).startsWith(text) && /importsOf/.test(String(stack.stack)),
    ).length;
  try {
    await definitionOf(copy, pinned);
    assert.is(scans(), 0);
    for (const content of [text, text, `${text} `]) readCode(pathToFileURL(moduleOf('scanned-copy.mjs', content)).href);
    assert.is(scans(), 2);
  } finally {
    decoding.mock.restore();
  }
});

test('a machine that imports a release before 0.14 is refused with the step, and one of 0.14 loads', async () => {
  const synod = new URL('../../../../src/machine/define-machine.js', import.meta.url).href;
  const pathOf = (latestLevel: number | undefined): string =>
    moduleOf(
      `level-${latestLevel}.mjs`,
      `import { defineMachine } from '${synod}';
      const machine = defineMachine({ state: 'store', apply() {} });
      const createMachine = (options) => Object.assign(machine.createMachine(options), { latestLevel: ${latestLevel} });
      export default { ...machine, createMachine };`,
    );
  const load = async (path: string) => (await describeMachine(path)) && (await loadHostedMachine(path))(OPTIONS);
  for (const path of [undefined, RULES_13].map(pathOf)) {
    const message = `${path} imports a release of Synod before 0.14. Upgrade that installation.`;
    await rejects(load(path), { code: 'ERR_SYNOD_MACHINE_MODULE', message });
  }
  assert.is((await load(pathOf(RULES_14))).user?.latestLevel, RULES_14);
});

test.run();
