/** A flag makes Node.js like a build without `Temporal`. `npm run verify -- no-temporal` uses a real one. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { buildSync } from 'esbuild';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const test = suite('host: a build without Temporal');
const LACKING = '--no-harmony-temporal';
const pathOf = (relative: string): string => fileURLToPath(new URL(relative, import.meta.url));
const newFolder = () => mkdtempDisposableSync(join(tmpdir(), 'synod-temporal-'));

function runProgram(flags: string[], order: string): string[] {
  using folder = newFolder();
  const args = [...flags, pathOf('without-temporal-program.js'), folder.path, order];
  return execFileSync(process.execPath, args, { encoding: 'utf8' }).trim().split(' ');
}

test('values and local times equal those of other builds, and the fingerprint differs', () => {
  const [lacking, again] = ['zones first', 'values first'].map((order) => runProgram([LACKING], order));
  assert.equal([lacking[0], again], ['undefined', lacking]);
  const [type, fingerprint] = runProgram([], 'values first');
  assert.is(fingerprint === lacking[1], type === 'undefined');
});

test('--until takes a time, also with a space before its offset', () => {
  using folder = newFolder();
  const errorFor = (time: string): string => {
    const args = [
      LACKING,
      pathOf('../../../src/cli/main.js'),
      'backup',
      'file',
      '--directory',
      'none',
      '--until',
      time,
    ];
    return spawnSync(process.execPath, args, { cwd: folder.path, encoding: 'utf8' }).stderr;
  };
  for (const time of ['2027-01-04 01:28:17.958 -03', '2027-01-04 01:28:17 +0100', '2027-01-04T21:40[Europe/Berlin]'])
    assert.match(errorFor(time), 'ERR_SYNOD_DIRECTORY');
  assert.match(errorFor('2027-01-04 05:28:17.783 CET'), 'expected a time with its zone');
});

test('a bundled client needs the polyfill only for a Temporal value, and then names the remedy', () => {
  using folder = newFolder();
  const outfile = join(folder.path, 'program.mjs');
  const contents = `import { structured } from '../../../src/client/index.js';
    console.log(structured.decode(structured.encode(1n)));
    structured.decode(Buffer.from('T\\x09\\0\\0\\0Instant 0'));`;
  buildSync({
    stdin: { contents, resolveDir: pathOf('.') },
    outfile,
    bundle: true,
    platform: 'node',
    format: 'esm',
    logLevel: 'error',
  });
  const { stdout, stderr } = spawnSync(process.execPath, [LACKING, outfile], { encoding: 'utf8' });
  assert.is(stdout, '1n\n');
  assert.match(stderr, /SynodError.*Keep synod out of your bundle/);
});

test.run();
