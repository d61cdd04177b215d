/**
 * Measures how the number of shards affects performance, for each shard count listed in `--sweep`.
 *
 *   shards-<count>   maximum throughput through the low-level lane API; these results are also printed as a table
 *   put-<count>      `store.put` on three durable replicas, with 1, 64 and 4,096 callers in turn
 *   pairs-<load>     each count with each number of workers (pairs.bench.ts)
 *   restart-<count>, few-callers-<count>   what shards cost apart from their commands (fixed-costs.bench.ts)
 */
import { Histogram } from '../../../src/base/histogram.ts';
import { kv, openCluster, text } from '../../../src/index.ts';
import type { Settings } from '../../harness/flags.ts';
import { type BenchCase, type Context, windowed } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { PromiseLoad } from '../../loads/promise-load.ts';
import { laneSubject } from '../engine/engine.bench.ts';
import { fixedCostsCases } from './fixed-costs.bench.ts';
import { pairsCases } from './pairs.bench.ts';

const CALLERS = [4096, 64, 1];
const VALUE = 'v'.repeat(64);
const WARM_UP_SHARE = 0.5;

export function shardsCases(settings: Settings): BenchCase[] {
  const { sweep, durability, smoke } = settings;
  return [
    ...sweep.map((shards) =>
      windowed('shards', `shards-${shards}`, (context) => laneSubject(context, durability, shards)),
    ),
    ...sweep.slice(0, smoke ? 1 : undefined).map((shards) => ({
      suite: 'shards',
      name: `put-${shards}`,
      run: (context: Context) => puts(context, shards),
    })),
    ...fixedCostsCases(settings),
    ...pairsCases(settings),
  ];
}

async function puts({ settings, scratch }: Context, shards: number): Promise<Figures> {
  await using cluster = await openCluster({ directory: scratch(), shards, workers: settings.workers });
  const store = kv(cluster, { codec: text });
  const keys = Array.from({ length: settings.keys }, (_, n) => `key-${n}`);
  const ms = (1000 * settings.seconds) / CALLERS.length;
  const figures: Figures = { shards };
  let turn = 0;
  for (const callers of CALLERS) {
    const latency = new Histogram();
    const load = new PromiseLoad(() => store.put(keys[turn++ % keys.length], VALUE), callers, latency);
    load.start();
    await load.window(WARM_UP_SHARE * ms);
    latency.reset();
    const start = performance.now();
    const done = await load.window(ms);
    figures[`perSecondWith${callers}`] = (1000 * done) / (performance.now() - start);
    figures[`p50UsWith${callers}`] = latency.quantile(0.5);
    figures[`p99UsWith${callers}`] = latency.quantile(0.99);
    await load.stop();
  }
  return figures;
}
