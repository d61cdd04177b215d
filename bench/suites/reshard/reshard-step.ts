/** One step of the reshard suite, in a process of its own: `reshard-step <step> <directory> <keys>`. It prints JSON. */
import { join } from 'node:path';
import { type Cluster, kv, openCluster, restore } from '../../../src/index.ts';
import { peakResidentBytes } from '../../harness/peak-memory.ts';
import { fill, NEW_SHARDS, OLD_SHARDS } from './reshard-data.ts';

export type Step = keyof typeof STEPS;

export interface StepResult {
  seconds: number;
  cpuSeconds: number;
  peakMb: number;
  /**
   * The duration in seconds of each phase that resharding reports in its log messages. The last phase includes starting
   * the resharded cluster.
   */
  steps: Record<string, number>;
}

const [name, directory, count] = process.argv.slice(2);
const keys = Number(count);
const [data, file] = [join(directory, 'data'), join(directory, 'backup')];
const began = new Map<string, number>();

async function timed<Result>(work: () => Promise<Result>): Promise<[Result, StepResult]> {
  const [start, before] = [performance.now(), process.cpuUsage()];
  const result = await work();
  const times = [...began.values(), performance.now()];
  const steps = [...began.keys()].map((step, i) => [`${step}Seconds`, (times[i + 1] - times[i]) / 1000]);
  const seconds = (performance.now() - start) / 1000;
  const { user, system } = process.cpuUsage(before);
  return [
    result,
    {
      seconds,
      cpuSeconds: (user + system) / 1e6,
      peakMb: peakResidentBytes() / 1e6,
      steps: Object.fromEntries(steps),
    },
  ];
}

async function timedOpen(open: () => Promise<Cluster>, expected: number): Promise<StepResult> {
  const [cluster, result] = await timed(open);
  const found = await kv(cluster).count('');
  await cluster.close();
  if (found !== expected) throw new Error(`The cluster has ${found} keys instead of ${expected}.`);
  return result;
}

function noteStep({ step }: { step?: string }): void {
  if (step !== undefined && !began.has(step)) began.set(step, performance.now());
}

const STEPS = {
  async backup() {
    await using cluster = await openCluster({ directory: data, shards: OLD_SHARDS });
    await fill(cluster, keys);
    return (await timed(() => cluster.backup(file)))[1];
  },
  restore: async () => (await timed(() => restore(file, join(directory, 'restored'))))[1],
  'restore-7': async () => (await timed(() => restore(file, join(directory, 'restored-7'), { shards: NEW_SHARDS })))[1],
  reshard() {
    const logger = { debug() {}, info: noteStep, warn() {}, error() {} };
    return timedOpen(() => openCluster({ directory: data, shards: NEW_SHARDS, reshard: true, logger }), keys);
  },
  open: () => timedOpen(() => openCluster({ directory: data }), keys),
  'open-empty': () => timedOpen(() => openCluster({ directory: join(directory, 'empty'), shards: NEW_SHARDS }), 0),
};

console.log(JSON.stringify(await STEPS[name as Step]()));
