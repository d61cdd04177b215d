/** Tests the behavior that differs between operating systems. */
import { constants, existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../src/base/errors.ts';
import { moduleUrl, moduleUrlFrom } from '../../../src/platform/module-url.ts';
import { addonName, fsyncStrategyFor, holdFlagsOf, renameOver } from '../../../src/platform/os.ts';
import { makeThreadPool, threadFile } from '../../../src/platform/thread-pool.ts';

const test = suite('platform');

test('Windows and macOS lock a file for its process, and Linux does not', () => {
  assert.is(holdFlagsOf('linux'), undefined);
  assert.is(holdFlagsOf('darwin'), 0x20 | constants.O_NONBLOCK);
  assert.is(holdFlagsOf('win32'), 0x10000000);
});

test('only Linux has an open flag for durable writes, and other systems use a named flush call', () => {
  assert.equal(fsyncStrategyFor('linux'), { openFlag: constants.O_DSYNC, means: 'O_DSYNC' });
  assert.equal(fsyncStrategyFor('darwin'), { openFlag: 0, means: 'F_FULLFSYNC' });
  assert.equal(fsyncStrategyFor('win32'), { openFlag: 0, means: 'FlushFileBuffers' });
  assert.equal(fsyncStrategyFor('freebsd'), { openFlag: 0, means: 'fdatasync' });
});

test('an operation on a file that another process has open is retried on systems where that helps', () => {
  let calls = 0;
  const busy = (): void => {
    calls += 1;
    if (calls < 3) throw Object.assign(new Error('busy'), { code: 'EBUSY' });
  };
  renameOver('a', 'b', busy, true);
  assert.is(calls, 3);
  calls = 0;
  assert.throws(() => renameOver('a', 'b', busy, false), /busy/);
  assert.is(calls, 1);
});

test('the name of an addon identifies the system, the processor and the C library', () => {
  const glibc = '7f00 r-xp /usr/lib/x86_64-linux-gnu/libc.so.6\n';
  assert.is(addonName('linux', 'x64', glibc), 'linux-x64.node');
  assert.is(addonName('linux', 'arm64', '7f00 r-xp /lib/ld-musl-aarch64.so.1\n'), 'linuxmusl-arm64.node');
  assert.is(addonName('darwin', 'arm64', ''), 'darwin-arm64.node');
});

test.run();

const moduleUrlTest = suite('platform/module-url');

moduleUrlTest('the entry file of every thread exists at its resolved URL', () => {
  for (const path of [
    'workers/group-worker',
    'workers/transport-worker',
    'workers/snapshot-worker',
    'src/machine/kv/machine',
  ]) {
    assert.ok(existsSync(moduleUrl(path)), path);
  }
});

moduleUrlTest('inside a bundle, the error explains how to mark synod as external', () => {
  for (const here of [undefined, 'file:///app/dist/server/main.mjs']) {
    assert.throws(
      () => moduleUrlFrom(here, 'workers/group-worker'),
      (error: SynodError) => error.code === 'ERR_SYNOD_CONFIG' && /Mark it as external/.test(error.message),
    );
  }
});

moduleUrlTest.run();

// Tests that a thread pool runs this package's modules.
const threadPoolTest = suite('platform/thread-pool');

threadPoolTest('a function of a module runs on a thread of its own', async () => {
  const pool = makeThreadPool({ filename: threadFile(moduleUrl('src/platform/os')), maxThreads: 1 });
  const flush = (await pool.run('win32', { name: 'fsyncStrategyFor' })) as object;
  assert.equal(flush, { openFlag: 0, means: 'FlushFileBuffers' });
  await pool.close();
});

threadPoolTest('a thread imports its module, because ending it during `require` would abort the process', async () => {
  const home = mkdtempSync(join(tmpdir(), 'synod thread #'));
  const file = join(home, 'task.mjs');
  writeFileSync(
    file,
    `import { createRequire } from 'node:module';
     export default () => Object.keys(createRequire(import.meta.url).cache).some((path) => path.endsWith('task.mjs'));`,
  );
  const pool = makeThreadPool({ filename: threadFile(pathToFileURL(file)), maxThreads: 1 });
  try {
    assert.is(await pool.run(undefined), false);
  } finally {
    await pool.close();
    rmSync(home, { recursive: true });
  }
});

threadPoolTest('a module on a Windows network share keeps its URL', () => {
  assert.is(threadFile(new URL('file://server/share/task.js')), 'file://server/share/task.js');
});

threadPoolTest.run();
