/**
 * Compares Synod's Redis-protocol endpoint with Redis, using `redis-benchmark -c 50 -P 64`, and with 64 callers that
 * each acquire a lock of their own and release it by script. Synod runs three durable nodes with one shard over TCP,
 * and the load goes to the leader. Redis is one server with `appendfsync always`. The reported ratio is the median over
 * alternating rounds.
 */
import { Redis } from 'ioredis';
import { NodeCluster } from '../../../test/support/node-cluster.ts';
import { freePorts } from '../../../test/support/node-process.ts';
import { until } from '../../../test/support/until.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { median } from '../../harness/statistics.ts';
import type { PeerLoad, PeerRun } from '../../peers/c-raft.ts';
import { missingRedis, runBenchmark, withRedis } from '../../peers/redis.ts';

const ROUNDS = 3;
const NODES = 3;
const IN_FLIGHT = 50 * 64;
const LOCKS = 64;
const LOCK_WARM_UP_SECONDS = 5;
const RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";

type Test = 'set' | 'get' | 'lock';

export function respCases(): BenchCase[] {
  return (['set', 'get', 'lock'] as const).map((test) => ({
    suite: 'peers',
    name: `resp-${test}`,
    run: (context) => compare(context, test),
  }));
}

async function compare({ settings, scratch }: Context, test: Test): Promise<Figures> {
  const missing = missingRedis();
  if (missing !== undefined) return { skipped: `redis: ${missing}` };
  const inFlight = test === 'lock' ? LOCKS : IN_FLIGHT;
  const load = { payloadBytes: settings.payload, inFlight, seconds: settings.seconds };
  const run = (port: string, name: Test) => (name === 'lock' ? runLocks(port, load) : runBenchmark(port, name, load));
  const ports = await freePorts(NODES);
  const cluster = await NodeCluster.make(NODES, { shards: 1, transport: 'tcp' }, undefined, scratch());
  const rounds: { own: PeerRun; peer: PeerRun }[] = [];
  try {
    await Promise.all(ports.map((listen, index) => cluster.start(index, { bootstrap: true, resp: { listen } })));
    await cluster.ready();
    await withRedis(scratch(), async (redis) => {
      let leader = 0;
      await until(async () => (leader = (await cluster.nodes[0]?.status())?.shards[0].leader ?? 0) > 0);
      const synod = `${ports[leader - 1]}`;
      // The first run fills the keys for GET and warms up both servers.
      for (const port of [redis, synod]) await run(port, test === 'get' ? 'set' : test);
      // Locks run at a hundredth of the rate of pipelines, so their code takes longer to be optimized.
      if (test === 'lock') await runLocks(synod, { ...load, seconds: LOCK_WARM_UP_SECONDS });
      while (rounds.length < ROUNDS) rounds.push({ peer: await run(redis, test), own: await run(synod, test) });
    });
  } finally {
    await cluster.close();
  }
  const middle = (figure: (round: (typeof rounds)[number]) => number): number =>
    median(rounds.map(figure).sort((a, b) => a - b));
  return {
    shards: 1,
    inFlight,
    payloadBytes: load.payloadBytes,
    opsPerSecond: middle(({ own }) => own.opsPerSecond),
    p50Us: middle(({ own }) => own.p50),
    redisPerSecond: middle(({ peer }) => peer.opsPerSecond),
    redisP50Us: middle(({ peer }) => peer.p50),
    redisTimes: middle(({ own, peer }) => own.opsPerSecond / peer.opsPerSecond),
  };
}

/** One operation is an acquisition and a release. */
async function runLocks(port: string, { inFlight, seconds, payloadBytes }: PeerLoad): Promise<PeerRun> {
  const clients = Array.from({ length: inFlight }, () => new Redis(Number(port), '127.0.0.1'));
  const token = 't'.repeat(payloadBytes);
  const micros: number[] = [];
  try {
    const [sha] = (await Promise.all(clients.map((client) => client.script('LOAD', RELEASE)))) as string[];
    const start = performance.now();
    const callers = clients.map(async (client, i) => {
      for (let since = start; since < start + 1000 * seconds; since = performance.now()) {
        const isHeld = (await client.set(`lock:${i}`, token, 'PX', 30_000, 'NX')) === 'OK';
        if (!isHeld || (await client.evalsha(sha, 1, `lock:${i}`, token)) !== 1) throw new Error('a lock was lost');
        micros.push(1000 * (performance.now() - since));
      }
    });
    await Promise.all(callers);
    const opsPerSecond = (1000 * micros.length) / (performance.now() - start);
    micros.sort((a, b) => a - b);
    return { opsPerSecond, p50: median(micros), p99: micros[Math.floor(0.99 * micros.length)] };
  } finally {
    for (const client of clients) client.disconnect();
  }
}
