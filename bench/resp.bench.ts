/**
 * Compares Synod's Redis-protocol endpoint with Redis, using `redis-benchmark -c 50 -P 64`. Synod runs three durable
 * nodes with one shard over TCP, and the load goes to the leader. Redis is one server with `appendfsync always`. The
 * reported ratio is the median over alternating rounds.
 */
import { NodeCluster } from '../test/support/node-cluster.ts';
import { freePorts } from '../test/support/node-process.ts';
import { until } from '../test/support/until.ts';
import type { BenchCase, Context } from './harness.ts';
import type { PeerRun } from './peers/c-raft.ts';
import { missingRedis, runBenchmark, withRedis } from './peers/redis.ts';
import { median } from './repeat.ts';
import type { Figures } from './row.ts';

const ROUNDS = 3;
const NODES = 3;
const IN_FLIGHT = 50 * 64;

export function respCases(): BenchCase[] {
  return (['set', 'get'] as const).map((test) => ({
    suite: 'peers',
    name: `resp-${test}`,
    run: (context) => compare(context, test),
  }));
}

async function compare({ settings, scratch }: Context, test: 'set' | 'get'): Promise<Figures> {
  const missing = missingRedis();
  if (missing !== undefined) return { skipped: `redis: ${missing}` };
  const load = { payloadBytes: settings.payload, inFlight: IN_FLIGHT, seconds: settings.seconds };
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
      for (const port of [redis, synod]) await runBenchmark(port, 'set', load);
      while (rounds.length < ROUNDS)
        rounds.push({ peer: await runBenchmark(redis, test, load), own: await runBenchmark(synod, test, load) });
    });
  } finally {
    await cluster.close();
  }
  const middle = (figure: (round: (typeof rounds)[number]) => number): number =>
    median(rounds.map(figure).sort((a, b) => a - b));
  return {
    shards: 1,
    inFlight: IN_FLIGHT,
    payloadBytes: load.payloadBytes,
    opsPerSecond: middle(({ own }) => own.opsPerSecond),
    p50Us: middle(({ own }) => own.p50),
    redisPerSecond: middle(({ peer }) => peer.opsPerSecond),
    redisP50Us: middle(({ peer }) => peer.p50),
    redisTimes: middle(({ own, peer }) => own.opsPerSecond / peer.opsPerSecond),
  };
}
