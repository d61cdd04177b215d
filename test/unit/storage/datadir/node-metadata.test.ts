/** What a node's directory remembers of its own starts and of its peers', and what it becomes when others know better. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { remembers } from '../../../../src/base/generation-stamp.ts';
import { openNodeDirectory } from '../../../../src/storage/datadir/node-directory.ts';
import type { OpenedNodeDirectory } from '../../../../src/storage/datadir/node-metadata.ts';
import { readLogEnds } from '../../../../src/storage/datadir/stamp-file.ts';

const test = suite('storage/datadir/node-metadata');
let root = '';

function open(bootstrap = false): OpenedNodeDirectory {
  const identity = {
    cluster: 'c',
    id: 2,
    memberIds: [1, 2, 3],
    shards: 4,
    workers: 2,
    lostReplicas: 'refuse' as const,
  };
  return openNodeDirectory({ ...identity, directory: join(root, 'data'), bootstrap });
}

/** A first start is over: logs hold something, and the node votes. */
test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-home-'));
  const directory = open(true);
  for (let log = 0; log < directory.logs; log++) writeFileSync(join(directory.logDirectory(log), '0.seg'), 'x');
  directory.settle();
  directory.markVerified();
  directory.release();
});

test.after.each(() => {
  rmSync(root, { recursive: true, force: true });
});

test('a renewed stamp is durable once reported, and an idle node writes only the stamps of its peers', async () => {
  const directory = open();
  directory.notePeer(3, { incarnation: 77, boots: 4, mark: 5, beat: 0 });
  directory.recordPeerCounter(3, 2);
  assert.not(await directory.renew(false));
  assert.ok(await directory.renew(true));
  const { starts } = JSON.parse(readFileSync(join(root, 'data', 'stamp.json'), 'utf8'));
  assert.equal(starts.at(-1), [2, directory.starts.at(-1)?.mark, 1]);
  directory.release();
  assert.not(await directory.renew(true));
  const again = open();
  assert.equal(again.peer(3), { incarnation: 77, boots: 4, mark: 5, beat: 2 });
  again.release();
});

test('a renewal that a newer write overtakes changes nothing', async () => {
  const directory = open();
  const renewal = directory.renew(true);
  directory.release();
  const before = readFileSync(join(root, 'data', 'stamp.json'), 'utf8');
  assert.not(await renewal);
  assert.is(readFileSync(join(root, 'data', 'stamp.json'), 'utf8'), before);
});

test('a rolled-back node starts above the stamp that peers reported, and stays marked until it is verified', () => {
  const directory = open();
  const told = { start: 9, mark: 123, beat: 4 };
  directory.markRolledBack(told, 3, true);
  assert.equal([directory.boots, directory.isUnverified, directory.isRolledBack], [10, true, true]);
  assert.match(directory.unverifiedReason, /node 2 was rolled back to 20.*, and node 3 has seen later responses/);
  directory.release();
  const again = open();
  assert.equal([again.boots, again.isRolledBack, remembers(again.starts, told)], [11, true, true]);
  again.markVerified();
  assert.equal([again.isUnverified, again.isRolledBack], [false, false]);
  again.markRolledBack({ start: 20, mark: 1, beat: 0 }, 1, false);
  assert.equal(
    [again.isUnverified, again.isRolledBack],
    [true, false],
    'who forgot something itself refutes nobody (T11)',
  );
  again.release();
});

test('logs that end before the position recorded at close make the directory unverified, even after a crash', () => {
  open().release([8192, 4096]);
  const directory = open();
  assert.equal([readLogEnds(directory.dataDir as string), directory.isUnverified], [[8192, 4096], false]);
  directory.settle([0]);
  assert.ok(directory.isUnverified);
  assert.match(directory.unverifiedReason, /logs of node 2 are older/);
  directory.release();
  const again = open();
  assert.ok(again.isUnverified);
  again.markVerified();
  again.release();
  const sound = open();
  assert.equal(readLogEnds(sound.dataDir as string), []);
  sound.release();
});

test.run();
