/**
 * Measures the CPU cost of idle shards on three node processes, and the latency of the first command after a shard has
 * quiesced (slowed its heartbeats).
 *
 *   leaders elected ─▶ commands to some shards ─▶ all shards quiesce ─▶ CPU time over `--seconds`
 *                   ─▶ commands to the same shards again
 */
import { setTimeout as pause } from 'node:timers/promises';
import { keysOfShards } from '../../../src/api/routing.ts';
import { Histogram } from '../../../src/base/histogram.ts';
import { kv } from '../../../src/index.ts';
import { NodeCluster } from '../../../test/support/node-cluster.ts';
import type { NodeProcess } from '../../../test/support/node-process.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';

/**
 * The cluster counts as quiesced (idle) once its nodes together receive at most this many messages per second. A single
 * active shard would already cause that many.
 */
const REST_FRAMES_PER_SECOND = 80;
const LOOK_MS = 5000;
/**
 * The longest wait before idle CPU time is measured. After startup, V8 keeps collecting garbage and compiling for about
 * this long.
 */
const SETTLE_MS = 60_000;
/**
 * Each measured shard first gets this many rounds of warm-up commands, so that V8 has optimized the code before latency
 * is measured.
 */
const WARMING_ROUNDS = 20;
const REST_MS_MAX = 120_000;
const START_MS_MAX = 300_000;
const WOKEN = 100;

export function idleCase(): BenchCase {
  return { suite: 'nodes', name: 'idle', run };
}

async function run({ settings, scratch }: Context): Promise<Figures> {
  const { shards, seconds, smoke } = settings;
  const options = { shards, workers: 1, durability: 'memory', startTimeoutMs: START_MS_MAX } as const;
  const cluster = await NodeCluster.make(3, options, undefined, scratch());
  try {
    const startMs = performance.now();
    const nodes = await Promise.all([0, 1, 2].map((index) => cluster.start(index, { bootstrap: true })));
    await Promise.all(nodes.map((node) => node.ready(START_MS_MAX)));
    const readyMs = performance.now() - startMs;
    const used = async (): Promise<number> =>
      (await Promise.all(nodes.map((node) => node.processorMs()))).reduce((sum, ms) => sum + ms, 0);
    const keys = keysOfShards(await nodes[0].routing());
    const inUse = Array.from(
      { length: Math.min(WOKEN, shards) },
      (_, n) => keys[Math.floor((n * shards) / WOKEN) % shards] as string,
    );
    const [opening] = await callEach(nodes[0], inUse);
    for (let round = 0; round < (smoke ? 0 : WARMING_ROUNDS); round++) await callEach(nodes[0], inUse);
    const restMs = smoke ? 0 : await untilQuiesced(nodes);
    await pause(Math.min(SETTLE_MS, seconds * 1e3));
    const [before, beganMs] = [await used(), performance.now()];
    await pause(seconds * 1e3);
    const corePercent = (100 * ((await used()) - before)) / (performance.now() - beganMs);
    const [latency, second] = await callEach(nodes[0], inUse);
    return {
      operation: 'shards at rest',
      replicas: 3,
      shards,
      durability: 'memory',
      transport: 'auto',
      corePercent: Number(corePercent.toFixed(2)),
      readyMs: Math.round(readyMs),
      restMs: Math.round(restMs),
      openingMs: opening.quantile(0.5) / 1e3,
      firstCommandMs: latency.quantile(0.5) / 1e3,
      firstCommandP90Ms: latency.quantile(0.9) / 1e3,
      secondCommandMs: second.quantile(0.5) / 1e3,
    };
  } finally {
    await cluster.close();
  }
}

/**
 * Sends two puts in a row to each key, and returns two latency histograms in microseconds: one for the first puts,
 * which wake an idle shard, and one for the second puts.
 */
async function callEach(node: NodeProcess, keys: readonly string[]): Promise<Histogram[]> {
  const latencies = [new Histogram(), new Histogram()];
  for (const key of keys) {
    for (const latency of latencies) {
      const calledMs = performance.now();
      await node.propose(key, kv.put(key, 'awake'));
      latency.record((performance.now() - calledMs) * 1e3);
    }
  }
  return latencies;
}

/**
 * Waits until traffic between the nodes has nearly stopped, which shows that all shards have settled on a leader and
 * gone idle. Resolves with the milliseconds waited.
 */
async function untilQuiesced(nodes: readonly NodeProcess[]): Promise<number> {
  const beganMs = performance.now();
  const frames = async (): Promise<number> =>
    (await Promise.all(nodes.map((node) => node.links()))).flat().reduce((sum, { framesIn }) => sum + framesIn, 0);
  for (let before = await frames(), isResting = false; !isResting;) {
    await pause(LOOK_MS);
    const now = await frames();
    isResting = now - before <= (LOOK_MS / 1e3) * REST_FRAMES_PER_SECOND || performance.now() - beganMs > REST_MS_MAX;
    before = now;
  }
  return performance.now() - beganMs;
}
