/**
 * Other tests are skipped if the addon or a compiler is missing. CI sets NATIVE=required, and these tests then fail
 * under the same conditions, so that such skips cannot go unnoticed.
 */
import { spawnSync } from 'node:child_process';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { loadNative } from '../../src/platform/addon/binding.ts';
import { loadDouble } from './double.ts';

const test = suite('native/required');
const required = process.env['NATIVE'] === 'required' ? test : test.skip;

required('the addon loads', () => {
  const { binding, reason } = loadNative('auto');
  assert.ok(binding, reason);
});

required('the addon over the test disk loads', () => {
  assert.ok(loadDouble(), 'it did not compile; `node dist/native/build.js --double` prints the reason');
});

for (const compiler of ['cc', 'c++'])
  required(`the compiler ${compiler} runs`, () => {
    assert.is(spawnSync(compiler, ['--version']).status, 0, `${compiler} is missing; install g++ or clang`);
  });

test.run();
