/**
 * Measures every pair of a shard count in `--sweep` and a worker count up to the number of cores, in alternating rounds.
 * A pair's rate is the field `shards<count>Workers<count>PerSecond`.
 *
 *   pairs-put       `store.put`, which the calling thread limits
 *   pairs-machine   `propose` on a machine that computes for each command, which the workers limit
 */
import { availableParallelism } from 'node:os';
import { kv, openCluster, text } from '../../../src/index.ts';
import { middle } from '../../harness/compare.ts';
import type { Settings } from '../../harness/flags.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import { type Contender, runRounds, valuesOf } from '../../harness/rounds.ts';
import type { Figures } from '../../harness/row.ts';
import { warmUp } from '../../harness/thread-time.ts';
import { type Call, closedLoop } from '../calls/load.ts';
import { type Closers, closing } from '../calls/setup.ts';
import { loans } from './loans.ts';

const LOADS = ['put', 'machine'] as const;
const CALLERS = 4096;
const VALUE = 'v'.repeat(64);

interface Pair {
  shards: number;
  workers: number;
}

function pairsOf({ sweep, smoke }: Settings): Pair[] {
  const pairs: Pair[] = [];
  for (const shards of sweep)
    for (let workers = 1; workers <= Math.min(shards, availableParallelism()); workers *= 2)
      pairs.push({ shards, workers });
  return smoke ? pairs.slice(0, 1) : pairs;
}

export function pairsCases(settings: Settings): BenchCase[] {
  return LOADS.map((load) => ({
    suite: 'shards',
    name: `pairs-${load}`,
    times: 13 * pairsOf(settings).length,
    run: (context) => closing((stack) => measure(load, context, stack)),
  }));
}

async function measure(load: (typeof LOADS)[number], context: Context, stack: Closers): Promise<Figures> {
  const { settings } = context;
  const turns = new Map<Pair, Contender>();
  for (const pair of pairsOf(settings)) {
    const call = await open(load, pair, context, stack);
    // With many shards, V8 has more to compile and the histories have more to fill, so no fixed time suits all pairs.
    if (!settings.smoke) await warmUp((ms) => closedLoop(call, CALLERS, ms), settings.seconds);
    turns.set(pair, { round: async (ms) => ({ perSecond: await closedLoop(call, CALLERS, ms) }), readings: [] });
  }
  // The first pass ends the warm-up, because a thread that idles for long loses compiled code.
  for (let pass = settings.smoke ? 1 : 0; pass < 2; pass++) await runRounds([...turns.values()], settings);
  const figures: Figures = { replicas: settings.replicas };
  for (const [{ shards, workers }, turn] of turns) {
    if (turn.failure !== undefined) throw new Error(`${shards} shards with ${workers} workers failed: ${turn.failure}`);
    figures[`shards${shards}Workers${workers}PerSecond`] = middle(valuesOf(turn, 'perSecond'));
  }
  return figures;
}

async function open(load: string, pair: Pair, { settings, scratch }: Context, stack: Closers): Promise<Call> {
  const keys = Array.from({ length: settings.keys }, (_, n) => `key-${n}`);
  const options = { directory: scratch(), replicas: settings.replicas, ...pair };
  if (load === 'put') {
    const cluster = await openCluster(options);
    stack.push(() => cluster.close());
    const store = kv(cluster, { codec: text });
    return (n) => store.put(keys[n % keys.length], VALUE);
  }
  const cluster = await openCluster({ ...options, machine: loans });
  stack.push(() => cluster.close());
  return (n) => cluster.propose(keys[n % keys.length], { payment: 1000 + (n % 500) });
}
