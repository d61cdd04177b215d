/** Who holds a directory shows that it lives, and notices when somebody took it over. */
import { mkdtempSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../../src/base/errors.ts';
import { hasHeartbeat, LOCK_HEARTBEAT_MS, LockHeartbeat } from '../../../../src/storage/datadir/lock-heartbeat.ts';

const test = suite('storage/datadir/lock-heartbeat');
let root = '';
let path = '';

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-pulse-'));
  path = join(root, 'lock');
  writeFileSync(path, 'me');
  utimesSync(path, 1, 1);
});

test.after.each(() => {
  rmSync(root, { recursive: true, force: true });
});

test('check() updates the heartbeat only when it is due', () => {
  const pulse = new LockHeartbeat({ path, content: 'me' });
  pulse.check(1000);
  assert.ok(statSync(path).mtimeMs > 1000);
  utimesSync(path, 1, 1);
  pulse.check(1000 + LOCK_HEARTBEAT_MS - 1);
  assert.is(statSync(path).mtimeMs, 1000);
  pulse.check(1000 + LOCK_HEARTBEAT_MS);
  assert.ok(statSync(path).mtimeMs > 1000);
});

test('check() throws after another process has taken over the lock', () => {
  const pulse = new LockHeartbeat({ path, content: 'me' });
  pulse.check(0);
  writeFileSync(path, 'another');
  assert.throws(
    () => pulse.check(LOCK_HEARTBEAT_MS),
    (error: SynodError) => error.code === 'ERR_SYNOD_DIRECTORY_LOCKED' && /took over/.test(error.message),
  );
  rmSync(path);
  assert.throws(() => pulse.check(LOCK_HEARTBEAT_MS), /was deleted or moved, or another process took over/);
});

test('a lock file that does not change, or disappears, has no heartbeat', () => {
  assert.not(hasHeartbeat(path, 100));
  rmSync(path);
  assert.not(hasHeartbeat(path, 100));
});

test.run();
