/**
 * Measures each thread's CPU time per command as payload, keys, replicas and shards grow, and predicts the rate on
 * other numbers of cores (scaling.ts). To check the prediction for one core, run the suite under `taskset -c 0`.
 */
import { Histogram } from '../../../src/base/histogram.ts';
import type { Settings } from '../../harness/flags.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { threadTimes, usedBetween } from '../../harness/thread-time.ts';
import { EngineCluster } from '../../loads/engine-cluster.ts';
import { predict } from './scaling.ts';

const LONG_PAYLOAD = 1024;
const PROCESSORS = [1, 2, 16, 64];

export function modelCases(settings: Settings): BenchCase[] {
  const shapes: [string, Partial<Settings>, string?][] = [
    ['as-given', {}],
    ['payload-1024', { payload: LONG_PAYLOAD }],
    ['ten-times-the-keys', { keys: 10 * settings.keys }],
    ['five-replicas', { replicas: 5 }],
    ['one-shard', { shards: 1 }],
    ['durable', {}, settings.durability === 'memory' ? 'auto' : settings.durability],
  ];
  return shapes.map(([name, shape, durability = 'memory']) => ({
    suite: 'model',
    name,
    run: (context) => measure(context, { ...settings, ...shape }, durability),
  }));
}

async function measure({ scratch }: Context, settings: Settings, durability: string): Promise<Figures> {
  const { seconds, shards, replicas, payload, keys, inFlight } = settings;
  const engine = new EngineCluster({ settings, directory: scratch(), durability, shards }, new Histogram());
  try {
    await engine.open();
    await engine.openLanes();
    const before = threadTimes();
    const commands = await engine.drive(seconds * 1e3);
    const { own, others } = usedBetween(before, threadTimes());
    const conditions = { shards, replicas, payloadBytes: payload, keys, inFlight, durability };
    const rate = { ...conditions, opsPerSecond: commands / seconds };
    if (own === 0) return rate;
    const cost = {
      allNs: (own + others.reduce((sum, time) => sum + time, 0)) / commands,
      callerNs: own / commands,
      workerNs: (others[0] ?? 0) / commands,
    };
    return { ...rate, ...cost, ...Object.assign({}, ...PROCESSORS.map((processors) => carriedBy(cost, processors))) };
  } finally {
    await engine.close();
  }
}

function carriedBy(cost: Parameters<typeof predict>[0], processors: number): Figures {
  const { perSecond, spreadPerSecond, stops } = predict(cost, processors);
  const spread = stops === 'processors' ? {} : { [`on${processors}Spread`]: spreadPerSecond };
  return { [`on${processors}`]: perSecond, ...spread, [`on${processors}Stops`]: stops };
}
