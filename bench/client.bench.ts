/**
 * `synod/client` on three durable node processes, against ioredis on one redis with `appendfsync always`. Both get the
 * same number of awaiting callers, in alternating rounds. The figures are medians and their ratios.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Redis } from 'ioredis';
import { kv, openClient } from '../src/client/index.ts';
import { freePorts } from '../test/support/node-process.ts';
import { startServedNodes } from '../test/support/served-nodes.ts';
import type { BenchCase, Context } from './harness.ts';
import { missingRedis } from './peers/redis.ts';
import { median } from './repeat.ts';
import type { Figures } from './row.ts';

const ROUNDS = 3;
const KEYS = Array.from({ length: 10_000 }, (_, index) => `key-${index}`);

export function clientCases(): BenchCase[] {
  return [1, 64, 4096].map((callers) => ({
    suite: 'peers',
    name: `client-${callers}`,
    run: (context) => compare(context, callers),
  }));
}

async function callsPerSecond(call: (key: string) => Promise<unknown>, callers: number, ms: number): Promise<number> {
  const start = performance.now();
  let calls = 0;
  const caller = async (): Promise<void> => {
    while (performance.now() - start < ms) await call(KEYS[calls++ % KEYS.length]);
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return (1000 * calls) / (performance.now() - start);
}

async function startRedis(directory: string): Promise<{ redis: Redis; stop(): Promise<unknown> }> {
  const [port] = await freePorts(1);
  const flags = ['--bind', '127.0.0.1', '--port', `${port}`, '--dir', directory, '--save', ''];
  const server = spawn('redis-server', [...flags, '--appendonly', 'yes', '--appendfsync', 'always'], {
    stdio: 'ignore',
  });
  const exited = once(server, 'exit');
  // It reconnects and queues commands until the server listens.
  const redis = new Redis(port, '127.0.0.1', { enableAutoPipelining: true }).on('error', () => {});
  const stop = (): Promise<unknown> => {
    redis.disconnect();
    server.kill('SIGKILL');
    return exited;
  };
  return { redis, stop };
}

async function compare({ settings, scratch }: Context, callers: number): Promise<Figures> {
  const redisMissing = missingRedis();
  const { nodes, urls } = await startServedNodes(scratch());
  const peer = redisMissing === undefined ? await startRedis(scratch()) : undefined;
  const client = openClient({ url: urls });
  const store = kv(client);
  const value = 'v'.repeat(settings.payload);
  const loads = [
    ['put', (key: string) => store.put(key, value), peer && ((key: string) => peer.redis.set(key, value))],
    ['get', (key: string) => store.get(key), peer && ((key: string) => peer.redis.get(key))],
  ] as const;
  const figures: Figures = { shards: 1, inFlight: callers, transport: 'tcp', ...(redisMissing && { redisMissing }) };
  try {
    for (const [name, own, other] of loads) {
      const rates: number[][] = [[], []];
      for (let round = 0; round <= ROUNDS; round++) {
        rates[0].push(await callsPerSecond(own, callers, 1000 * settings.seconds));
        if (other) rates[1].push(await callsPerSecond(other, callers, 1000 * settings.seconds));
      }
      // The first round is the warm-up.
      const [synod, redis] = rates.map((all) => median(all.slice(1).sort((a, b) => a - b)));
      if (name === 'put')
        Object.assign(figures, { opsPerSecond: synod }, other && { redisPerSecond: redis, redisTimes: synod / redis });
      else
        Object.assign(
          figures,
          { getsPerSecond: synod },
          other && { redisGetsPerSecond: redis, redisGetTimes: synod / redis },
        );
    }
  } finally {
    await Promise.all([client.close(), peer?.stop()]);
    await nodes.close();
  }
  return figures;
}
