/** A node's directory is made by an explicit act, belongs to one node of one cluster, and is never started empty by mistake (S13). */

import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../../src/base/errors.ts';
import { RULES_06, RULES_14, RULES_15 } from '../../../../src/base/rules.ts';
import {
  clusterIdOf,
  openNodeDirectory,
  volatileNodeDirectory,
} from '../../../../src/storage/datadir/node-directory.ts';
import { abandonGeneration, isResharding, prepareGeneration } from '../../../../src/storage/datadir/node-generation.ts';
import type { NodeIdentity, OpenedNodeDirectory } from '../../../../src/storage/datadir/node-metadata.ts';

const test = suite('storage/datadir/node-directory');
let root = '';

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-node-'));
});

test.after.each(() => {
  rmSync(root, { recursive: true, force: true });
});

const BASE = {
  cluster: 'c',
  id: 2,
  memberIds: [1, 2, 3],
  shards: 4,
  workers: 2,
  bootstrap: false,
  lostReplicas: 'refuse' as const,
};

function open(changes: Partial<NodeIdentity> = {}): OpenedNodeDirectory {
  return openNodeDirectory({ ...BASE, directory: join(root, 'data'), ...changes });
}

function refusal(changes: Partial<NodeIdentity> = {}): SynodError {
  try {
    open(changes).release();
  } catch (error) {
    return error as SynodError;
  }
  throw new Error('it was taken');
}

/** A first start to the end: logs hold something. */
function bootstrap(): void {
  const directory = open({ bootstrap: true });
  for (let log = 0; log < directory.logs; log++) writeFileSync(join(directory.logDirectory(log), '0.seg'), 'x');
  directory.settle();
  directory.release();
}

test('only a bootstrap turns an empty directory into a voting member', () => {
  assert.is(refusal().code, 'ERR_SYNOD_DIRECTORY_MISMATCH');
  assert.match(refusal().message, /bootstrap: true/);
  const directory = open({ bootstrap: true });
  assert.not(directory.hasLostState);
  assert.is(directory.boots, 1);
  assert.is(directory.logs, 2);
  directory.release();
});

test('a new node routes by hash tag, and a directory keeps its rule', () => {
  const first = open({ bootstrap: true });
  assert.equal([first.routesByTag, first.keys], [true, 'tag']);
  first.release();
  const path = join(root, 'data', 'node.json');
  const { routesByTag: _, ...older } = JSON.parse(readFileSync(path, 'utf8'));
  writeFileSync(path, JSON.stringify({ ...older, routesByTag: null }));
  const undecided = open();
  assert.equal([undecided.routesByTag, undecided.keys], [true, 'tag']);
  undecided.release();
  writeFileSync(path, JSON.stringify(older));
  const made = open();
  assert.equal([made.routesByTag, made.keys], [false, 'plain'], 'directories made before that keep their rule');
  made.release();
  const moved = volatileNodeDirectory({ ...BASE, cluster: 'moved-4711', bootstrap: true });
  assert.equal([moved.routesByTag, moved.keys], [true, 'plain'], 'all know it by the name');
});

test('a first start that was interrupted before its stamp was written is unverified', () => {
  open({ bootstrap: true }).release();
  rmSync(join(root, 'data', 'stamp.json'));
  const directory = open({ bootstrap: true });
  assert.ok(directory.isUnverified);
  directory.release();
});

test('a directory that may have been lost rejoins without votes if it has peers', () => {
  const directory = open({ lostReplicas: 'rejoin' });
  assert.ok(directory.hasLostState && directory.isReplacement);
  directory.release();
  rmSync(join(root, 'data'), { recursive: true });
  assert.is(refusal({ lostReplicas: 'rejoin', memberIds: [1, 2] }).code, 'ERR_SYNOD_DIRECTORY_MISMATCH');
});

test('a later directory has a higher incarnation, and is marked as a replacement', () => {
  const first = open({ bootstrap: true });
  first.release();
  assert.not(first.isReplacement);
  rmSync(join(root, 'data'), { recursive: true });
  const made = Date.now();
  while (Date.now() === made);
  const second = open({ lostReplicas: 'rejoin' });
  second.release();
  assert.ok(second.incarnation > first.incarnation && Number.isSafeInteger(second.incarnation));
  const again = open();
  assert.ok(again.isReplacement, 'for good: a peer may have been down when it came');
  again.release();
});

test('a loss of state stays recorded until the logs have recorded it', () => {
  open({ lostReplicas: 'rejoin' }).release();
  const again = open();
  assert.ok(again.hasLostState, 'a crash before the logs were open');
  for (let log = 0; log < again.logs; log++) writeFileSync(join(again.logDirectory(log), '0.seg'), 'x');
  again.settle();
  again.release();
  const later = open();
  assert.not(later.hasLostState);
  later.release();
});

test('starts are counted even if bootstrap is still set, and identity and incarnation are kept', () => {
  bootstrap();
  const second = open({ bootstrap: true });
  const { incarnation, clusterId } = second;
  assert.is(second.boots, 2);
  assert.is(clusterId, clusterIdOf('c', [3, 2, 1]));
  second.release();
  const third = open({ workers: 7 });
  assert.equal([third.boots, third.incarnation, third.logs], [3, incarnation, 2]);
  third.release();
});

test('another node, name, member set or shard count is rejected, and the error gives the stored value', () => {
  bootstrap();
  const cases: [Partial<NodeIdentity>, RegExp][] = [
    [{ id: 3 }, /node 2, not 3/],
    [{ cluster: 'd' }, /another name/],
    [{ memberIds: [1, 2, 4] }, /1, 2, 3/],
    [{ shards: 5 }, /4 shards, not 5/],
  ];
  for (const [changes, message] of cases) {
    assert.is(refusal(changes).code, 'ERR_SYNOD_DIRECTORY_MISMATCH');
    assert.match(refusal(changes).message, message);
  }
});

test('a new node joins a restored cluster by name, although the id is not derived from the name', () => {
  const joined = { clusterId: 77, memberIds: [1, 3], shards: 4, routesByTag: true };
  assert.match(refusal({ joined }).message, /is not named/);
  assert.match(refusal({ joined: { ...joined, givenName: 'd' } }).message, /is not named/);
  for (const boots of [1, 2]) {
    const directory = open(boots === 1 ? { joined: { ...joined, givenName: 'c' } } : {});
    assert.equal([directory.clusterId, directory.givenName, directory.boots], [77, 'c', boots]);
    directory.release();
  }
});

test('a member that lost everything finds its cluster again, without votes', () => {
  const joined = { clusterId: 77, memberIds: [1, 3], shards: 4, givenName: 'c' };
  for (const isBack of ['founder', 'member'] as const) {
    const directory = open({ lostReplicas: 'rejoin', joined: { ...joined, isBack } });
    assert.equal([directory.clusterId, directory.hasLostState, directory.isReplacement], [77, true, true]);
    assert.is(directory.isJoined, isBack === 'member');
    directory.release();
    rmSync(join(root, 'data'), { recursive: true });
  }
});

test('a member that lost everything and is stopped at once still knows its member index after a restart', () => {
  const member = { host: 'h', port: 1, isVoter: true, incarnation: 5 };
  const members = [3, 4, 2].map((id, place) => ({ ...member, id, place }));
  const set = { epoch: 3, members, removed: [1] };
  const joined = { clusterId: 77, memberIds: [1, 2, 3], shards: 4, givenName: 'c', isBack: 'member', set } as const;
  open({ lostReplicas: 'rejoin', joined }).release();
  const directory = open({ lostReplicas: 'rejoin' });
  assert.equal([directory.members, directory.place, directory.hasLostState], [set, 2, true]);
  directory.release();
});

test('a log that was in use but is now empty is a loss', () => {
  bootstrap();
  rmSync(join(root, 'data', 'log-1'), { recursive: true });
  assert.match(refusal().message, /log-1 was in use/);
  assert.match(refusal({ bootstrap: true }).message, /log-1 was in use/, 'and bootstrap does not hide it');
  const directory = open({ lostReplicas: 'rejoin' });
  assert.ok(directory.hasLostState);
  directory.release();
});

test('a crash during the first start is a first start again', () => {
  open({ bootstrap: true }).release();
  const directory = open();
  assert.not(directory.hasLostState);
  directory.release();
});

test('logs without their identity are refused', () => {
  mkdirSync(join(root, 'data', 'log-0'), { recursive: true });
  writeFileSync(join(root, 'data', 'log-0', '0.seg'), 'x');
  assert.match(refusal({ bootstrap: true }).message, /is missing/);
});

test('the format stays that of release 0.14 until the new rules begin, and never returns to it', () => {
  bootstrap();
  const data = join(root, 'data');
  const format = (): number => JSON.parse(readFileSync(join(data, 'node.json'), 'utf8')).format;
  const formatsAt = (rules: number): unknown[] => {
    const opened = open();
    opened.rules = rules;
    opened.release();
    const before = format();
    prepareGeneration(data, { clusterId: 9, shards: 5, logs: 2, checksum: 0, about: '' });
    const during = [isResharding(data), format()];
    abandonGeneration(data);
    const again = open();
    again.release();
    return [before, during, format(), again.rules];
  };
  for (const rules of [RULES_06, RULES_14 + 1]) assert.equal(formatsAt(rules), [12, [true, 13], 12, rules]);
  assert.equal(formatsAt(RULES_15), [14, [true, 15], 14, RULES_15]);
});

test('a format of another version is refused', () => {
  bootstrap();
  const path = join(root, 'data', 'node.json');
  writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), format: 99 }));
  assert.match(refusal().message, /format 99/);
});

test('foreign files such as lost+found and .DS_Store do not hide the loss of the logs', () => {
  bootstrap();
  for (const log of ['log-0', 'log-1']) {
    rmSync(join(root, 'data', log, '0.seg'));
    mkdirSync(join(root, 'data', log, 'lost+found'));
    writeFileSync(join(root, 'data', log, '.DS_Store'), '');
  }
  assert.match(refusal().message, /log-0 was in use but is now empty/);
});

test('a replacement that no peer has accepted gets a later incarnation at each start, in case its clock was behind', () => {
  const first = open({ lostReplicas: 'rejoin' });
  first.release();
  const made = Date.now();
  while (Date.now() === made);
  const second = open({ lostReplicas: 'rejoin' });
  assert.ok(second.incarnation > first.incarnation);
  second.notePeer(1, { incarnation: 5, boots: 1, mark: 0, beat: 0 });
  second.release();
  const third = open({ lostReplicas: 'rejoin' });
  third.release();
  assert.is(third.incarnation, second.incarnation, 'peers know it by now');
});

test('the path is resolved once, so the logs are found after the working directory changes', () => {
  const before = process.cwd();
  process.chdir(root);
  try {
    const directory = open({ directory: 'data', bootstrap: true });
    assert.is(directory.logDirectory(0), join(process.cwd(), 'data', 'log-0'));
    assert.is(directory.snapshotDirectory, join(process.cwd(), 'data', 'snapshots'));
    process.chdir(before);
    directory.release();
    assert.is(open().boots, 2, 'and gives the right lock back');
  } finally {
    process.chdir(before);
  }
});

test('the stamps of peers are kept across restarts', () => {
  bootstrap();
  const first = open();
  assert.equal(first.peer(3), { incarnation: 0, boots: 0, mark: 0, beat: 0 });
  first.notePeer(3, { incarnation: 77, boots: 4, mark: 0, beat: 0 });
  first.release();
  const second = open();
  assert.equal(second.peer(3), { incarnation: 77, boots: 4, mark: 0, beat: 0 });
  second.release();
});

test('only one process can open the directory at a time', () => {
  const held = open({ bootstrap: true });
  assert.is(refusal().code, 'ERR_SYNOD_DIRECTORY_LOCKED');
  held.release();
});

test('a process that was suspended during a takeover writes nothing', () => {
  const directory = open({ bootstrap: true });
  const { lock } = directory;
  // Elsewhere the system itself holds the directory, and nobody takes it over.
  if (lock === undefined) return directory.release();
  writeFileSync(lock.path, 'another process');
  const stored = (): string[] =>
    ['node.json', 'stamp.json'].map((name) => readFileSync(join(root, 'data', name), 'utf8'));
  const before = stored();
  directory.notePeer(1, { incarnation: 7, boots: 3, mark: 0, beat: 0 });
  directory.settle();
  directory.markVerified();
  directory.release();
  assert.equal(stored(), before);
});

test('without a directory, only a bootstrap starts with votes (S4)', () => {
  assert.not(volatileNodeDirectory({ ...BASE, bootstrap: true }).hasLostState);
  assert.ok(volatileNodeDirectory({ ...BASE, lostReplicas: 'rejoin' }).hasLostState);
  assert.throws(() => volatileNodeDirectory(BASE), /bootstrap: true/);
  const directory = volatileNodeDirectory({ ...BASE, bootstrap: true });
  directory.notePeer(1, { incarnation: 5, boots: 1, mark: 0, beat: 0 });
  assert.equal(directory.peer(1), { incarnation: 5, boots: 1, mark: 0, beat: 0 });
});

test('a node that the cluster knows has lost its state, with or without a directory and bootstrap (S4)', () => {
  const { cluster, memberIds, shards } = BASE;
  const joined = { clusterId: clusterIdOf(cluster, memberIds), memberIds, shards, isBack: 'founder' as const };
  for (const bootstrap of [false, true]) {
    const identity = { bootstrap, lostReplicas: 'rejoin' as const, joined };
    for (const directory of [volatileNodeDirectory({ ...BASE, ...identity }), open(identity)]) {
      assert.ok(directory.hasLostState && directory.isReplacement, `bootstrap: ${bootstrap}`);
      directory.release();
    }
    rmSync(join(root, 'data'), { recursive: true });
  }
});

test('once every log has recorded the loss, none is told to record it again', () => {
  const directory = open({ lostReplicas: 'rejoin' });
  directory.settle();
  assert.not(directory.hasLostState, 'a worker that is restarted asks anew');
  directory.release();
});

test('logs and snapshots of an earlier cluster with the same name are not adopted', () => {
  const directory = open({ bootstrap: true });
  directory.release();
  rmSync(join(root, 'data', 'node.json'));
  mkdirSync(join(directory.snapshotDirectory, 'group-0'), { recursive: true });
  const refused = refusal({ bootstrap: true });
  assert.is(refused.code, 'ERR_SYNOD_DIRECTORY_MISMATCH');
  assert.match(refused.message, /holds snapshots/);
});

test.run();
