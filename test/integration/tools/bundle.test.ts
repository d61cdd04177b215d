/** Tests the bundler in a temporary package with minimal entry points. */
import { spawnSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { inBlockScope } from '../../../.build/block-scope.ts';
import { withoutDocComments } from '../../../.build/comments.ts';
import { ENTRIES, MACHINES } from '../../../.build/entries.ts';

const PROGRAMS = fileURLToPath(new URL('../../../../.build/', import.meta.url));
const MODULES = fileURLToPath(new URL('../../../../node_modules', import.meta.url));

const test = suite('bundle');

test('the bundle follows every change of the compiled modules, and leaves them intact', () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-bundle-'));
  const dist = join(root, 'dist');
  const compiled = join(root, '.compiled');
  const index = join(dist, 'src/index.js');
  const bundle = (): void => {
    const { status, stderr } = spawnSync(process.execPath, [join(root, '.build/bundle.ts')], {
      encoding: 'utf8',
    });
    assert.equal([status, stderr], [0, '']);
  };
  const loads = (): string =>
    spawnSync(process.execPath, ['-e', `import(${JSON.stringify(index)}).then(({ a }) => console.log(a))`], {
      encoding: 'utf8',
    }).stdout.trim();
  const compile = (module: string, code: string): void => {
    for (const file of [join(root, `${module}.ts`), join(compiled, `${module}.js`)]) {
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(file, code);
    }
  };
  const entry = "export { a } from './shared.js';\n";
  try {
    writeFileSync(join(root, 'package.json'), '{ "type": "module" }');
    symlinkSync(MODULES, join(root, 'node_modules'));
    cpSync(PROGRAMS, join(root, '.build'), { recursive: true });
    for (const module of [...ENTRIES, ...MACHINES, 'src/platform/real-timers', 'test/old'])
      compile(module, 'export {};\n');
    compile('src/index', entry);
    for (const value of [1, 2]) {
      // An incremental compilation writes only the module that has changed.
      compile('src/shared', `export const a = 'value ${value}';\n`);
      bundle();
      assert.is(loads(), `value ${value}`);
      assert.is(readFileSync(join(compiled, 'src/index.js'), 'utf8'), entry);
    }
    assert.ok(existsSync(join(dist, 'test/old.js')));
    rmSync(join(root, 'test/old.ts'));
    writeFileSync(index, entry); // as a plain `tsc` does
    bundle();
    assert.ok(readFileSync(index, 'utf8').startsWith("export * from '../joined/src/index.js';\n"));
    assert.not(existsSync(join(dist, 'test/old.js')), 'the output of a deleted source is removed');
    assert.ok(readdirSync(join(dist, 'joined/workers')).length >= 3);
  } finally {
    rmSync(root, { recursive: true });
  }
});

test('doc comments are removed, but not text that looks like one', () => {
  assert.is(withoutDocComments('class A {\n  /**\n   * B\n   */\n  b = 1;\n}\n'), 'class A {\n  b = 1;\n}\n');
  const template = 'export const a = `\n  /** B */\n`;\n';
  assert.is(withoutDocComments(template), template);
});

test('a bundle in a block keeps its exports, its variables, and text that looks like a statement', async () => {
  const text = '\nvar x;\nimport y from "z";\nexport { x };\n';
  const code = `import { sep } from "node:path";\nvar n = 0;\nvar t = \`${text}\`;\nfunction f() {\n  return sep + ++n;\n}\nexport {\n  f as default,\n  t\n};\n`;
  const { default: f, t } = await import(`data:text/javascript,${encodeURIComponent(inBlockScope(code))}`);
  assert.equal([f(), f(), t], [`${sep}1`, `${sep}2`, text]);
});

test('no module exports a variable, because a bundle copies its exports once', () => {
  for (const folder of ['src', 'workers'].map((name) => join(MODULES, '..', name)))
    for (const file of readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((name) =>
      name.endsWith('.ts'),
    ))
      assert.not.match(readFileSync(join(folder, file), 'utf8'), /^export (let|var) /m, file);
});

test.run();
