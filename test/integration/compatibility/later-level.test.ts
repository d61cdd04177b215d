/** The next release that changes applying can add its level without changing which machines have transactions. */
import { execFile } from 'node:child_process';
import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { packageRoot } from '../../../src/platform/module-url.ts';
import { MachineModules } from '../../support/machine-modules.ts';

const test = suite('an invented level 11');

test('every machine reaches it, and only one with the option can call other keys, also after a power cut', async () => {
  using scratch = new MachineModules();
  const filter = (path: string) => !/\.(d\.ts|test\.js)$/.test(path);
  for (const path of ['package.json', 'dist/src', 'dist/workers', 'dist/joined', 'dist/test'])
    cpSync(join(packageRoot(), path), join(scratch.root, path), { recursive: true, filter });
  symlinkSync(join(packageRoot(), 'node_modules'), join(scratch.root, 'node_modules'), 'junction');
  const rules = join(scratch.root, 'dist/src/base/rules.js');
  writeFileSync(rules, readFileSync(rules, 'utf8').replace('LATEST_LEVEL = RULES_15', 'LATEST_LEVEL = 11'));
  const main = join(scratch.root, 'dist/test/integration/compatibility/later-level-main.js');
  const { stdout } = await promisify(execFile)(process.execPath, [main]);
  assert.equal(JSON.parse(stdout), {
    'transactions: false': Array(2).fill([11, 'ERR_SYNOD_UPGRADING']),
    'transactions: true': Array(2).fill([12, 'other']),
    'both records': [12, 12],
  });
});

test.run();
