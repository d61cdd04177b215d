/**
 * Measures what each shard count in `--sweep` costs apart from its commands, on three durable replicas in one process.
 *
 *   restart-<count>       from the spawn after a `kill -9` until every shard has answered, with a wallet machine whose log
 *                         has four commands per `--keys` and no snapshot
 *   few-callers-<count>   one caller whose puts keep all shards awake
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { Histogram } from '../../../src/base/histogram.ts';
import { kv, openCluster, text } from '../../../src/index.ts';
import type { Settings } from '../../harness/flags.ts';
import { type BenchCase, type Context, type Subject, windowed } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import type { RestartPlan } from './restart-process.ts';

const COMMANDS_PER_KEY = 4;
const PUTS_PER_WINDOW = 100;
const VALUE = 'v'.repeat(64);

export function fixedCostsCases({ sweep, smoke }: Settings): BenchCase[] {
  return sweep
    .slice(0, smoke ? 1 : undefined)
    .flatMap((shards) => [
      { ...windowed('shards', `restart-${shards}`, (context) => restarts(context, shards)), times: 5 },
      windowed('shards', `few-callers-${shards}`, (context) => fewCallers(context, shards)),
    ]);
}

async function startAndKill(plan: RestartPlan): Promise<Figures> {
  const child = fork(new URL('./restart-process.js', import.meta.url), [JSON.stringify(plan)]);
  let figures: Figures | undefined;
  child.once('message', (message) => {
    figures = message as Figures;
    child.kill('SIGKILL');
  });
  const [code] = await once(child, 'exit');
  if (figures === undefined) throw new Error(`The cluster's process ended with the code ${code}.`);
  return figures;
}

async function restarts({ settings, scratch }: Context, shards: number): Promise<Subject> {
  const plan = { directory: scratch(), shards, commands: COMMANDS_PER_KEY * (settings.smoke ? 250 : settings.keys) };
  let last = await startAndKill({ ...plan, isFirst: true });
  return {
    operation: 'restarts',
    isAsync: true,
    async window() {
      last = await startAndKill({ ...plan, isFirst: false });
      return 1;
    },
    figures: (count, seconds) => ({ shards, commands: plan.commands, restartMs: (1000 * seconds) / count, ...last }),
  };
}

async function fewCallers({ settings, scratch }: Context, shards: number): Promise<Subject> {
  const cluster = await openCluster({ directory: scratch(), shards, workers: settings.workers });
  const store = kv(cluster, { codec: text });
  const latency = new Histogram();
  let made = 0;
  return {
    operation: 'puts',
    isAsync: true,
    latency,
    async window() {
      for (let n = 0; n < PUTS_PER_WINDOW; n++) {
        const start = performance.now();
        await store.put(`key-${made++ % settings.keys}`, VALUE);
        latency.record(Math.round(1000 * (performance.now() - start)));
      }
      return PUTS_PER_WINDOW;
    },
    figures: () => ({ shards }),
    close: () => cluster.close(),
  };
}
