/** Loading libfabric and opening its endpoints leaves the application's signal handlers and variables in place. */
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
const { binding, reason: path } = loadNative('auto');
const withAddon = linuxPart(binding) === undefined ? test.skip : test;

withAddon('no handler is added or replaced', () => {
  const { status, stdout, stderr } = spawnSync(process.execPath, ['-e', PROGRAM, path], { encoding: 'utf8' });
  assert.is(status, 7, stderr);
  const { link, before, after } = JSON.parse(stdout);
  if (link < 0) console.log('SKIPPED: the signal handlers of an endpoint (1): libfabric has no shm provider');
  assert.is(after, before);
});

withAddon("the variables of libfabric are set once each, and the application's are kept", () => {
  const program = `const binding = require(process.argv[1]);
    const alive = setTimeout(() => {}, 60_000);
    const domain = binding.fabricOpen('shm', '', () => {
      process.env.FI_LATER = 'added';
      console.log(Object.entries(process.env).filter(([name]) => name.startsWith('FI_')).sort().join(' '));
      binding.fabricClose(domain);
      clearTimeout(alive);
    });`;
  const env = { FI_MR_CACHE_MAX_COUNT: '9', FI_UNIVERSE_SIZE: '16' };
  const { stdout, stderr } = spawnSync(process.execPath, ['-e', program, path], { encoding: 'utf8', env });
  const expected = 'FI_LATER,added FI_MR_CACHE_MAX_COUNT,0 FI_MR_CACHE_MONITOR,disabled FI_UNIVERSE_SIZE,16';
  assert.is(stdout.trim(), expected, stderr);
});

test.run();
