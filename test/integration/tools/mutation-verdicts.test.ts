/** Checks that the verdicts on mutations are right. */
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Judge } from '../../mutate/judge.ts';
import { m } from '../../mutate/mutation.ts';

const test = suite('mutation verdicts');

test('a mutation is detected only by a test that fails or hangs with it, and passes without it', async () => {
  const testOf = (check: string): string => `import { test } from '${import.meta.resolve('uvu')}';
    import { f } from '../../src/f.js';
    test('first', () => {}); test('second', () => { if (!(${check})) throw new Error('no'); }); test.run();`;
  const files = {
    'package.json': '{ "type": "module" }',
    'dist/src/f.js': 'export function f() { return 1; }',
    'dist/test/run-files.js': readFileSync(new URL('../../run-files.js', import.meta.url)),
    'dist/test/unit/strict.test.js': testOf('f() === 1'),
    'dist/test/unit/lax.test.js': testOf('f() > 0'),
    'dist/test/unit/wrong.test.js': testOf('f() === 3'),
  };
  const folder = mkdtempSync(join(tmpdir(), 'synod-mutate-'));
  const [root, copy] = [join(folder, 'root'), join(folder, 'copy')];
  try {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(root, name)), { recursive: true });
      writeFileSync(join(root, name), text);
    }
    cpSync(root, copy, { recursive: true });
    const [patient, hasty] = [new Judge(root, 60_000), new Judge(root, 500)];
    const verdict = (judge: Judge, find: string, replace: string, ...killers: string[]) =>
      judge.judge(m('f', find, replace, '', killers), copy);
    const killer = 'unit/strict.test.js';
    assert.equal(await verdict(patient, '1', '2', 'lax', 'strict'), { kind: 'killed', killer });
    assert.equal(await verdict(patient, '1', 'process.exit(3)', 'strict'), { kind: 'killed', killer });
    assert.equal(await verdict(patient, '1', '2', 'lax'), { kind: 'survived' });
    assert.equal(await verdict(patient, '1', '2', 'wrong'), { kind: 'unsound', killer: 'unit/wrong.test.js' });
    assert.equal(await verdict(patient, '7', '2', 'strict'), { kind: 'stale' });
    assert.equal(await verdict(hasty, 'return', 'for (;;);', 'strict'), { kind: 'hung', killer });
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test.run();
