/**
 * Further cases of the calls benchmark: lanes (the low-level API for submitting commands through a ring buffer), an
 * HTTP server that makes one put per request, and a cluster of three node processes.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Worker } from 'node:worker_threads';
import { Histogram } from '../../../src/base/histogram.ts';
import { kv, type Store } from '../../../src/index.ts';
import type { Measure } from '../../harness/compare.ts';
import { sampleRate, WINDOW_MS } from '../../harness/sampling.ts';
import { EngineCluster } from '../../loads/engine-cluster.ts';
import { NodesUnderLoad } from '../../loads/nodes-under-load.ts';
import type { HttpLoad } from './http-thread.ts';
import { closedLoop } from './load.ts';
import { buildsOf, type Closers, inRounds, keysOf, openStore, peersOf, textOf, warmUp } from './setup.ts';
import { CALLERS, type CallsCase } from './store-cases.ts';

const NODE_CALLERS = 64;
/**
 * After the load has paused, it runs for this long before measuring resumes, so that replies to commands sent before
 * the pause are not counted.
 */
const SETTLE_MS = 100;

export function lanes(bytes?: number, stretch = 1): CallsCase {
  return async (context, stack) => {
    const settings = { ...context.settings, payload: bytes ?? context.settings.payload };
    const { durability, shards, inFlight, payload: payloadBytes } = settings;
    const rates: Measure[] = [];
    for (const { openCluster } of await buildsOf(settings)) {
      const plan = { settings, directory: context.scratch(), durability, shards, openCluster };
      const engine = new EngineCluster(plan, new Histogram());
      stack.push(() => engine.close());
      await engine.open();
      await engine.openLanes(false);
      rates.push(async (ms) => {
        await engine.drive(Math.min(ms, SETTLE_MS));
        return sampleRate(() => engine.drive(Math.min(ms, WINDOW_MS)), ms);
      });
    }
    const peers = peersOf(context, { payloadBytes, inFlight: CALLERS }, 'opsPerSecond');
    return { inFlight, payloadBytes, ...(await inRounds(settings, rates, peers, 'PerSecond', stretch)) };
  };
}

/**
 * Measures an HTTP server that makes one put per request, to show whether the engine's busy-polling slows the server
 * down. It is compared with `noSpin`, which does not poll at all, and with the earlier build, which polls only in
 * worker threads.
 */
export function httpPut(connections: number): CallsCase {
  return async (context, stack) => {
    const { settings } = context;
    const client = new Worker(new URL('./http-thread.js', import.meta.url));
    stack.push(() => client.terminate());
    const serve = async (store: Store): Promise<Measure> => {
      const port = await listen(store, keysOf(settings.keys).at, textOf(settings.payload), stack);
      return async (ms) => {
        client.postMessage({ port, connections, ms } satisfies HttpLoad);
        return (await once(client, 'message'))[0];
      };
    };
    const builds = await buildsOf(settings);
    const rates: Measure[] = [];
    for (const build of builds) rates.push(await serve(await openStore(context, stack, build)));
    const noSpin = settings.smoke ? undefined : await serve(await openStore(context, stack, builds[0], { spinUs: 0 }));
    if (noSpin !== undefined) await warmUp(settings, [noSpin]);
    return { operation: 'requests', inFlight: connections, ...(await inRounds(settings, rates, { noSpin })) };
  };
}

async function listen(store: Store, keyAt: (n: number) => string, value: string, stack: Closers): Promise<number> {
  let count = 0;
  const server = createServer((_request, response) => {
    store.put(keyAt(count++), value).then(
      () => response.writeHead(204).end(),
      () => response.writeHead(500).end(),
    );
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  stack.push(() => server.close());
  return (server.address() as AddressInfo).port;
}

/**
 * Measures puts on three node processes connected by TCP, with all callers at one node and default worker and leader
 * placement. The result is compared with the same setup with a single shard.
 */
export const threeNodes: CallsCase = async ({ settings, scratch }, stack) => {
  const [{ at }, value] = [keysOf(settings.keys), textOf(settings.payload)];
  const open = async (shards: number): Promise<Measure> => {
    const plan = { settings: { ...settings, shards }, directory: scratch(), durability: settings.durability };
    const nodes = await NodesUnderLoad.open({ ...plan, leader: 'unchanged', options: { workers: 'auto' } });
    stack.push(() => nodes.close());
    const store = kv(nodes.node);
    return (ms) => closedLoop((n) => store.put(at(n), value), NODE_CALLERS, ms);
  };
  const own = await open(settings.shards);
  const oneShard = settings.smoke ? undefined : await open(1);
  // Warm up the multi-shard cluster, so that its leaders move to the calling node. `inRounds` then warms it up again
  // with the leaders in place.
  if (oneShard !== undefined) await warmUp(settings, [oneShard, own]);
  return {
    shards: settings.shards,
    inFlight: NODE_CALLERS,
    transport: 'tcp',
    ...(await inRounds(settings, [own], { oneShard })),
  };
};
