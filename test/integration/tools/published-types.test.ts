/** Tests the type declarations that the package publishes. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { checkTypedPrograms } from '../../support/typed-programs/check.ts';

const ROOT = fileURLToPath(new URL('../../../../', import.meta.url));

const test = suite('published types');

test('they compile without skipLibCheck, and offer no internal member', () => {
  const { exports } = JSON.parse(readFileSync(`${ROOT}package.json`, 'utf8'));
  const entries = ['.', './client', './recipes', './testing'].map((name) => exports[name].types);
  const flags =
    '--ignoreConfig --noEmit --strict --listFiles --module nodenext --lib es2026,esnext.disposable --types node';
  const { status, stdout } = spawnSync(
    process.execPath,
    [`${ROOT}node_modules/typescript/bin/tsc`, ...flags.split(' '), ...entries],
    { cwd: ROOT, encoding: 'utf8' },
  );
  assert.is(status, 0, stdout);
  const own = stdout.split(/\r?\n/).filter((file) => file.includes('/dist/src/'));
  assert.ok(own.some((file) => file.endsWith('/handles/node.d.ts')));
  assert.equal(
    own.filter((file) => readFileSync(file, 'utf8').includes('@internal')),
    [],
  );
});

test('the key selects the types of a call, and each mistake gets a readable error', () => {
  checkTypedPrograms([process.execPath, `${ROOT}node_modules/typescript/bin/tsc`]);
});

test.run();
