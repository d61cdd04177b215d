/** Runs a feature of handles through an embedded handle, a worker thread's port or `synod/client`. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { openClient } from '../../../src/client/index.ts';
import type { Cluster } from '../../../src/index.ts';
import type { HandleFeature, OwnFeature, Scene, Side } from './feature.ts';
import { type Targets, TIMEOUT_MS } from './targets.ts';
import type { CallerData, CallerRequest } from './thread-caller.ts';
import { ownCpuUs } from './turns.ts';

async function onThread(cluster: Cluster, name: string, { input, closers }: Scene): Promise<Side> {
  // The embedded side uses the same cluster.
  const workerData: CallerData = { port: cluster.port(), name, input: { ...input, prefix: `thread-${input.prefix}` } };
  const thread = new Worker(new URL('./thread-caller.js', import.meta.url), {
    workerData,
    transferList: [workerData.port],
  });
  closers.push(() => thread.terminate());
  const ask = (request: CallerRequest): Promise<unknown> => {
    thread.postMessage(request);
    return once(thread, 'message');
  };
  const [{ entries, hasBefore }] = await once(thread, 'message');
  const ended = new Promise((resolve) => thread.once('exit', resolve));
  closers.push(() => Promise.race([ask({ kind: 'close' }), ended]));
  return {
    entries,
    call: (n) => ask({ kind: 'call', n }),
    ...(hasBefore && { before: (n: number) => ask({ kind: 'before', n }) }),
  };
}

async function onClient(targets: Targets, feature: HandleFeature, scene: Scene): Promise<Side> {
  const node = await targets.node(scene.input.shards, feature.hasMachine);
  const client = openClient({ url: node.url, timeoutMs: TIMEOUT_MS });
  scene.closers.push(() => client.close());
  return { ...(await feature.load(client, scene)), cpuUs: () => ownCpuUs() + node.cpuUs() };
}

export function through(via: 'embedded' | 'thread' | 'client', name: string, feature: HandleFeature): OwnFeature {
  return {
    ...feature,
    beside: via === 'embedded' ? feature.beside : 'the embedded handle',
    async sides(targets, scene) {
      const cluster = await targets.cluster(scene.input.shards, feature.hasMachine === true, via === 'client');
      const embedded = await feature.load(cluster, scene);
      if (via === 'embedded') return [embedded, await feature.floor(cluster, scene)];
      return [await (via === 'thread' ? onThread(cluster, name, scene) : onClient(targets, feature, scene)), embedded];
    },
  };
}
