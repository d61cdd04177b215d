/** The directory is made once, belongs to one cluster and one process, and is never started empty by mistake (S13). */

import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { RULES_13 } from '../../../../src/base/rules.ts';
import { type OpenedDirectory, openDirectory } from '../../../../src/storage/datadir/cluster-directory.ts';
import { mintId } from '../../../../src/storage/datadir/files.ts';
import { readCounted } from '../../../../src/storage/datadir/start-count.ts';

const test = suite('storage/datadir/cluster-directory');
let root = '';

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-directory-'));
});

test.after.each(() => {
  rmSync(root, { recursive: true, force: true });
});

const home = (replica: number): string => join(root, 'data', `replica-${replica}`);
const clusterFile = (): string => join(root, 'data', 'cluster.json');
const identity = (replica: number) =>
  readCounted<Record<'clusterId' | 'nodeId' | 'incarnation' | 'boots', number> & { isForgotten: boolean }, 'boots'>(
    join(home(replica), 'identity.json'),
    'boots',
  );

function open(changes: Partial<Parameters<typeof openDirectory>[0]> = {}): OpenedDirectory {
  return openDirectory({
    rules: RULES_13,
    directory: join(root, 'data'),
    replicas: 3,
    shards: 4,
    workers: 2,
    lostReplicas: 'refuse',
    ...changes,
  });
}

/** Opens and closes; returns what was learned. */
function visit(changes: Parameters<typeof open>[0] = {}): OpenedDirectory {
  const opened = open(changes);
  opened.release();
  return opened;
}

/** A start that gets through: every log has a segment, and the start counts. */
function run(changes: Parameters<typeof open>[0] = {}): boolean[] {
  const opened = open(changes);
  const forgotten = [0, 1, 2].map((replica) => opened.hasLostState(replica));
  for (let replica = 0; replica < 3; replica++) {
    for (let log = 0; log < 2; log++) writeFileSync(join(opened.logDirectory(replica, log), '0.seg'), 'x');
  }
  opened.settle();
  opened.release();
  return forgotten;
}

function refusal(changes: Parameters<typeof open>[0] = {}): SynodError {
  try {
    visit(changes);
  } catch (error) {
    assert.instance(error, SynodError, String(error));
    return error as SynodError;
  }
  throw new Error('the directory was opened');
}

function mismatch(pattern: RegExp, changes: Parameters<typeof open>[0] = {}): void {
  const error = refusal(changes);
  assert.is(error.code, 'ERR_SYNOD_DIRECTORY_MISMATCH');
  assert.match(error.message, pattern);
}

test('the first start creates the cluster, its replicas and their logs, with new ids', () => {
  const opened = visit();
  assert.is(opened.logs, 2);
  assert.is(opened.logDirectory(2, 1), join(home(2), 'log-1'));
  for (let replica = 0; replica < 3; replica += 1) {
    assert.equal(readdirSync(home(replica)).sort(), ['identity.json', 'log-0', 'log-1', 'stamp']);
    const { clusterId, nodeId, incarnation } = identity(replica);
    assert.equal([clusterId, nodeId], [opened.clusterId, replica + 1]);
    assert.ok(Number.isSafeInteger(incarnation) && incarnation > 0);
  }
  assert.is(new Set([0, 1, 2].map((replica) => identity(replica).incarnation)).size, 3);
});

test('later starts find the same cluster id and are counted', () => {
  const first = visit();
  assert.is(identity(1).boots, 1);
  const second = visit();
  assert.is(second.clusterId, first.clusterId);
  assert.is(identity(1).boots, 1, 'a start that did not get through does not count');
  run();
  run();
  assert.is(identity(1).boots, 2);
});

test('a later start changes no JSON file, because nodemon would restart the program', () => {
  const watched = () =>
    (readdirSync(root, { recursive: true }) as string[])
      .filter((name) => name.endsWith('.json'))
      .map((name) => [name, statSync(join(root, name), { bigint: true }).ctimeNs]);
  run();
  const before = watched();
  run();
  run();
  assert.equal([watched(), identity(0).boots], [before, 3]);
});

test('the stamp of an earlier release is renamed, and is not mistaken for a copy', () => {
  run();
  renameSync(join(home(0), 'stamp'), join(home(0), 'stamp.json'));
  const opened = open();
  assert.equal([opened.warnings, opened.isUnverified(0)], [[], false]);
  opened.release();
  assert.not(readdirSync(home(0)).includes('stamp.json'));
});

test('a different workers setting does not change the number of logs', () => {
  visit();
  assert.is(visit({ workers: 4 }).logs, 2);
  assert.is(visit({ workers: 1 }).logs, 2);
});

test('a new directory always routes by hash tag, and one that predates hash tags never does', () => {
  assert.is(visit().routesByTag, true);
  assert.is(visit().routesByTag, true);
  const { routesByTag: _, ...older } = JSON.parse(readFileSync(clusterFile(), 'utf8'));
  writeFileSync(clusterFile(), JSON.stringify(older));
  assert.is(visit().routesByTag, false);
  assert.is(visit().routesByTag, false);
});

test('another shard count, replica count or format is refused with a remedy', () => {
  visit();
  mismatch(/made with 4 shards, not 8: open it with shards 4/, { shards: 8 });
  mismatch(/made with 3 replicas, not 5: open it with replicas 3/, { replicas: 5 });
  writeFileSync(clusterFile(), JSON.stringify({ ...JSON.parse(readFileSync(clusterFile(), 'utf8')), format: 99 }));
  mismatch(/format 99/);
});

test('a replica that lost its directory, identity or log does not start empty', () => {
  visit();
  renameSync(join(home(1), 'log-0'), join(root, 'aside'));
  mismatch(/replica-1.log-0 is missing: .*Restore its directory, or open with lostReplicas: 'rejoin'/);
  renameSync(join(root, 'aside'), join(home(1), 'log-0'));
  renameSync(join(home(1), 'identity.json'), join(root, 'aside'));
  mismatch(/replica-1.identity.json is missing/);
  rmSync(home(1), { recursive: true });
  mismatch(/replica-1.identity.json is missing/);
});

test("S13: with lostReplicas 'rejoin', a replica without its directory or logs is marked as having lost its state", () => {
  const losses = [home(1), join(home(1), 'log-0'), join(home(1), 'identity.json'), join(home(1), 'log-1', '0.seg')];
  assert.equal(run(), [false, false, false]);
  for (const loss of losses) {
    rmSync(loss, { recursive: true });
    mismatch(/replica-1.*(missing|empty)/);
    visit({ lostReplicas: 'rejoin' });
    assert.equal(run({ lostReplicas: 'rejoin' }), [false, true, false], 'until a start gets through');
    assert.equal(run(), [false, false, false]);
  }
});

test('unrelated files in a log directory do not hide the loss of its segments', () => {
  run();
  rmSync(join(home(1), 'log-0', '0.seg'));
  mkdirSync(join(home(1), 'log-0', 'lost+found'));
  mismatch(/replica-1.log-0 is empty/);
});

test('paths stay valid after the process changes its working directory', () => {
  const before = process.cwd();
  process.chdir(root);
  const opened = open({ directory: 'data' });
  process.chdir(before);
  opened.release();
  assert.is(opened.logDirectory(0, 0), join(home(0), 'log-0'));
  assert.not(existsSync(join(root, 'data', 'lock')));
});

test('S13: one old copy of a replica starts as unverified, and two are refused', () => {
  run();
  cpSync(home(2), join(root, 'aside'), { recursive: true });
  run();
  rmSync(home(2), { recursive: true });
  renameSync(join(root, 'aside'), home(2));
  const opened = visit();
  assert.equal([opened.hasLostState(2), opened.isUnverified(2), opened.isUnverified(0)], [false, true, false]);
  for (const replica of [1, 2]) {
    rmSync(join(home(replica), 'starts'));
    assert.is(identity(replica).boots, 1);
  }
  mismatch(/replica-1 is an old copy .start 1 of 2.; .*replica-2 is an old copy/);
});

test('S13: two lost replicas of three cannot rejoin', () => {
  run();
  for (const replica of [0, 2]) rmSync(home(replica), { recursive: true });
  mismatch(/replica-0.*replica-2.*Restore its directory\.$/, { lostReplicas: 'rejoin' });
});

test('replica directories that were swapped or come from another cluster are refused', () => {
  visit();
  renameSync(home(0), join(root, 'aside'));
  renameSync(home(1), home(0));
  renameSync(join(root, 'aside'), home(1));
  mismatch(/belongs to node 2/);
  renameSync(home(0), join(root, 'aside'));
  visit({ directory: join(root, 'other') });
  cpSync(join(root, 'other', 'replica-0'), home(0), { recursive: true });
  mismatch(/belongs to another cluster/);
});

test('if cluster.json is missing, replicas that hold data are not created again', () => {
  visit();
  rmSync(clusterFile());
  mismatch(/replica-0 holds data, but cluster.json is missing/);
  assert.is(identity(0).boots, 1);
  assert.ok(existsSync(join(home(0), 'log-1')));
});

test('a log with segments is never removed, even if its replica has recorded no start', () => {
  visit();
  rmSync(clusterFile());
  for (const replica of [0, 1, 2]) {
    writeFileSync(join(home(replica), 'identity.json'), JSON.stringify({ ...identity(replica), boots: 0 }));
  }
  writeFileSync(join(home(2), 'log-1', '0000000000000000.seg'), 'votes');
  mismatch(/replica-2 holds data/);
  assert.is(readFileSync(join(home(2), 'log-1', '0000000000000000.seg'), 'utf8'), 'votes');
});

test('the start after an interrupted first start is a first start again', () => {
  mkdirSync(join(home(0), 'log-0'), { recursive: true });
  writeFileSync(join(home(0), 'identity.json'), JSON.stringify({ clusterId: 7, nodeId: 1, incarnation: 5, boots: 0 }));
  mkdirSync(home(1), { recursive: true });
  const { clusterId } = visit();
  assert.is.not(clusterId, 7);
  assert.is(identity(0).clusterId, clusterId);
});

test('a file that cannot be read as JSON is an error, not a first start', () => {
  visit();
  writeFileSync(clusterFile(), '{');
  const error = refusal();
  assert.is(error.code, 'ERR_SYNOD_DIRECTORY');
  assert.match(error.message, /cluster.json cannot be read/);
});

test('a path that cannot be a directory is an error that names it', () => {
  writeFileSync(join(root, 'file'), '');
  const error = refusal({ directory: join(root, 'file', 'data') });
  assert.is(error.code, 'ERR_SYNOD_DIRECTORY');
  assert.match(error.message, /file.data cannot be created or written/);
});

test('a directory in use is refused, and can be taken once it is released', () => {
  const opened = open();
  const error = refusal();
  assert.is(error.code, 'ERR_SYNOD_DIRECTORY_LOCKED');
  assert.ok(error.retryable);
  assert.match(error.message, new RegExp(`held by process ${process.pid}`));
  opened.release();
  visit();
});

test('a refused start leaves no lock behind', () => {
  visit();
  refusal({ shards: 8 });
  assert.not(existsSync(join(root, 'data', 'lock')));
  visit();
});

test('cluster ids are 53-bit numbers and do not repeat', () => {
  const ids = Array.from({ length: 1000 }, () => mintId());
  assert.is(new Set(ids).size, 1000);
  for (const id of ids) assert.ok(Number.isSafeInteger(id) && id > 0);
  assert.ok(Math.max(...ids) > 2 ** 50);
});

test.run();
