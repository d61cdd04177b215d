/**
 * Tests copied, restored, lost and moved directories. No acknowledged write may be lost, and no node may answer without
 * it (I24, S13).
 */
import { cpSync, linkSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Cluster, type ClusterOptions, kv, openCluster } from '../../../src/index.ts';
import { acceptDirectory } from '../../../src/storage/datadir/accept.ts';
import { NodeCluster } from '../../support/node-cluster.ts';
import type { NodeProcess } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const TIMEOUT = { timeout: 20_000 };
const SHORT = { timeout: 1500 };

const test = suite('copies');

/** The node tests share one cluster. The last of them destroys its disks. */
let cluster: NodeCluster;
test.before(async () => {
  cluster = await NodeCluster.make(3, { shards: 1, transport: 'tcp' });
  await cluster.startAll(true);
});
test.after(() => cluster.close());

/** Waits until all three nodes run and are verified. While one is unverified, an election needs all of them. */
async function settled(): Promise<void> {
  await Promise.all([0, 1, 2].map((node) => cluster.nodes[node] ?? cluster.start(node)));
  await cluster.ready();
  const isVerified = (_: unknown, node: number): boolean =>
    JSON.parse(readFileSync(join(cluster.directory, `node-${node + 1}`, 'stamp.json'), 'utf8')).isInDoubt === false;
  await until(() => cluster.nodes.every(isVerified));
}

const textOf = (reply: Uint8Array): string => new TextDecoder().decode(kv.decodeReply(reply).value);
const get = async (node: NodeProcess, key: string, options = TIMEOUT): Promise<string> =>
  textOf(await node.read(key, kv.get(key), options));

function replaceBy(home: string, copy: string): void {
  rmSync(home, { recursive: true });
  cpSync(copy, home, { recursive: true });
}

test('a restored copy of a running node does not vote, so nothing is served without the node that has newer data', async () => {
  await settled();
  const home = join(cluster.directory, 'node-1');
  const copy = join(cluster.directory, 'copy');
  await cluster.node(0).propose('a', kv.put('a', 'old'), TIMEOUT);
  cpSync(home, copy, { recursive: true });
  await cluster.kill(2);
  await cluster.node(0).propose('a', kv.put('a', 'new'), TIMEOUT);
  await cluster.kill(0);
  await cluster.kill(1);
  replaceBy(home, copy);
  const [first, third] = await Promise.all([cluster.start(0), cluster.start(2)]);
  const answers = await Promise.allSettled([get(first, 'a', SHORT), get(third, 'a', SHORT)]);
  assert.equal(
    answers.map(({ status }) => status),
    ['rejected', 'rejected'],
  );
  await cluster.start(1);
  for (const node of [0, 1, 2]) assert.is(await get(cluster.node(node), 'a'), 'new');
  await settled();
  await cluster.kill(1);
  assert.is(await get(first, 'a'), 'new', 'the copy has learned what it lacked, and votes again');
});

/** Imitates a volume rollback. `stamp.json` stays the same file, so nothing on the disk reveals the rollback. */
function volumeOf(home: string, volume: string): void {
  cpSync(home, volume, { recursive: true, filter: (path) => !path.endsWith('stamp.json') });
  linkSync(join(home, 'stamp.json'), join(volume, 'stamp.json'));
}

test('a rolled-back volume is detected by a peer that saw later responses, and cannot outvote anyone', async () => {
  await settled();
  const home = join(cluster.directory, 'node-1');
  const volume = join(cluster.directory, 'volume');
  await cluster.node(0).propose('a', kv.put('a', 'old'), TIMEOUT);
  await cluster.kill(0);
  volumeOf(home, volume);
  await cluster.start(0);
  await get(cluster.node(0), 'a');
  await cluster.kill(2);
  await cluster.node(0).propose('a', kv.put('a', 'new'), TIMEOUT);
  await cluster.kill(0);
  rmSync(home, { recursive: true });
  renameSync(volume, home);
  const [first, third] = await Promise.all([cluster.start(0), cluster.start(2)]);
  assert.equal([await get(third, 'a'), await get(first, 'a')], ['new', 'new']);
  assert.match(first.warnings.join(), /disk of node 1 was rolled back to .*, and node [23] has seen later responses/);
  await settled();
  await cluster.kill(1);
  assert.is(await get(first, 'a'), 'new', 'it has learned what it lacked, and votes again');
});

test('two rolled-back volumes do not outvote the node with newer data, even after accept', async () => {
  await settled();
  const homes = [1, 2].map((id) => join(cluster.directory, `node-${id}`));
  const killAll = () => Promise.all([0, 1, 2].map((node) => cluster.kill(node)));
  await killAll();
  for (const home of homes) volumeOf(home, `${home}.volume`);
  await settled();
  await cluster.node(2).propose('a', kv.put('a', 'newest'), TIMEOUT);
  await until(async () => (await cluster.node(2).status()).links.every(({ state }) => state === 'up'));
  await killAll();
  await cluster.start(2);
  for (const [node, home] of homes.entries()) {
    rmSync(home, { recursive: true });
    renameSync(`${home}.volume`, home);
    const { warnings } = await cluster.start(node);
    await until(() => warnings.join().includes('was rolled back'));
    await cluster.kill(node);
    acceptDirectory(home);
  }
  await cluster.kill(2);
  const [first] = await Promise.all([cluster.start(0), cluster.start(1)]);
  const [answer] = await Promise.allSettled([get(first, 'a', SHORT)]);
  assert.is(answer.status, 'rejected');
  await settled();
  for (const node of [0, 1, 2]) assert.is(await get(cluster.node(node), 'a'), 'newest');
});

test('a member that was excluded by accept stays out until it rejoins with an empty directory', async () => {
  await settled();
  const [absent, accepted] = [1, 2].map((id) => join(cluster.directory, `node-${id}`));
  await cluster.node(2).propose('a', kv.put('a', 'kept'), TIMEOUT);
  await get(cluster.node(2), 'a');
  await Promise.all([1, 2].map((node) => cluster.kill(node)));
  cpSync(accepted, `${accepted}.old`, { recursive: true });
  await cluster.start(1);
  for (let n = 0; n < 20; n++) await cluster.node(0).propose('a', kv.put('a', 'given up'), TIMEOUT);
  await Promise.all([0, 1].map((node) => cluster.kill(node)));
  replaceBy(accepted, `${accepted}.old`);
  acceptDirectory(accepted);
  await Promise.all([1, 2].map((node) => cluster.start(node)));
  await cluster.node(1).propose('a', kv.put('a', 'anew'), TIMEOUT);
  const { warnings } = await cluster.start(0);
  await until(() => /node [23] went on without this node/.test(warnings.join()));
  assert.ok((await cluster.node(0).status()).links.every(({ state }) => state !== 'up'));
  for (const node of [1, 2]) assert.is(await get(cluster.node(node), 'a'), 'anew');
  await cluster.kill(0);
  assert.match(await cluster.start(0).then(() => 'it opens', String), 'went on without this node');
  rmSync(absent, { recursive: true });
  assert.is(await get(await cluster.start(0, { lostReplicas: 'rejoin' }), 'a'), 'anew');
  await until(async () => (await cluster.node(0).status()).shards.every(({ role }) => role !== 'rejoining'));
});

test('a whole cluster of nodes can restart from copies of its directories', async () => {
  await settled();
  for (let n = 0; n < 20; n++) await cluster.node(n % 3).propose(`k${n}`, kv.put(`k${n}`, `v${n}`), TIMEOUT);
  for (const node of [0, 1, 2]) {
    await cluster.node(node).close();
    cluster.nodes[node] = undefined;
    const home = join(cluster.directory, `node-${node + 1}`);
    cpSync(home, `${home}.copy`, { recursive: true });
    replaceBy(home, `${home}.copy`);
  }
  await cluster.startAll(false);
  for (let n = 0; n < 20; n++) assert.is(await get(cluster.node(n % 3), `k${n}`), `v${n}`);
  await settled();
  await cluster.kill(0);
  await cluster.node(1).propose('k', kv.put('k', 'later'), TIMEOUT);
});

test('two nodes that lost their disks do not form a second cluster, even with bootstrap', async () => {
  await settled();
  await cluster.node(0).propose('a', kv.put('a', 'precious'), TIMEOUT);
  for (const node of [1, 2]) {
    await cluster.kill(node);
    rmSync(join(cluster.directory, `node-${node + 1}`), { recursive: true });
  }
  const lost = await Promise.all([1, 2].map((node) => cluster.start(node, { bootstrap: true })));
  const answers = await Promise.allSettled(lost.map((node) => get(node, 'a', SHORT)));
  assert.ok(answers.every(({ status }) => status === 'rejected'));
});

const warnings: string[] = [];
const logger = {
  debug: () => {},
  info: () => {},
  warn: (_fields: unknown, text?: string) => void warnings.push(String(text)),
  error: () => {},
};

async function withCluster(options: ClusterOptions, run: (cluster: Cluster) => Promise<void>): Promise<void> {
  const cluster = await openCluster({ shards: 2, logger, ...options });
  try {
    await run(cluster);
  } finally {
    await cluster.close();
  }
}

test('an in-process cluster restarts from a copy of its directory, or with one replica replaced by a copy', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-copies-'));
  const directory = join(root, 'data');
  const put = (key: string) => (cluster: Cluster) => cluster.propose(key, kv.put(key, key)).then(() => {});
  const has = async (cluster: Cluster, ...keys: string[]): Promise<void> => {
    for (const key of keys) assert.is(textOf(await cluster.read(key, kv.get(key))), key);
  };
  try {
    await withCluster({ directory }, put('a'));
    // A copy that has been opened has a history of its own, so the old replica comes from a second one.
    for (const name of ['copy', 'old']) cpSync(directory, join(root, name), { recursive: true });
    warnings.length = 0;
    await withCluster({ directory: join(root, 'copy') }, (cluster) => has(cluster, 'a'));
    assert.equal(warnings, [], 'it was closed: nothing can be missing');
    await withCluster({ directory }, put('b'));
    const home = join(directory, 'replica-1');
    renameSync(home, join(root, 'aside'));
    cpSync(join(root, 'old', 'replica-1'), home, { recursive: true });
    await withCluster({ directory }, (cluster) => has(cluster, 'a', 'b'));
    assert.match(warnings.join(), /replica 1 is a copy of .* catches up from the other replicas/);
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
});

test('a process that changes its working directory keeps its logs', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-copies-'));
  const before = process.cwd();
  process.chdir(root);
  try {
    await withCluster({ directory: './data', shards: 1 }, async (cluster) => {
      process.chdir(before);
      for (const replica of [0, 1, 2]) {
        cluster.terminateWorker(replica, 0);
        await cluster.propose('k', kv.put('k', String(replica)));
      }
    });
    await withCluster({ directory: join(root, 'data'), shards: 1 }, async (cluster) =>
      assert.is(textOf(await cluster.read('k', kv.get('k'))), '2'),
    );
  } finally {
    process.chdir(before);
    rmSync(root, { recursive: true, force: true });
  }
});

test.run();
