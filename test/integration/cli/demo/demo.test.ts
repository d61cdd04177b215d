import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const MAIN = fileURLToPath(new URL('../../../../src/cli/main.js', import.meta.url));

const test = suite<{ folder: string }>('demo command');

test.before.each((context) => {
  context.folder = mkdtempSync(join(tmpdir(), 'synod-'));
});
test.after.each(({ folder }) => rmSync(folder, { recursive: true, force: true }));

const demo = (cwd: string, ...args: string[]) =>
  spawnSync(process.execPath, [MAIN, 'demo', ...args], { cwd, encoding: 'utf8' });

test('a run that does not fit the disk exits with code 2 before it creates anything', ({ folder }) => {
  const { status, stderr } = demo(folder, '--seconds', '3600', '--replicas', '15', '--payload', '65536');
  assert.is(status, 2);
  assert.match(stderr, /^synod: not enough space: the logs may grow to [\d.]+ [GT]iB, \. has .* --seconds/);
  assert.is(existsSync(join(folder, '.synod-demo')), false);
});

test('a .synod-demo directory that the demo did not create is kept, and the exit code is 2', ({ folder }) => {
  mkdirSync(join(folder, '.synod-demo'));
  writeFileSync(join(folder, '.synod-demo', 'precious'), '');
  const { status, stderr } = demo(folder, '--seconds', '1');
  assert.is(status, 2);
  assert.match(stderr, /not created by the demo/);
  assert.ok(existsSync(join(folder, '.synod-demo', 'precious')));
});

test('an engine error is printed with its code, and the exit code is 1', ({ folder }) => {
  writeFileSync(join(folder, 'file'), '');
  const { status, stderr } = demo(folder, '--seconds', '1', '--directory', 'file');
  assert.is(status, 1);
  assert.match(stderr, /^synod: ERR_SYNOD_DIRECTORY/);
});

test.run();
