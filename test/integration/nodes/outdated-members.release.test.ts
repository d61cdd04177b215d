/** Nodes with outdated directories, in processes of their own: none forks the data, and a live majority serves. */
import { cpSync, existsSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, type NodeOptions } from '../../../src/index.ts';
import { acceptDirectory } from '../../../src/storage/datadir/accept.ts';
import { NodeCluster } from '../../support/node-cluster.ts';
import { until } from '../../support/until.ts';

const CALL = { timeout: 60_000 };
const test = suite('integration/nodes/outdated-members');
let cluster: NodeCluster;

test.before.each(async () => {
  cluster = await NodeCluster.make(4, { shards: 1, workers: 1 });
});
test.after.each(() => cluster.close());

const home = (id: number): string => join(cluster.directory, `node-${id}`);
const start = (id: number, ids: number[], options: NodeOptions = {}) =>
  cluster.start(id - 1, { members: cluster.members(...ids), ...options });
const put = (id: number, value: string) => cluster.node(id - 1).propose('a', kv.put('a', value), CALL);
const get = async (id: number): Promise<string> =>
  new TextDecoder().decode(kv.decodeReply(await cluster.node(id - 1).read('a', kv.get('a'), CALL)).value);

async function bootstrap(ids: number[]): Promise<void> {
  await Promise.all(ids.map((id) => start(id, ids, { bootstrap: true })));
  await cluster.ready();
  await put(1, 'old');
}

/** Node 1 makes `ids` the members, repeating the request until the `added` nodes listen. */
async function change(ids: number[], added: number[], standbys: number[] = []): Promise<void> {
  const joining = added.map((id) => start(id, ids, { join: true }));
  const request = () => cluster.node(0).change(cluster.members(...ids), { ...CALL, standbys });
  await until(
    () =>
      request().then(
        () => true,
        () => false,
      ),
    CALL.timeout,
  );
  await Promise.all(joining);
}

async function copyFirstNode(ids: number[]): Promise<void> {
  await cluster.kill(0);
  cpSync(home(1), home(0), { recursive: true });
  await start(1, ids);
}

async function rollBackFirstNode(): Promise<void> {
  await cluster.kill(0);
  rmSync(home(1), { recursive: true });
  renameSync(home(0), home(1));
}

test('an old copy of the first node of a grown cluster catches up and votes again', async () => {
  await bootstrap([1]);
  await copyFirstNode([1]);
  await put(1, 'old');
  await change([1, 2, 3], [2, 3]);
  await put(2, 'new');
  await rollBackFirstNode();
  await start(1, [1]);
  assert.is(await get(1), 'new');
  await cluster.ready();
  await cluster.kill(1);
  await put(1, 'again');
  assert.is(await get(3), 'again');
});

test('an old copy of the first node that has served alone stops when the other members reach it', async () => {
  await bootstrap([1]);
  await copyFirstNode([1]);
  await put(1, 'old');
  await change([1, 2, 3], [2, 3]);
  await put(2, 'new');
  await Promise.all([cluster.kill(1), cluster.kill(2), rollBackFirstNode()]);
  const { warnings } = await start(1, [1]);
  await put(1, 'forked');
  await cluster.ready();
  await Promise.all([start(2, [1, 2, 3]), start(3, [1, 2, 3])]);
  await until(() => warnings.join().includes('This node has stopped serving'));
  assert.is(await get(2), 'new');
  await cluster.kill(0);
  assert.match(await start(1, [1, 2, 3]).then(() => 'it opens', String), 'went on without this node');
});

test('a former sole voter rejoins with an empty directory, and writes nothing before a member answers', async () => {
  const all = [1, 2, 3];
  await bootstrap([1]);
  await change(all, [2, 3], [2, 3]);
  for (let n = 0; n < 50; n++) await put(1, `value ${n}`);
  await change(all, []);
  await put(2, 'new');
  await Promise.all(all.map((id) => cluster.kill(id - 1)));
  rmSync(home(1), { recursive: true });
  const early = start(1, all, { lostReplicas: 'rejoin', startTimeoutMs: 500 });
  assert.match(await early.then(() => 'it opens', String), 'ERR_SYNOD_UNREACHABLE');
  assert.not(existsSync(home(1)));
  await Promise.all([start(1, all, { lostReplicas: 'rejoin' }), start(2, all), start(3, all)]);
  assert.is(await get(1), 'new');
  await cluster.ready();
  await cluster.kill(1);
  await put(1, 'again');
});

test('the only voter serves while its standby is down', async () => {
  await bootstrap([1]);
  await change([1, 2], [2], [2]);
  await Promise.all([cluster.kill(0), cluster.kill(1)]);
  await start(1, [1, 2]);
  assert.is(await get(1), 'old');
});

test('a majority serves although one of its members missed a change', async () => {
  await bootstrap([1, 2, 3]);
  await cluster.kill(2);
  await change([1, 3, 4], [4]);
  await put(4, 'new');
  await Promise.all([cluster.kill(0), cluster.kill(1)]);
  await start(3, [1, 2, 3]);
  assert.is(await get(3), 'new');
});

test('a member excluded by accept is refused while the accepted node is down', async () => {
  const all = [1, 2, 3];
  await bootstrap(all);
  await cluster.kill(1);
  await copyFirstNode(all);
  await put(1, 'given up');
  await cluster.kill(2);
  await rollBackFirstNode();
  acceptDirectory(home(1));
  const [second] = await Promise.all([start(2, all), start(1, all)]);
  await put(1, 'new');
  await cluster.kill(0);
  const third = await start(3, all);
  // Node 3 learns of its exclusion from a probe or from a refused handshake, whichever comes first.
  const isExcluded = (text: string): boolean => /Node 3 .*was refused.*excluded|without this node/.test(text);
  await until(() => [...second.warnings, ...third.warnings].some(isExcluded), CALL.timeout);
  await start(1, all);
  assert.is(await get(2), 'new');
});

test.run();
