/**
 * The build of an index after a start, in one shard with one replica, beside `--base`. It runs with `--keys` orders and
 * with ten times as many. A command every 50 ms shows how long commands wait meanwhile.
 */
import { cpSync, rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Index, Machine } from '../../../src/index.ts';
import type { Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { median } from '../../harness/statistics.ts';
import { type Version, versionsOf } from '../calls/setup.ts';
import { BATCH, type Form, machineOf, orderOf } from './orders.ts';

const COMMAND_PAUSE_MS = 50;
const BUILD_TIMEOUT_MS = 3_600_000;

const place = (id: number): [string, object] => [`order:${id}`, { type: 'place', order: orderOf(id) }];

function open({ build, dist }: Version, directory: string, form: Form) {
  const options = { directory, replicas: 1, shards: 1, workers: 1, spinUs: 0, timeoutMs: 0 };
  return build.openCluster<Machine<unknown, unknown, unknown>>({ ...options, machine: machineOf(dist, form) });
}

async function fill(version: Version, directory: string, count: number): Promise<void> {
  await using cluster = await open(version, directory, 'kinds');
  for (let id = 0; id < count; id += BATCH)
    await cluster.proposeMany(Array.from({ length: Math.min(BATCH, count - id) }, (_, i) => place(id + i)));
}

/** Returns the CPU time of the process from the first answer to the end of the build, and the time of each command. */
async function measureBuild(version: Version, directory: string, count: number) {
  await using cluster = await open(version, directory, 'indexed');
  await cluster.read('order:0', null);
  const before = process.cpuUsage();
  const commandsMs: number[] = [];
  let usage: NodeJS.CpuUsage | undefined;
  const index: Index = cluster.index('byStatus' as never);
  const built = index.count([], { timeout: BUILD_TIMEOUT_MS }).finally(() => (usage = process.cpuUsage(before)));
  const write = async (): Promise<void> => {
    do {
      const beganMs = performance.now();
      await cluster.propose(...place((commandsMs.length * 7919) % count));
      commandsMs.push(performance.now() - beganMs);
      await sleep(COMMAND_PAUSE_MS);
    } while (usage === undefined);
  };
  const [entries] = await Promise.all([built, write()]);
  if (entries !== count) throw new Error(`The index has ${entries} entries instead of ${count}.`);
  const { user, system } = usage as NodeJS.CpuUsage;
  return { cpuUs: (user + system) / count, commandsMs };
}

/** The times are per order, so a linear build has the ratio 1. Each is the mean of both orders of the builds. */
export async function restart({ settings, scratch }: Context): Promise<Figures> {
  const versions = await versionsOf(settings);
  const turns = versions.map((version, i) => ({ version, who: i === 0 ? 'Build' : 'Base' }));
  const figures: Record<string, number> = {};
  const few = settings.smoke ? BATCH / 10 : settings.keys;
  for (const [size, count] of Object.entries({ few, tenfold: 10 * few })) {
    const source = scratch();
    await fill(versions[versions.length - 1], source, count);
    const results = turns.map(() => ({ cpuUs: 0, commandsMs: [] as number[] }));
    const rounds = settings.smoke ? [turns] : [turns, turns.toReversed()];
    for (const turn of rounds.flat()) {
      const directory = scratch();
      cpSync(source, directory, { recursive: true });
      const { cpuUs, commandsMs } = await measureBuild(turn.version, directory, count);
      rmSync(directory, { recursive: true });
      results[turns.indexOf(turn)].cpuUs += cpuUs / rounds.length;
      results[turns.indexOf(turn)].commandsMs.push(...commandsMs);
    }
    for (const [i, { cpuUs, commandsMs }] of results.entries()) {
      figures[`${size}${turns[i].who}CpuUs`] = cpuUs;
      figures[`${size}${turns[i].who}MedianCommandMs`] = median(commandsMs.sort((one, other) => one - other));
      figures[`${size}${turns[i].who}SlowestCommandMs`] = Math.max(...commandsMs);
    }
    if (results.length > 1) figures[`${size}BuildToBase`] = results[0].cpuUs / results[1].cpuUs;
  }
  return { ...figures, tenfoldToFew: figures['tenfoldBuildCpuUs'] / figures['fewBuildCpuUs'] };
}
