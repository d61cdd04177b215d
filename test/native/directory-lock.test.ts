/** Tests the flock on a log directory. It excludes other processes, and is released when its holder is killed. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { loadNative } from '../../src/platform/addon/binding.ts';

const test = suite('native directory lock');
const { binding } = loadNative('auto');

if (binding !== undefined) {
  test('a directory that another process has open is rejected until that process exits or is killed', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'synod-native-lock-'));
    const program = `
      const { loadNative } = await import(${JSON.stringify(new URL('../../src/platform/addon/binding.js', import.meta.url).href)});
      process.stdout.write(String(loadNative('required').binding.logOpen(process.argv[1], 'buffered', false)));
      setInterval(() => {}, 1000);`;
    const child = spawn(process.execPath, ['--input-type=module', '-e', program, directory]);
    const [handle] = await once(child.stdout, 'data');
    assert.ok(Number(handle) > 0);
    assert.is(binding.logOpen(directory, 'buffered', false), -constants.errno.EBUSY);
    child.kill('SIGKILL');
    await once(child, 'exit');
    const mine = binding.logOpen(directory, 'buffered', false);
    assert.ok(mine > 0);
    assert.is(binding.logOpen(directory, 'buffered', false), -constants.errno.EBUSY, 'in one process, too');
    binding.logClose(mine);
    rmSync(directory, { recursive: true });
  });
} else test.skip('needs the addon', () => {});

test.run();
