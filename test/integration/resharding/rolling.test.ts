/** Nodes with `reshard: 'rolling'` change their layout while their application keeps every handle. */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import { Worker } from 'node:worker_threads';
import { Redis } from 'ioredis';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { shardOf } from '../../../src/api/routing.ts';
import { describeResharding } from '../../../src/cli/output/resharding.ts';
import { openClient } from '../../../src/client/index.ts';
import { lock, queue } from '../../../src/client/recipes/index.ts';
import { kv, type Node, type NodeOptions, openNode, type ReshardStatus } from '../../../src/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { COUNTER_MACHINE } from '../../support/counter-path.ts';
import { effort } from '../../support/effort.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const ROLLING = { shards: 5, reshard: 'rolling' } as const;
const [OLD, NEW] = [2, 5].map((shards) => ({ shards, byTag: true }));

/** Starts `count` nodes with two shards. `deploy` restarts one with other settings. */
async function start(count: number, common: NodeOptions = {}) {
  const root = mkdtempSync(join(tmpdir(), 'synod-rolling-'));
  const ports = await freePorts(3 * count);
  const members = Array.from({ length: count }, (_, at) => `${at + 1}@127.0.0.1:${ports[at]}`).join();
  const lines: string[] = [];
  const log = (_fields: object, text: string) => void lines.push(text);
  const open = (at: number, options: NodeOptions) =>
    openNode({
      ...{ id: at + 1, members, directory: join(root, `${at}`), shards: 2, workers: 1, timeoutMs: 60_000 },
      ...{ client: { listen: ports[count + at] }, resp: { listen: ports[2 * count + at] } },
      ...{ logger: { debug: log, info: log, warn: log, error: log }, ...common, ...options },
    });
  const nodes: Node[] = await Promise.all(Array.from({ length: count }, (_, at) => open(at, { bootstrap: true })));
  await Promise.all(nodes.map((node) => node.ready()));
  return {
    root,
    nodes,
    lines,
    async deploy(at: number, options: NodeOptions): Promise<Node> {
      await nodes[at].close();
      nodes[at] = await open(at, options);
      return nodes[at];
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(nodes.map((node) => node.close()));
      rmSync(root, { recursive: true, force: true });
    },
  };
}

const hasShards = (shards: number) => (node: Node) =>
  node.status().shards.length === shards && node.status().reshard === undefined;

/** Calls `step` with rising numbers until the returned function is called, which resolves with their count. */
function repeat(step: (number: number) => Promise<unknown>): () => Promise<number> {
  let [count, isStopped] = [0, false];
  const running = (async () => {
    while (!isStopped) await step(count++);
    await step(count++);
    return count;
  })();
  return () => {
    isStopped = true;
    return running;
  };
}

/** Starts callers of every kind. The returned function stops them, and checks that each has lost nothing. */
async function startCallers(nodes: Node[]): Promise<() => Promise<void>> {
  const [node] = nodes;
  const store = kv(node);
  const client = openClient({ url: node.clientUrl as string, timeoutMs: 60_000 });
  const redis = new Redis(node.respUrl as string).on('error', () => {});
  const port = node.port();
  const thread = new Worker(new URL('./rolling-caller.js', import.meta.url), {
    workerData: port,
    transferList: [port],
  });
  await once(thread, 'message');
  await redis.set('redis/before', 'v');
  const held = await lock(node, 'report', { ttlMs: 600_000 });
  const jobs: unknown[] = [];
  const stopWatch = new AbortController();
  const workers = queue(node, 'jobs').process(async (job) => void jobs.push(job.value), { signal: stopWatch.signal });
  const events: string[] = [];
  const watched = (async () => {
    for await (const event of store.watch('watched', { initial: true, signal: stopWatch.signal }))
      events.push(event.type);
  })();
  const stops = [
    repeat((n) => Promise.all([0, 1, 2].map((part) => store.put(`put/${n}/${part}`, 'v')))),
    repeat((n) => store.putMany([0, 1, 2].map((part) => [`many/${n}/${part}`, 'v']))),
    repeat((n) => kv(client).put(`remote/${n}`, 'v')),
    repeat(() => kv(nodes[1]).update('counter', (value) => `${Number(value ?? 0) + 1}`)),
  ];

  // Each writer has a connection of its own, which is idle between two writes.
  const writers = [0, 1, 0, 1].map((at, index) => {
    const own = openClient({ url: nodes[at].clientUrl as string, timeoutMs: 60_000 });
    return { own, stop: repeat(async (n) => assert.is(await kv(own).increment(`writer/${index}`), n + 1)) };
  });

  return async () => {
    await Promise.all(writers.map(({ own, stop }) => stop().finally(() => own.close())));
    thread.postMessage('stop');
    const [fromThread] = await once(thread, 'message');
    assert.is(fromThread.shards, 5);
    const [puts, many, remote, updates] = await Promise.all(stops.map((stop) => stop()));
    await Promise.all(['b', 'c', 'd'].map((key) => redis.set(`redis/${key}`, 'v')));
    redis.disconnect();
    for (const [prefix, count] of Object.entries({
      put: 3 * puts,
      many: 3 * many,
      remote,
      thread: fromThread.count,
      redis: 4,
    })) {
      const listed = await kv(nodes[2]).list(`${prefix}/`).toArray();
      assert.is(listed.length, count, prefix);
      const found = await kv(nodes[2]).getMany(listed.map(({ key }) => key));
      assert.ok(found.every(Boolean), `a key of ${prefix} is in the wrong shard`);
    }
    assert.is((await store.get('counter'))?.value, `${updates}`);
    await queue(client, 'jobs').add('after');
    await until(() => jobs.length === 1 && events.join() === 'reset,put,ready,reset,put,ready');
    assert.not(held.signal.aborted);
    stopWatch.abort();
    await Promise.all([held.release(), workers, watched]);
    await client.close();
  };
}

const test = suite('integration: rolling resharding');
const more = effort(test.skip, test);

test('a deployment changes the count, and every kind of handle continues or says to open it again', async () => {
  await using cluster = await start(3, { closeTimeoutMs: 60_000 });
  const { nodes, deploy } = cluster;
  await kv(nodes[0]).put('watched', 'v');
  for (const at of [0, 1]) await (await deploy(at, ROLLING)).ready();
  const [node] = nodes;
  await until(() => nodes.every((one) => one.status().reshard?.wishes.length === 2));
  await until(() => nodes[2].status().reshard?.awaited.join() === '3');
  assert.is(
    describeResharding(nodes[2].status().reshard as ReshardStatus),
    'Resharding is pending: node 3 runs without the reshard setting.\n' +
      'Node 1 wants shards: 5 and workers: 1.\nNode 2 wants shards: 5 and workers: 1.',
  );

  const store = kv(node);
  const lane = node.lane('a');
  const session = await node.session({ key: 'a' });
  const checkCallers = await startCallers(nodes);

  await deploy(2, ROLLING);
  // On an overloaded host, the members may give up an attempt before they build, and serve the old shards again.
  await until(
    () => node.status().reshard?.isPaused === true && cluster.lines.some((line) => /: reading the old/.test(line)),
  );
  const apart = ['b', 'c', 'd', 'e', 'f', 'g', 'h'].find(
    (key) => shardOf(key, OLD) === shardOf('a', OLD) && shardOf(key, NEW) !== shardOf('a', NEW),
  ) as string;
  const inOrder = Promise.all([1, 2, 3].map(() => store.increment('order')));
  const split = codeOf(store.atomic().put('a', '1').put(apart, '2').commit());
  const stray = codeOf(node.propose('a', kv.put(apart, '2')));
  const late = codeOf(store.put('late', 'v', { timeout: 0 }));
  const laterSession = node.session({ key: 'a' });
  const change = codeOf(node.changeMembers(node.status().members));
  assert.is(node.tryPropose('a', kv.put('a', 'v')), undefined);
  assert.throws(() => node.lane('a'), /being resharded/);
  assert.is(node.status().reshard?.isPaused, true);
  assert.is(await codeOf(session.propose(kv.put('a', 'v'))), 'ERR_SYNOD_SESSION_EXPIRED');
  await node.ready();
  await until(() => nodes.every(hasShards(5)));

  assert.equal(await inOrder, [1, 2, 3]);
  assert.equal(
    [await split, await stray, await late, await change],
    ['ERR_SYNOD_CROSS_SHARD', 'ERR_SYNOD_CROSS_SHARD', 'ERR_SYNOD_TIMEOUT', 'ERR_SYNOD_MEMBERS_BUSY'],
  );
  assert.equal([await store.get('a'), await store.get('late')], [undefined, undefined]);
  assert.is((await laterSession).shard, shardOf('a', NEW));
  assert.throws(() => lane.poll(() => {}, 1), /Open it again/);
  lane.close();
  await checkCallers();
});

more('a single node adds workers, drops them again, and can be closed during the pause', async () => {
  await using cluster = await start(1);
  await kv(cluster.nodes[0]).put('key', 'v');
  for (const workers of [2, 1]) {
    cluster.lines.length = 0;
    const node = await cluster.deploy(0, { workers, reshard: 'rolling' });
    await until(() => cluster.lines.some((line) => line.endsWith(': done.')) && hasShards(2)(node));
    assert.equal([node.status().workers.length, node.coordinator.topology.logs], [workers, workers]);
  }
  const closing = await cluster.deploy(0, ROLLING);
  await until(() => closing.routing instanceof Promise);
  const waiting = codeOf(kv(closing).put('key', 'late'));
  const node = await cluster.deploy(0, ROLLING);
  assert.is(await waiting, 'ERR_SYNOD_CLOSED');
  await until(() => hasShards(5)(node));
  assert.is((await kv(node).get('key'))?.value, 'v');
});

test('a node that cannot open its new shards closes, and no longer reports a pause', async () => {
  await using cluster = await start(1);
  const errors: string[] = [];
  const info = ({ step }: { step?: string }): void => {
    if (step === 'done') writeFileSync(join(cluster.root, '0', 'node.json'), 'damaged');
  };
  const logger = { debug() {}, info, warn() {}, error: (_fields: object, text: string) => void errors.push(text) };
  const node = await cluster.deploy(0, { ...ROLLING, logger });
  await until(() => errors.some((text) => text.startsWith('The node closes')));
  await node.close();
  assert.is(await codeOf(kv(node).get('key')), 'ERR_SYNOD_CLOSED');
  assert.is(node.status().reshard, undefined);
  // A status holds the age of each snapshot, so the clock must not advance between the two.
  mock.timers.enable({ apis: ['Date'], now: Date.now() });
  try {
    assert.equal(node.status(), node.peers.status());
  } finally {
    mock.timers.reset();
  }
});

more('a machine that cannot be split is refused without a pause', async () => {
  await using cluster = await start(1, { machine: COUNTER_MACHINE });
  const node = await cluster.deploy(0, ROLLING);
  await until(() => /exportByKey/.test(node.status().reshard?.detail ?? ''));
  await node.ready();
  assert.not(cluster.lines.some((line) => line.includes('recovering the old shards')));
  assert.is(cluster.lines.filter((line) => line.startsWith('Resharding waits.')).length, 1);
});

test.run();
