/** Loading libfabric and opening its endpoints leaves the application's signal handlers in place. */
import { spawnSync } from 'node:child_process';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { linuxPart, loadNative } from '../../src/platform/addon/binding.ts';

/**
 * Prints which signals have a handler before and after a link is opened with the shm provider, which installs handlers
 * of its own. It then sends itself SIGTERM.
 */
const PROGRAM = `
  const binding = require(process.argv[1]);
  const caught = () => /SigCgt:.*/.exec(require('node:fs').readFileSync('/proc/self/status', 'utf8'))[0];
  process.on('SIGTERM', () => { binding.fabricClose(domain); process.exit(7); });
  setTimeout(() => {}, 60_000);
  const before = caught();
  const domain = binding.fabricOpen('shm', '', () => {
    const link = binding.fabricLink(domain, 4096);
    console.log(JSON.stringify({ link, before, after: caught() }));
    process.kill(process.pid, 'SIGTERM');
  });`;

const test = suite('native/fabric-signals');

test('no handler is added or replaced', () => {
  const { binding, reason: path } = loadNative('auto');
  if (linuxPart(binding) === undefined) return;
  const { status, stdout, stderr } = spawnSync(process.execPath, ['-e', PROGRAM, path], { encoding: 'utf8' });
  assert.is(status, 7, stderr);
  const { link, before, after } = JSON.parse(stdout);
  if (link < 0) console.log('SKIPPED: the signal handlers of an endpoint (1): libfabric has no shm provider');
  assert.is(after, before);
});

test.run();
