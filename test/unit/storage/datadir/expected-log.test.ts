/** Every reader of a WAL compares it with the same facts from its data directory (rule T18). */

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_13 } from '../../../../src/base/rules.ts';
import { openDirectory } from '../../../../src/storage/datadir/cluster-directory.ts';
import { readExpectedLog } from '../../../../src/storage/datadir/expected-log.ts';
import { readJson, writeDurably } from '../../../../src/storage/datadir/files.ts';
import { openNodeDirectory } from '../../../../src/storage/datadir/node-directory.ts';
import { findLogs, inspectLog } from '../../../../src/storage/wal/inspect.ts';

const test = suite<{ root: string }>('storage/datadir/expected-log');
test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-expected-'));
});
test.after.each(({ root }) => rmSync(root, { recursive: true }));

const LAYOUT = { shards: 5, workers: 2, lostReplicas: 'refuse' as const };
const openNode = (directory: string) =>
  openNodeDirectory({ ...LAYOUT, directory, cluster: 'mine', id: 4, memberIds: [4], bootstrap: true });

test("a node's directory gives a log's owner, shards and end", ({ root }) => {
  const directory = openNode(root);
  const identity = { clusterId: directory.clusterId, nodeId: 4, logNumber: 1 };
  assert.equal(readExpectedLog(join(root, 'log-1')), {
    identity,
    groups: [1, 3],
    end: 0,
    closedAt: 0,
    wasOpened: false,
  });
  directory.settle();
  directory.markVerified();
  directory.release([4096, 8192]);
  assert.equal(readExpectedLog(join(root, 'log-1')), {
    identity,
    groups: [1, 3],
    end: 8192,
    closedAt: 8192,
    wasOpened: true,
  });
  assert.match(inspectLog(join(root, 'log-1')).damage?.reason ?? '', /position 8192 when it was closed/);
  for (const log of [0, 1]) writeFileSync(join(root, `log-${log}/0000000000000000.seg`), '');
  const again = openNode(root);
  again.settle();
  assert.is(readExpectedLog(join(root, 'log-1')).end, 0, 'the log goes on, and may be truncated beyond that end');
  again.release();
});

test('an end tells leftovers apart until a start has checked it, but not if release 0.11 has run since', ({ root }) => {
  const directory = openNode(root);
  directory.settle();
  directory.markVerified();
  directory.release([4096, 8192]);
  for (const log of [0, 1]) writeFileSync(join(root, `log-${log}/0000000000000000.seg`), '');
  const expectEnds = (closedAt: number): void => {
    const read = () => readExpectedLog(join(root, 'log-1'));
    const before = read();
    const refused = openNode(root);
    const during = read();
    refused.release();
    for (const expected of [before, during, read()]) assert.equal([expected.end, expected.closedAt], [8192, closedAt]);
  };
  expectEnds(8192);
  const path = join(root, 'stamp.json');
  writeDurably(root, path, { ...readJson<object>(path), isClosed: false });
  expectEnds(0);
});

test("so does a cluster's directory", ({ root }) => {
  const directory = openDirectory({ rules: RULES_13, ...LAYOUT, directory: root, replicas: 2 });
  directory.settle();
  directory.release([[], [4096, 8192]]);
  const identity = { clusterId: directory.clusterId, nodeId: 2, logNumber: 0 };
  const expected = { identity, groups: [0, 2, 4], end: 4096, closedAt: 4096, wasOpened: true };
  assert.equal(readExpectedLog(join(root, 'replica-1/log-0')), expected);
});

test('a log that was in use and has no file is damaged, also after a crash', ({ root }) => {
  const directory = openNode(root);
  assert.is(inspectLog(join(root, 'log-0')).damage, undefined);
  directory.settle();
  directory.release();
  assert.match(inspectLog(join(root, 'log-0')).damage?.reason ?? '', /has no file/);
});

test('the logs of a directory are those that a start opens', ({ root }) => {
  openNode(root).release();
  mkdirSync(join(root, 'log-2'));
  rmSync(join(root, 'log-1'), { recursive: true });
  assert.equal(findLogs(root), [join(root, 'log-0'), join(root, 'log-1')]);
  assert.equal(readExpectedLog(join(root, 'log-2')), {});
});

test('a log can be read although the file that describes its directory is damaged', ({ root }) => {
  openNode(root).release();
  writeFileSync(join(root, 'node.json'), '{');
  assert.equal(
    findLogs(root).map((log) => inspectLog(log).records),
    [0, 0],
  );
  assert.throws(() => readExpectedLog(join(root, 'log-0')), /node.json cannot be read/);
});

test.run();
