import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, openSync } from 'node:fs';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { runCli } from '../../support/run-cli.ts';

const MAIN = fileURLToPath(new URL('../../../src/cli/main.js', import.meta.url));

const run = (...args: string[]) => spawnSync(process.execPath, [MAIN, ...args], { encoding: 'utf8' });

const test = suite('synod command');

test('--help lists the commands and succeeds', () => {
  const { status, stdout } = run('--help');
  assert.is(status, 0);
  assert.match(stdout, /^ {2}demo +run a local cluster under load/m);
});

test('--version prints the version of the package', () => {
  const { version } = createRequire(import.meta.url)('synod/package.json') as { version: string };
  assert.is(run('--version').stdout, `${version}\n`);
});

test('the process exits although a background compiler job finds the heap at its limit', () => {
  // The job allocates a number, and the buffers count towards the limit.
  const preload = `
    const constants = { half: 0.5 };
    const add = (x) => x + constants.half;
    %PrepareFunctionForOptimization(add); add(1.5); add(2.5);
    %OptimizeFunctionOnNextCall(add, 'concurrent'); add(3.5);
    globalThis.buffers = Array.from({ length: 25 }, () => new ArrayBuffer(2 ** 20));`;
  const script = `import { runInThisContext as run } from 'node:vm';
    const { log } = console; console.log = (text) => { log(text); run(${JSON.stringify(preload)}); };`;
  const flags = ['--allow-natives-syntax', '--concurrent-recompilation-delay=100', '--initial-old-space-size=8'];
  const args = [...flags, '--import', `data:text/javascript,${encodeURIComponent(script)}`, MAIN, '--version'];
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 120_000 });
  assert.is(status, 0, stderr);
});

test('without a command, the help is printed and the exit code is 2', () => {
  const { status, stdout } = run();
  assert.is(status, 2);
  assert.match(stdout, /^ {2}demo /m);
});

test('demo --help lists the flags and succeeds', () => {
  const { status, stdout } = run('demo', '--help');
  assert.is(status, 0);
  assert.match(stdout, /--in-flight/);
});

test('a closed stderr pipe does not change the result', async () => {
  const child = spawn(process.execPath, [MAIN, 'nothing'], { stdio: ['ignore', 'ignore', 'pipe'] });
  child.stderr?.destroy();
  const [code] = (await once(child, 'exit')) as [number | null];
  assert.is(code, 2);
});

test('an unknown command, flag or value ends with exit code 2 and one line that names it', () => {
  for (const [args, pattern] of [
    [['dmeo'], /^synod: .*unknown command 'dmeo' \(Did you mean demo\?\)$/m],
    [['brew'], /^synod: .*unknown command 'brew' \(--help shows/],
    [['demo', '--replica', '3'], /^synod: .*'--replica' \(Did you mean --replicas\?\)$/m],
    [['demo', '--colour'], /^synod: .*unknown option '--colour' \(--help shows/],
    [['demo', '--replicas', '2'], /^synod: --replicas: expected an odd number from 1 to 15, got '2'/],
  ] as const) {
    const { status, stdout, stderr } = run(...args);
    assert.is(status, 2);
    assert.is(stdout, '');
    assert.match(stderr, pattern);
    assert.is(stderr.trim().split('\n').length, 1);
  }
});

test.run();

// Tests the command line of `synod node`. integration/cli/synod-node.test.ts tests running nodes.
const nodeTest = suite('cli/commands/node');

nodeTest('the help lists every setting with its flag and variable', async () => {
  const { code, stdout } = await runCli(['node', '--help']);
  assert.is(code, 0);
  for (const part of [
    '--members <value>',
    'SYNOD_MEMBERS',
    '--config <value>',
    '--bootstrap [value]',
    'SYNOD_BOOTSTRAP',
    'Exit codes:',
  ]) {
    assert.ok(stdout.includes(part), part);
  }
});

nodeTest('an invalid configuration is reported before anything starts', async () => {
  for (const [args, pattern] of [
    [['--membres', '1@:1'], /^synod: .*'--membres' \(Did you mean --members\?\)$/m],
    [['--config', 'nowhere.yaml'], /ERR_SYNOD_CONFIG: nowhere.yaml: cannot be read \(ENOENT\)/],
    [['--id', '1'], /ERR_SYNOD_CONFIG: /],
    [['--id', 'one', '--directory', 'd'], /id \(flag --id\): "one" is invalid/],
  ] as const) {
    const { code, stdout, stderr } = await runCli(['node', ...args]);
    assert.is(code, 2, stderr);
    assert.is(stdout, '');
    assert.match(stderr, pattern);
  }
});

(existsSync('/dev/full') ? nodeTest : nodeTest.skip)('a log on a full disk does not end the command', () => {
  const full = openSync('/dev/full', 'w');
  const { status } = spawnSync(process.execPath, [MAIN, 'node', '--id', '1'], { stdio: ['ignore', full, full] });
  closeSync(full);
  assert.is(status, 2);
});

nodeTest.run();
