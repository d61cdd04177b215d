/**
 * Compares `synod/client` on three durable node processes with ioredis on one Redis server (`appendfsync always`), and
 * with etcd3 on three etcd members. All get the same number of concurrent callers, in alternating rounds. The results
 * are median rates and their ratios. The nodes of `--base` take a turn too. Further cases measure 1,000 clients, a paused
 * node, and plain HTTP.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Redis } from 'ioredis';
import { kv, openClient } from '../../../src/client/index.ts';
import { freePorts } from '../../../test/support/node-process.ts';
import { startServedNodes } from '../../../test/support/served-nodes.ts';
import { middle } from '../../harness/compare.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { CommandNodes } from '../../loads/command-nodes.ts';
import { missingEtcd, startEtcd } from '../../peers/etcd.ts';
import { missingRedis } from '../../peers/redis.ts';
import { distsOf } from '../calls/setup.ts';
import { measureHttpPuts } from './client-http.ts';

const ROUNDS = 7;
/**
 * The warm-up of the nodes, as a multiple of the measured time. V8 optimizes code that runs once per consensus round
 * only after about 10,000 rounds.
 */
const WARM_UP_TIMES = 4;
const KEYS = Array.from({ length: 10_000 }, (_, index) => `key-${index}`);

type Call = (key: string) => PromiseLike<unknown>;

interface Peer extends AsyncDisposable {
  put(key: string, value: string): PromiseLike<unknown>;
  get: Call;
}

const PEERS = {
  redis: { missing: missingRedis, start: startRedis },
  etcd: { missing: missingEtcd, start: startEtcdPeer },
};

export function clientCases(): BenchCase[] {
  const cases: Record<string, BenchCase['run']> = {
    'client-1': (context) => compare(context, 1, 'redis'),
    'client-64': (context) => compare(context, 64, 'redis'),
    'client-4096': (context) => compare(context, 4096, 'redis'),
    'client-etcd': (context) => compare(context, 4096, 'etcd'),
    'client-many': measureManyClients,
    'client-paused': measurePauses,
    'client-http': measureHttpPuts,
  };
  return Object.entries(cases).map(([name, run]) => ({ suite: 'peers', name, run }));
}

async function callsPerSecond(call: Call, callers: number, ms: number): Promise<number> {
  const start = performance.now();
  let calls = 0;
  const caller = async (): Promise<void> => {
    while (performance.now() - start < ms) await call(KEYS[calls++ % KEYS.length]);
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return (1000 * calls) / (performance.now() - start);
}

async function startRedis(directory: string): Promise<Peer> {
  const [port] = await freePorts(1);
  const flags = ['--bind', '127.0.0.1', '--port', `${port}`, '--dir', directory, '--save', ''];
  const server = spawn('redis-server', [...flags, '--appendonly', 'yes', '--appendfsync', 'always'], {
    stdio: 'ignore',
  });
  const exited = once(server, 'exit');
  // There is no need to wait for the server: ioredis queues commands and reconnects until the server listens.
  const redis = new Redis(port, '127.0.0.1', { enableAutoPipelining: true }).on('error', () => {});
  return {
    put: (key, value) => redis.set(key, value),
    get: (key) => redis.get(key),
    async [Symbol.asyncDispose]() {
      redis.disconnect();
      server.kill('SIGKILL');
      await exited;
    },
  };
}

async function startEtcdPeer(directory: string): Promise<Peer> {
  const etcd = await startEtcd(directory);
  // etcd rejects some requests under overload. Such a request is retried, and counts once when it succeeds.
  const retry = async (call: () => PromiseLike<unknown>, attempts = 5): Promise<unknown> =>
    call().then(undefined, (error) => (attempts > 1 ? retry(call, attempts - 1) : Promise.reject(error)));
  return {
    ...etcd,
    put: (key, value) => retry(() => etcd.client.put(key).value(value)),
    get: (key) => retry(() => etcd.client.get(key).string()),
  };
}

async function startNodes(directory: string) {
  const served = await startServedNodes(directory);
  return { ...served, [Symbol.asyncDispose]: () => served.nodes.close() };
}

/** Starts the nodes of the build in `dist`. Its own client calls them, because a later one would refuse them. */
async function startSynod(directory: string, dist: URL): Promise<Peer> {
  const build: typeof import('../../../src/client/index.ts') = await import(new URL('src/client/index.js', dist).href);
  const cluster = await CommandNodes.start(directory, 1, {}, dist);
  const client = build.openClient({ url: cluster.urls });
  const store = build.kv(client);
  return {
    put: (key, value) => store.put(key, value),
    get: (key) => store.get(key),
    [Symbol.asyncDispose]: () => client.close().finally(() => cluster[Symbol.asyncDispose]()),
  };
}

async function compare({ settings, scratch }: Context, callers: number, name: keyof typeof PEERS): Promise<Figures> {
  const missing = PEERS[name].missing();
  if (missing !== undefined && name === 'etcd') return { skipped: missing };
  const [ownDist, baseDist] = distsOf(settings);
  await using own = await startSynod(scratch(), ownDist);
  await using base = settings.base === '' ? undefined : await startSynod(scratch(), baseDist);
  await using peer = missing === undefined ? await PEERS[name].start(scratch()) : undefined;
  const sides = Object.entries({ own, base, [name]: peer }).flatMap(([prefix, side]) => (side ? { prefix, side } : []));
  // Returns each side's median rate, and the median of Synod's ratios to it within a round.
  const measure = async (callOf: (side: Peer) => Call): Promise<{ rate: number; times: number }[]> => {
    const ms = 1000 * settings.seconds;
    const rounds = settings.smoke ? 1 : ROUNDS;
    for (const { side } of sides) await callsPerSecond(callOf(side), callers, side === peer ? ms : WARM_UP_TIMES * ms);
    const rates = sides.map((): number[] => []);
    for (let round = 0; round < rounds; round++)
      for (const [at, { side }] of sides.entries())
        rates[at].push(await callsPerSecond(callOf(side), callers, ms / rounds));
    return rates.map((each) => ({ rate: middle(each), times: middle(each.map((rate, at) => rates[0][at] / rate)) }));
  };
  const value = 'v'.repeat(settings.payload);
  const puts = await measure((side) => (key) => side.put(key, value));
  const gets = await measure((side) => side.get);
  const figures: Figures = {
    ...{ shards: 1, inFlight: callers, transport: 'tcp', opsPerSecond: puts[0].rate, getsPerSecond: gets[0].rate },
    ...(peer === undefined && { [`${name}Missing`]: missing }),
  };
  for (const [at, { prefix, side }] of sides.entries()) {
    if (side === own) continue;
    figures[`${prefix}PerSecond`] = puts[at].rate;
    figures[`${prefix}Times`] = puts[at].times;
    figures[`${prefix}GetsPerSecond`] = gets[at].rate;
    figures[`${prefix}GetTimes`] = gets[at].times;
  }
  return figures;
}

/** Measures put throughput with many clients. Each has its own connection to the leader and one call in flight. */
async function measureManyClients({ settings, scratch }: Context): Promise<Figures> {
  await using cluster = await startNodes(scratch());
  const url = cluster.urls[Math.max(0, await cluster.nodes.leaderOf(0, 0))];
  const clients = Array.from({ length: settings.smoke ? 20 : 1000 }, () => openClient({ url, timeoutMs: 60_000 }));
  const value = 'v'.repeat(settings.payload);
  const idle = clients.map((client) => kv(client));
  const put: Call = async (key) => {
    const store = idle.pop() as (typeof idle)[number];
    await store.put(key, value);
    idle.push(store);
  };
  try {
    await callsPerSecond(put, clients.length, 1000 * settings.seconds);
    const opsPerSecond = await callsPerSecond(put, clients.length, 1000 * settings.seconds);
    return { shards: 1, inFlight: clients.length, opsPerSecond };
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}

/**
 * Measures the slowest call while the node that a client is connected to is paused: first a follower, then the leader.
 * If any call fails, the benchmark case fails.
 */
async function measurePauses({ settings, scratch }: Context): Promise<Figures> {
  await using cluster = await startNodes(scratch());
  const { nodes, urls } = cluster;
  const figures: Figures = { shards: 1, inFlight: 64 };
  for (const role of ['Follower', 'Leader']) {
    const leader = Math.max(0, await nodes.leaderOf(0, 0));
    const paused = role === 'Leader' ? leader : (leader + 1) % urls.length;
    await using client = openClient({ url: [urls[paused], ...urls.toSpliced(paused, 1)] });
    const store = kv(client);
    let [calls, longestMs] = [0, 0];
    const call: Call = async (key) => {
      const start = performance.now();
      await (calls++ % 2 === 0 ? store.increment(key) : store.get(key));
      longestMs = Math.max(longestMs, performance.now() - start);
    };
    // A client switches to the leader soon after its first call. To test a paused follower, the pause must therefore
    // begin before the client makes any call.
    if (role === 'Leader') await callsPerSecond(call, 64, 300 * settings.seconds);
    else await client.routing;
    nodes.node(paused).pause();
    await callsPerSecond(call, 64, 1000 * settings.seconds);
    nodes.node(paused).resume();
    await nodes.ready();
    figures[`paused${role}LongestMs`] = longestMs;
  }
  return figures;
}
