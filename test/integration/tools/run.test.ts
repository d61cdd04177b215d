/** The runner itself, in child processes on fixture suites: every way to fail must be counted and named. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LONG_IN_CI, SHARES } from '../../scopes.ts';

const PROGRAM = fileURLToPath(new URL('../../run.js', import.meta.url));
const HEAD = `import { suite } from ${JSON.stringify(import.meta.resolve('uvu'))};\nconst s = suite('fixture');\n`;
const PASSING = `${HEAD}s('passes', () => {});\ns.run();\n`;

const test = suite<{ root: string }>('run');

test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-run-'));
});
test.after.each((context) => {
  rmSync(context.root, { recursive: true });
});

/** Runs the fixtures, named by their path; returns output, last line and exit code. */
function run(root: string, fixtures: Record<string, string>, ...args: string[]) {
  for (const [name, text] of Object.entries(fixtures)) {
    mkdirSync(join(root, name, '..'), { recursive: true });
    writeFileSync(join(root, name), text);
  }
  writeFileSync(join(root, 'package.json'), '{ "type": "module" }');
  const { stdout, stderr, status } = spawnSync(process.execPath, [PROGRAM, `--root=${root}`, ...args], {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, TEST_EFFORT: '' },
  });
  return { output: stdout + stderr, last: stdout.trimEnd().split('\n').at(-1), status };
}

test('counts passed, failed and skipped tests over files', ({ root }) => {
  const mixed = `${HEAD}s('fails', () => { throw new Error('no'); });\ns('passes', () => {});\ns.skip('later', () => {});\ns.run();\n`;
  const result = run(root, { 'a.test.js': PASSING, 'deep/b.test.js': mixed, 'c.js': 'throw 1' });
  assert.is(result.last, '2 passed, 1 failed, 1 skipped');
  assert.is(result.status, 1);
});

test('the files that failed are named just above the last line', ({ root }) => {
  const fixtures = { 'a.test.js': 'throw 1', 'b.test.js': 'process.exit(3)', 'c.test.js': PASSING };
  assert.match(run(root, fixtures, '--jobs=1').output, /failed: a.test.js\nfailed: b.test.js\n1 passed, 2 failed/);
});

test('a process that does not exit after its last result is ended and named', ({ root }) => {
  const stays = `${PASSING}process.on('exit', () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0));`;
  const { output, last } = run(root, { 'a.test.js': stays }, '--suite-ms=5000');
  assert.match(output, 'did not exit after all results of a.test.js');
  assert.is(last, '1 passed, 0 failed');
});

test('succeeds only if something passed and nothing failed', ({ root }) => {
  const result = run(root, { 'a.test.js': PASSING });
  assert.is(result.last, '1 passed, 0 failed');
  assert.is(result.status, 0);
  assert.is(run(root, {}, 'no-such-part').last, '0 passed, 1 failed');
});

test('files run in parallel, and the output of each stays together', ({ root }) => {
  const meets = (own: string, other: string): string =>
    `import { existsSync, writeFileSync } from 'node:fs';\n${HEAD}s('meets', async () => {
      console.log('${own} begins');
      writeFileSync('${join(root, own)}', '');
      while (!existsSync('${join(root, other)}')) await new Promise(setImmediate);
      console.log('${own} ends');
    });\ns.run();\n`;
  const fixtures = { 'a.test.js': meets('a', 'b'), 'b.test.js': meets('b', 'a') };
  const { last, output } = run(root, fixtures, '--jobs=2');
  assert.is(last, '2 passed, 0 failed');
  for (const own of ['a', 'b']) assert.match(output, new RegExp(`${own} begins\\s+${own} ends`));
});

test('a longer run gives the CPU time of its slowest files and of each folder', ({ root }) => {
  const fixtures = Object.fromEntries(Array.from({ length: 11 }, (_, index) => [`unit/${index}.test.js`, PASSING]));
  const { output } = run(root, fixtures);
  assert.match(output, /slowest files:(\n *\d+\.\d s {2}unit\/\d+\.test\.js){10}\n/);
  assert.match(output, /by folder:\n *(\d+\.\d) s {2}unit\/\n *\1 s {2}total\n/);
});

test('the slowest file of the table starts first, and --record replaces only what has passed', ({ root }) => {
  const [table, built] = [join(root, 'test', 'cpu-seconds.tsv'), join(root, 'dist', 'test')];
  mkdirSync(join(root, 'test'));
  for (const name of 'abc') writeFileSync(join(root, 'test', `${name}.test.ts`), '');
  writeFileSync(table, 'file\na.test.ts\t500.0\t7.0\nb.test.ts\t900.0\t-\ngone.test.ts\t1.0\t-\n');
  const fixtures = { 'a.test.js': PASSING, 'b.test.js': 'throw 1', 'c.test.js': PASSING };
  assert.match(run(built, fixtures, '--jobs=1', '--record').output, /b\.test\.js.*a\.test\.js.*c\.test\.js/s);
  const rows = /^file.*\na\.test\.ts\t\d\d?\.\d\t7\.0\nb\.test\.ts\t900\.0\t-\nc\.test\.ts\t\d+\.\d\t-\n$/;
  assert.match(readFileSync(table, 'utf8'), rows);
});

test('--quick runs the cheap and the new short files, and --ci --skip-quick runs the others', ({ root }) => {
  const built = join(root, 'dist', 'test');
  const quick = ['cheap.test.js', 'new.test.js'];
  const others = ['costly.test.js', 'new.long.test.js', 'cheap.long.test.js', LONG_IN_CI.at(-1) as string];
  const files = [...quick, ...others, 'new.release.test.js'];
  const sources = Object.fromEntries(files.map((file) => [`../../test/${file.replace(/js$/, 'ts')}`, '']));
  const table = 'file\ncheap.test.ts\t1.1\t50.0\ncostly.test.ts\t1.2\t-\ncheap.long.test.ts\t0.1\t-\n';
  const fixtures = { ...sources, ...Object.fromEntries(files.map((file) => [file, PASSING])) };
  const ran = (...args: string[]) =>
    run(built, { ...fixtures, '../../test/cpu-seconds.tsv': table }, ...args).output.match(/(?<=dist.test.)\S+/g);
  assert.equal(ran('--quick')?.sort(), quick);
  assert.equal(ran('--ci', '--skip-quick')?.sort(), others.sort());
});

test('the parts of a run have each file once, and are balanced by the table', ({ root }) => {
  const built = join(root, 'dist', 'test');
  const fixtures = withCosts({ a: 3, b: 3, c: 9, d: 2 });
  const ran = (part: string) => run(built, fixtures, '--jobs=1', `--part=${part}`).output.match(/\w(?=\.test\.js)/g);
  assert.equal([ran('1/2'), ran('2/2')], [['c'], ['a', 'b', 'd']]);
  const empty = run(built, {}, '--part=5/5');
  assert.match(`${empty.status} ${empty.output}`, /^1 this part has no test file/);
  for (const part of ['0/2', '3/2', '2'])
    assert.match(run(built, {}, `--part=${part}`).output, `such as 2/4, got '${part}'`);
});

test('a compiled test whose source was deleted does not run', ({ root }) => {
  const fixtures = { 'dist/test/gone.test.js': PASSING, 'dist/test/here.test.js': PASSING, 'test/here.test.ts': '' };
  assert.is(run(root, fixtures).last, '1 passed, 0 failed');
});

test('arguments filter by part of the path; long files run only when named', ({ root }) => {
  const fixtures = { 'one.test.js': PASSING, 'two.test.js': PASSING, 'three.long.test.js': PASSING };
  assert.is(run(root, fixtures).last, '2 passed, 0 failed');
  assert.match(run(root, fixtures).output, 'long files left out: 1;');
  assert.is(run(root, fixtures, 'two').last, '1 passed, 0 failed');
  assert.is(run(root, fixtures, 'one', 'three').last, '2 passed, 0 failed');
});

/** Returns passing files with their sources and a table, for a root in `dist/test`. A cost of undefined leaves the row out. */
function withCosts(costs: Record<string, number | undefined>): Record<string, string> {
  const rows = Object.entries(costs).map(([name, cost]) => (cost === undefined ? '' : `${name}.test.ts\t${cost}\t-\n`));
  return Object.fromEntries([
    ...Object.keys(costs).flatMap((name) => [
      [`${name}.test.js`, PASSING],
      [`../../test/${name}.test.ts`, ''],
    ]),
    ['../../test/cpu-seconds.tsv', `file\n${rows.join('')}`],
  ]);
}

test('a share has its slow files and all others, and says how to run it again', ({ root }) => {
  const built = join(root, 'dist', 'test');
  const fixtures = withCosts({ 'api/a': 50, b: 2.9, c: undefined, 'd.long': 9, e: 3 });
  const ran = (output: string) =>
    output
      .match(/\b\w(?=(\.long)?\.test\.js)/g)
      ?.sort()
      .join('');
  const share = (text: string) => run(built, fixtures, '--ci', `--share=${text}`).output;
  assert.equal(['1', '2', '3'].map(share).map(ran), ['abcd', 'abce', 'abc']);
  const chosen = share('commit');
  const [, again] = /--share=(\d) runs the same share again\n\d passed/.exec(chosen) ?? [];
  assert.is(ran(share(again)), ran(chosen));
  for (const text of ['0', `${SHARES + 1}`, '1.5', '']) assert.match(share(text), `or commit, got '${text}'`);
});

test('--record-new measures only the files without a record, and drops the rows of deleted files', ({ root }) => {
  const [table, built] = [join(root, 'test', 'cpu-seconds.tsv'), join(root, 'dist', 'test')];
  const fixtures = withCosts({ a: 500, b: 7, 'c.long': undefined, 'd.release': undefined });
  assert.is(run(built, fixtures, '--record-new').last, '1 passed, 0 failed');
  rmSync(join(root, 'test', 'b.test.ts'));
  assert.is(run(built, {}, '--record-new').status, 0);
  assert.match(readFileSync(table, 'utf8'), /^file.*\na\.test\.ts\t500\t-\nc\.long\.test\.ts\t\d+\.\d\t-\n$/);
});

test('--ci runs the short and the long files, and gives long effort only to the listed files', ({ root }) => {
  const expects = (effort: string): string =>
    `${HEAD}s('t', () => { if (process.env.TEST_EFFORT !== '${effort}') throw new Error('effort'); });\ns.run();\n`;
  const fixtures = {
    'property/short.test.js': expects(''),
    'new.long.test.js': expects(''),
    'own.release.test.js': 'throw 1',
    ...Object.fromEntries(LONG_IN_CI.map((path) => [path, expects('long')])),
  };
  assert.is(run(root, fixtures, '--ci').last, `${2 + LONG_IN_CI.length} passed, 0 failed`);
});

test('a folder selects only its files of the scope', ({ root }) => {
  const fixtures = { 'a/one.test.js': PASSING, 'a/two.long.test.js': PASSING, 'b/one.test.js': PASSING };
  assert.is(run(root, fixtures, 'a/').last, '1 passed, 0 failed');
  assert.is(run(root, {}, 'a/', '--all').last, '2 passed, 0 failed');
});

test('the files of the release check run only with --release', ({ root }) => {
  const fixtures = { 'one.test.js': PASSING, 'two.long.test.js': PASSING, 'three.release.test.js': PASSING };
  assert.is(run(root, fixtures, '--all').last, '2 passed, 0 failed');
  assert.is(run(root, fixtures, '--release').last, '1 passed, 0 failed');
});

test('--long runs the long files and those that scale with the effort, and --all every file', ({ root }) => {
  const asks = `// support/effort.js\n${HEAD}s('long', () => { if (process.env.TEST_EFFORT !== 'long') throw new Error('short'); });\ns.run();\n`;
  const fixtures = { 'one.test.js': PASSING, 'two.test.js': asks, 'three.long.test.js': PASSING };
  assert.is(run(root, fixtures, '--long').last, '2 passed, 0 failed');
  assert.is(run(root, {}, '--all').last, '3 passed, 0 failed');
  assert.is(run(root, {}, 'two').last, '0 passed, 1 failed');
});

test('contracts are on before the first import', ({ root }) => {
  const text = `${HEAD}s('on', () => { if (process.env.SYNOD_CONTRACTS !== '1') throw new Error('off'); });\ns.run();\n`;
  assert.is(run(root, { 'a.test.js': text }).last, '1 passed, 0 failed');
});

const SILENT_IN_UVU: Record<string, string> = {
  'a throwing before hook': `${HEAD}s.before(() => { throw new Error('hook'); });\ns('t', () => {});\ns.run();\n`,
  'a throwing after hook': `${HEAD}s.after(() => { throw new Error('hook'); });\ns('t', () => { throw new Error('x'); });\ns.run();\n`,
  'a throwing before.each hook': `${HEAD}s.before.each(() => { throw new Error('hook'); });\ns('t', () => {});\ns.run();\n`,
  'a throwing after.each hook': `${HEAD}s.after.each(() => { throw new Error('hook'); });\ns('t', () => {});\ns.run();\n`,
  'a thrown string': `${HEAD}s('t', () => { throw 'text'; });\ns.run();\n`,
  'a forgotten run()': `${HEAD}s('t', () => {});\n`,
  'a suite without tests': `${HEAD}s.run();\n`,
  'a file that does not load': `import './missing.js';\n`,
  'a rejection that nobody handles': `${HEAD}s('t', async () => { Promise.reject(new Error('lost')); await new Promise(setImmediate); throw new Error('x'); });\ns.run();\n`,
  'an exit in the middle': `${HEAD}s('t', () => process.exit(0));\ns.run();\n`,
  'a crash': `${HEAD}s('t', () => process.kill(process.pid, 'SIGSEGV'));\ns('u', () => new Promise((r) => setTimeout(r, 9e4)));\ns.run();\n`,
};

test('problems that uvu ignores count as failures, and the other files still run', ({ root }) => {
  const kinds = Object.keys(SILENT_IN_UVU);
  const fixtures = Object.fromEntries(
    kinds.map((what, index) => [`unit/kind-${index}.test.js`, SILENT_IN_UVU[what] as string]),
  );
  const { output, last, status } = run(root, { ...fixtures, 'sound.test.js': PASSING });
  assert.match(last as string, /^1 passed, \d+ failed$/);
  assert.is(status, 1);
  // A file's own output begins with its path.
  const said = output.split(/^\S*kind-(\d+)\.test\.js$/m);
  for (const [index, what] of kinds.entries()) {
    const own = said[said.indexOf(String(index)) + 1] as string;
    assert.match(own, /✘|FAIL/, what);
  }
});

test('a unit test that starts a thread or a process fails, and any other test may', ({ root }) => {
  const starts = {
    thread: "new (await import('node:worker_threads')).Worker('', { eval: true })",
    process: "(await import('node:child_process')).spawn(process.execPath, ['-v'])",
    sync: "(await import('node:child_process')).execFileSync(process.execPath, ['-v'])",
  };
  const fixtures = Object.entries(starts).flatMap(([name, code]) => {
    const text = `${HEAD}s('t', async () => { ${code}; await new Promise(setImmediate); });\ns.run();\n`;
    return ['unit', 'integration'].map((folder) => [`test/${folder}/${name}.test.js`, text]);
  });
  const { output, last } = run(root, Object.fromEntries(fixtures));
  assert.is(last, '6 passed, 3 failed');
  for (const name of Object.keys(starts)) assert.match(output, `failed: test/unit/${name}.test.js`);
});

test('a test that never settles, or blocks its thread, is named by the watchdog, but a long suite is not', ({
  root,
}) => {
  const waits = `${HEAD}s('t', () => new Promise(() => { setInterval(() => {}, 1000); }));\ns.run();\n`;
  const blocks = `${HEAD}s('t', () => { Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0); });\ns.run();\n`;
  const long = `${HEAD}for (let i = 0; i < 12; i++) s('t', () => new Promise((end) => setTimeout(end, 500)));\ns.run();\n`;
  const result = run(root, { 'a.test.js': waits, 'b.test.js': blocks, 'c.test.js': long }, '--suite-ms=5000');
  assert.is(result.last, '12 passed, 2 failed');
  assert.match(result.output, /HUNG: a\.test\.js \(suite 1\)/);
  assert.match(result.output, /HUNG: b\.test\.js \(suite 1\)/);
});

test('the command that repeats a property test selects its file, with the same effort', ({ root }) => {
  const folder = join(root, 'test');
  const fixtures = { 'a.release.test.js': `// fast-check\n${PASSING}console.log('effort:', process.env.TEST_EFFORT);` };
  const [, args] =
    /replay: TEST_SEED=\d+ node dist\/test\/run\.js (.+)/.exec(run(folder, fixtures, '--release').output) ?? [];
  const { output, last } = run(folder, {}, ...args.split(' '));
  assert.is(last, '1 passed, 0 failed');
  assert.match(output, 'effort: long');
});

test('a promise that can never settle ends the file early and counts as a failure', ({ root }) => {
  const drained = `${HEAD}s('t', () => new Promise(() => {}));\ns.run();\n`;
  const result = run(root, { 'a.test.js': drained, 'b.test.js': PASSING });
  assert.is(result.last, '1 passed, 1 failed');
  assert.match(result.output, /ENDED EARLY/);
});

test.run();
