/** One process at a time in a directory. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { pause, statField } from '../../../../src/platform/os.ts';
import { awaitRelease, lockDirectory } from '../../../../src/storage/datadir/lock.ts';

const test = suite('storage/datadir/lock');
let root = '';
const path = (): string => join(root, 'lock');
/** A holder that cannot be asked for is watched for so long. */
const SHORT_MS = 100;

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-lock-'));
});

test.after.each(() => {
  rmSync(root, { recursive: true, force: true });
});

test('a locked directory is rejected with the name of its holder, and is free after release', () => {
  const { release } = lockDirectory(root);
  assert.throws(() => lockDirectory(root), new RegExp(`held by process ${process.pid}, which is this one`));
  release();
  lockDirectory(root).release();
  assert.equal(readdirSync(root), []);
});

test('the lock of a process that is gone is taken over, and leaves nothing behind', () => {
  const gone = spawnSync(process.execPath, ['-e', '']).pid;
  for (const content of [`${gone} 12345`, '']) {
    writeFileSync(path(), content);
    lockDirectory(root, SHORT_MS).release();
    assert.equal(readdirSync(root), []);
  }
});

/** Another process that changes the time of a file again and again. */
const BEATS = `let n = 0;
setInterval(() => { try { require('node:fs').utimesSync(process.argv[1], ++n, n); } catch {} }, 20);`;

/** What this process writes into a lock. */
function ownLock(): string {
  const home = mkdtempSync(join(tmpdir(), 'synod-lock-'));
  const { release } = lockDirectory(home);
  const content = readFileSync(join(home, 'lock'), 'utf8');
  release();
  rmSync(home, { recursive: true });
  return content;
}

if (existsSync('/proc/self/stat')) {
  const [pid, started, ...surroundings] = ownLock().split(' ');
  const [boot, namespace] = surroundings;

  test('a lock records the pid, start time, boot id and pid namespace', () => {
    assert.is(Number(pid), process.pid);
    assert.match(boot ?? '', /^[0-9a-f-]{36}$/);
    assert.match(namespace ?? '', /^pid:\[\d+\]$/);
  });

  test("a process that reuses a dead holder's pid is not mistaken for it: later, after a reboot, or in another container", () => {
    for (const content of [
      `${pid} 1 ${boot} ${namespace}`,
      `${pid} ${started} 00000000-0000-0000-0000-000000000000 ${namespace}`,
      `${pid} ${started} ${boot} pid:[1]`,
    ]) {
      writeFileSync(path(), content);
      lockDirectory(root, SHORT_MS).release();
    }
    writeFileSync(path(), `${pid} ${started} ${boot} ${namespace}`);
    assert.throws(() => lockDirectory(root), /held by process/);
  });

  test("another user's process holds the lock only if its start time matches", () => {
    const { kill } = process;
    process.kill = () => {
      throw Object.assign(new Error('not permitted'), { code: 'EPERM' });
    };
    try {
      writeFileSync(path(), `${pid} 1 ${boot} ${namespace}`);
      lockDirectory(root).release();
      writeFileSync(path(), `${pid} ${started} ${boot} ${namespace}`);
      assert.throws(() => lockDirectory(root), /held by process/);
    } finally {
      process.kill = kill;
    }
  });

  test('the lock of a killed process is taken over before its parent has waited for it', () => {
    // Node.js waits for a child only in its event loop, which does not run during this test.
    const child = spawn('sleep', ['600'], { stdio: 'ignore' });
    const field = (number: number): string => statField(readFileSync(`/proc/${child.pid}/stat`, 'utf8'), number);
    try {
      writeFileSync(path(), `${child.pid} ${field(22)} ${boot} ${namespace}`);
      assert.throws(() => lockDirectory(root), /held by process/);
    } finally {
      child.kill('SIGKILL');
    }
    while (field(3) !== 'Z') pause(1);
    lockDirectory(root).release();
  });
}

test('a start waits for a holder in another thread, whose lock ends with the thread', async () => {
  const module = new URL('../../../../src/storage/datadir/lock.js', import.meta.url).href;
  const thread = new Worker(
    `const { parentPort, workerData: [module, root] } = require('node:worker_threads');
     import(module).then(({ lockDirectory }) => parentPort.on('message', () => {}).postMessage(!!lockDirectory(root)));`,
    { eval: true, workerData: [module, root] },
  );
  await once(thread, 'message');
  await awaitRelease(root, 1, () => {});
  assert.throws(() => lockDirectory(root), /held by process/);
  await awaitRelease(root, 60_000, () => void thread.terminate());
  const { release } = lockDirectory(root);
  await awaitRelease(root, 60_000, () => assert.unreachable('a thread does not wait for itself'));
  release();
});

test('releasing twice does not release the lock of another', () => {
  const { release } = lockDirectory(root);
  release();
  writeFileSync(path(), 'another');
  release();
  assert.is(readFileSync(path(), 'utf8'), 'another');
});

test('a holder in another pid namespace is detected by its heartbeat, and keeps the lock', () => {
  const holder = spawn(process.execPath, ['-e', BEATS, path()], { stdio: ['ignore', 'pipe', 'inherit'] });
  try {
    writeFileSync(path(), '17 1 00000000-0000-0000-0000-000000000000 pid:[1]');
    assert.throws(() => lockDirectory(root, 60_000), /held by process 17 of another container or another machine/);
    assert.match(readFileSync(path(), 'utf8'), /^17 /);
  } finally {
    holder.kill();
  }
});

test('with OS file locking, the lock is free once its handle is closed, whatever the lock file contains', () => {
  writeFileSync(path(), String(process.pid));
  const held = lockDirectory(root, undefined, 0);
  assert.is(held.name, undefined);
  held.release();
  held.release();
  assert.equal(readdirSync(root), ['lock.held']);
});

test.run();
