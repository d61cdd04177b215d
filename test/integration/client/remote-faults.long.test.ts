/** `synod/client` and Redis clients against node processes that are paused, cut off, removed, stopped and killed. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { Redis } from 'ioredis';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openClient } from '../../../src/client/index.ts';
import { lock } from '../../../src/client/recipes/index.ts';
import { FaultMesh } from '../../support/fault-proxy.ts';
import { NodeCluster } from '../../support/node-cluster.ts';
import { freePorts } from '../../support/node-process.ts';
import { startCli } from '../../support/run-cli.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/client/remote-faults');
const TIMEOUT_MS = 60_000;

async function startNodes() {
  let mesh!: FaultMesh;
  const nodes = await NodeCluster.make(3, { shards: 1, workers: 1 }, async (listen) => {
    mesh = await FaultMesh.open(listen);
    return listen.map((_, from) => listen.map((port, to) => (from < to ? mesh.port(from, to) : port)));
  });
  const ports = await freePorts(3);
  const start = (index: number, bootstrap = false) =>
    nodes.start(index, { bootstrap, transport: 'tcp', client: { listen: ports[index] } });
  await Promise.all(ports.map((_, index) => start(index, true)));
  await nodes.ready();
  const urls = ports.map((port) => `http://127.0.0.1:${port}`);
  const close = async (): Promise<void> => {
    mesh.heal();
    await nodes.close();
    await mesh.close();
  };
  return { nodes, mesh, urls, start, [Symbol.asyncDispose]: close };
}

/** Lists the URL at `index` first. */
const from = (urls: string[], index: number): string[] => [...urls.slice(index), ...urls.slice(0, index)];

test('no call fails and no watch ends while the nodes are stopped and restarted one by one', async () => {
  await using cluster = await startNodes();
  await using client = openClient({ url: cluster.urls, timeoutMs: TIMEOUT_MS });
  const store = kv(client);
  await using changes = store.watch('n');
  const seen: number[] = [];
  const watching = (async () => {
    for await (const change of changes) if (change.type === 'put') seen.push(Number(change.value));
  })();
  let [count, isRunning] = [0, true];
  const caller = async (): Promise<void> => {
    for (; isRunning; count++) await Promise.all([store.increment('n'), store.get('n')]);
  };
  const callers = Promise.all([caller(), caller()]);
  const progress = (goal = count + 20) => Promise.race([callers, watching, until(() => seen.length >= goal)]);
  for (const index of [0, 1, 2]) {
    await progress();
    await cluster.nodes.node(index).close();
    await progress();
    await cluster.start(index);
    await cluster.nodes.ready();
  }
  isRunning = false;
  await callers;
  const total = Number((await store.get('n'))?.value);
  await Promise.race([watching, until(() => seen.length >= total)]);
  assert.is(total, count);
  assert.equal(
    seen,
    Array.from({ length: total }, (_, i) => i + 1),
  );
});

test('a watch leaves a node that is cut off, and a write that this node held is not applied twice', async () => {
  await using cluster = await startNodes();
  const leader = Math.max(0, await cluster.nodes.leaderOf(0, 0));
  await using client = openClient({ url: from(cluster.urls, leader), timeoutMs: TIMEOUT_MS });
  await using other = openClient({ url: cluster.urls[(leader + 1) % 3], timeoutMs: TIMEOUT_MS });
  await using writer = openClient({ url: from(cluster.urls, leader), timeoutMs: TIMEOUT_MS });
  const changes = kv(client).watch('k')[Symbol.asyncIterator]();
  await Promise.all([kv(client).put('k', 'before'), kv(writer).increment('n')]);
  assert.is((await changes.next()).value.value, 'before');
  const next = changes.next();
  cluster.mesh.isolate(leader, 3);
  await Promise.all([kv(other).put('k', 'after'), kv(writer).increment('n')]);
  assert.is((await next).value.value, 'after');
  await changes.return?.();
  cluster.mesh.heal();
  // The node's lane keeps its order, so this write follows the copy that it held.
  await cluster.nodes.node(leader).propose('fence', kv.put('fence', ''), { timeout: TIMEOUT_MS });
  assert.is((await kv(other).get('n'))?.value, '2');
});

test('a waiting lock is granted although its node was removed and keeps running', async () => {
  await using cluster = await startNodes();
  const removed = (Math.max(0, await cluster.nodes.leaderOf(0, 0)) + 1) % 3;
  const kept = (removed + 1) % 3;
  await using holder = openClient({ url: cluster.urls[kept], timeoutMs: TIMEOUT_MS });
  const held = await lock(holder, 'job', { ttlMs: TIMEOUT_MS });
  // A client that cannot see the leader stays at the first node, which is the one to be removed.
  const urls = [cluster.urls[removed], cluster.urls[kept]];
  await using client = openClient({ url: urls, timeoutMs: TIMEOUT_MS });
  await kv(client).put('connected', '');
  const waiting = lock(client, 'job', { ttlMs: TIMEOUT_MS });
  const { members } = await cluster.nodes.node(kept).status();
  const others = members.filter(({ id }) => id !== removed + 1).map(({ id, host, port }) => ({ id, host, port }));
  await cluster.nodes.node(kept).change(others, { timeout: TIMEOUT_MS });
  await held.release();
  await (await waiting).release();
});

test('a lock outlives its time to live while the node of its client is paused', async () => {
  await using cluster = await startNodes();
  const leader = Math.max(0, await cluster.nodes.leaderOf(0, 0));
  await using client = openClient({ url: from(cluster.urls, leader), timeoutMs: TIMEOUT_MS });
  const ttlMs = 10_000;
  await using held = await lock(client, 'job', { ttlMs });
  const store = kv(client);
  const changes = store.watch('clock')[Symbol.asyncIterator]();
  await store.put('clock', '', { ttlMs });
  cluster.nodes.node(leader).pause();
  assert.equal([(await changes.next()).value.type, (await changes.next()).value.type], ['put', 'delete']);
  await changes.return?.();
  assert.ok(await store.put('guarded', 'x', { held }));
  assert.not.ok(held.signal.aborted);
});

test('Redis clients of `synod node --resp-listen` lose no acknowledged write when each node is killed', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-resp-'));
  const ports = await freePorts(6);
  const members = [0, 1, 2].map((i) => `${i + 1}@127.0.0.1:${ports[i]}`).join();
  const children: ChildProcess[] = [];
  const start = async (i: number, ...more: string[]): Promise<void> => {
    const flags = `--id ${i + 1} --members ${members} --directory ${i} --shards 1 --resp-listen ${ports[3 + i]} --json`;
    children[i] = startCli(['node', ...flags.split(' '), ...more], { directory });
    children[i].stderr?.resume();
    const [line] = await once(createInterface({ input: children[i].stdout as Readable }), 'line');
    assert.is(JSON.parse(line).resp, `redis://127.0.0.1:${ports[3 + i]}`);
  };
  const kill = (child: ChildProcess) => child.kill('SIGKILL') && once(child, 'exit');
  const options = { maxRetriesPerRequest: 0, retryStrategy: () => 50 };
  const clients = [3, 4, 5].map((i) => new Redis(ports[i], '127.0.0.1', options).on('error', () => {}));
  const sums: number[][] = [[], [], []];
  let [failed, isRunning] = [0, true];
  const callers = clients.map(async (client, i) => {
    while (isRunning)
      await client.incr('n').then(
        (sum) => sums[i].push(sum),
        () => failed++,
      );
  });
  const progress = (i: number, goal = sums[i].length + 20) => until(() => sums[i].length >= goal);
  try {
    await Promise.all([0, 1, 2].map((i) => start(i, '--bootstrap')));
    for (const i of [0, 1, 2]) {
      await Promise.all([progress(0), progress(1), progress(2)]);
      await kill(children[i]);
      await progress((i + 1) % 3);
      await start(i);
    }
    await progress(2);
    isRunning = false;
    await Promise.all(callers);
    const [all, total] = [sums.flat(), Number(await clients[0].get('n'))];
    assert.is(new Set(all).size, all.length);
    assert.ok(total >= Math.max(...all) && total <= all.length + failed, `${all.length} ${failed} ${total}`);
  } finally {
    isRunning = false;
    for (const client of clients) client.disconnect();
    await Promise.all(children.map(kill));
    rmSync(directory, { recursive: true, force: true });
  }
});

test.run();
