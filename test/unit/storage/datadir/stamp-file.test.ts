/** A directory that was copied knows that it is a copy, until its member has learned what it may lack (T1, T6, T7). */
import { cpSync, existsSync, mkdtempSync, readFileSync, renameSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { acceptStamp, hasStamp, readDoubt, StampStore, timeOf } from '../../../../src/storage/datadir/stamp-file.ts';

const test = suite('storage/datadir/stamp-file');
let home = '';

test.before.each(() => {
  home = mkdtempSync(join(tmpdir(), 'synod-stamp-'));
});

test.after.each(() => {
  for (const path of [home, `${home}.copy`]) rmSync(path, { recursive: true, force: true });
});

/** What the temporary directory lies on keeps numbers and births of files. */
const isSteady = process.platform === 'linux' && [0xef53, 0x01021994, 0x58465342].includes(statfsSync(tmpdir()).type);

function copyHome(): void {
  cpSync(home, `${home}.copy`, { recursive: true, preserveTimestamps: true });
  rmSync(home, { recursive: true });
  renameSync(`${home}.copy`, home);
}

test('starts, crashes and renames leave a directory verified, and every start has its own nonce', () => {
  const first = new StampStore(home, 1, 'new');
  renameSync(home, `${home}.copy`);
  renameSync(`${home}.copy`, home);
  const second = new StampStore(home, 2, 'known');
  assert.equal([first.isUnverified, second.isUnverified, second.copy], [false, false, undefined]);
  assert.is.not(first.stamp.mark, second.stamp.mark);
});

test('an empty directory is unverified, and one from an earlier version is trusted once', () => {
  assert.ok(new StampStore(home, 1, 'empty').isUnverified);
  rmSync(join(home, 'stamp.json'));
  assert.not(new StampStore(home, 7, 'known').isUnverified);
});

if (isSteady) {
  test('a copy stays unverified across restarts until it is verified', () => {
    new StampStore(home, 1, 'new').close();
    copyHome();
    const copy = new StampStore(home, 2, 'known');
    assert.equal([copy.isUnverified, copy.copy?.isWhole], [true, true]);
    assert.match(timeOf(copy.copy as { madeMs: number }), /^20\d\d-\d\d-\d\d \d\d:\d\d$/);
    const again = new StampStore(home, 3, 'known');
    assert.equal([again.isUnverified, again.copy], [true, undefined], 'T7');
    again.settle();
    assert.not(new StampStore(home, 4, 'known').isUnverified);
  });

  test('an accepted copy stays accepted across restarts, but a copy of it is not', () => {
    new StampStore(home, 1, 'new');
    assert.not(readDoubt(home).isUnverified);
    copyHome();
    assert.ok(readDoubt(home).isUnverified);
    acceptStamp(home, true);
    const { isUnverified, isAccepted } = new StampStore(home, 2, 'known');
    assert.equal([isUnverified, isAccepted, readDoubt(home).isAccepted], [true, true, true]);
    copyHome();
    assert.equal([readDoubt(home).isAccepted, new StampStore(home, 3, 'known').isAccepted], [false, false]);
    acceptStamp(home, false);
    assert.not(new StampStore(home, 4, 'known').isUnverified);
  });
}

test('an unreadable stamp makes the directory unverified, without needing an operator', () => {
  new StampStore(home, 1, 'new');
  writeFileSync(join(home, 'stamp.json'), '{ half');
  assert.ok(new StampStore(home, 2, 'known').isUnverified);
  assert.is(timeOf({ madeMs: 0 }), 'unknown age');
});

test('a stamp from a later start than the identity file means that one of the two is a copy', () => {
  new StampStore(home, 5, 'new');
  assert.ok(new StampStore(home, 3, 'known').isUnverified);
});

test('the shutdown of a process is recorded once', () => {
  const stamp = new StampStore(home, 1, 'new');
  stamp.close();
  const text = readFileSync(join(home, 'stamp.json'), 'utf8');
  stamp.close();
  assert.is(readFileSync(join(home, 'stamp.json'), 'utf8'), text);
  assert.ok(hasStamp(home) && existsSync(home));
});

test('a proof of a rollback is kept until accept, and does not undo it before the directory is verified', () => {
  new StampStore(home, 1, 'new').markRolledBack(true, 3);
  const restarted = new StampStore(home, 2, 'known');
  assert.equal([restarted.isRolledBack, restarted.witnesses], [true, [3]]);
  acceptStamp(home, true);
  const stamp = new StampStore(home, 3, 'known');
  assert.equal([stamp.isUnverified, stamp.isRolledBack, stamp.witnesses], [true, false, []]);
  stamp.markRolledBack(true, 2);
  assert.not(stamp.isRolledBack);
  stamp.settle();
  stamp.markRolledBack(true, 2);
  assert.equal([stamp.isRolledBack, stamp.isAccepted], [true, false]);
});

test.run();
