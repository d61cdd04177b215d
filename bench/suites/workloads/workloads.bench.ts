/**
 * An application's loads on three durable nodes, on three replicas in one process, and on one durable Redis without
 * replicas. The three do the same work in alternating rounds. With `--base`, the base build's nodes join them.
 *
 *   for each group: open and fill ─▶ for each case: warm up ─▶ nodes, one process, Redis ─▶ nodes, … ─▶ medians
 */
import type { Cluster } from '../../../src/index.ts';
import { failureOf, middle } from '../../harness/compare.ts';
import type { Settings } from '../../harness/flags.ts';
import { type Context, withScratch } from '../../harness/harness.ts';
import { watchMachine } from '../../harness/machine.ts';
import { type Contender, figuresBeside, ROUNDS, ratiosOf, runRounds } from '../../harness/rounds.ts';
import { type Figures, failedRow, makeRow } from '../../harness/row.ts';
import type { Progress, Step } from '../../harness/step.ts';
import { missingRedis, startRedis } from '../../peers/redis.ts';
import { type Closers, closing, versionsOf } from '../calls/setup.ts';
import { calls, openInProcess, openNodes } from '../headline/synod-loads.ts';
import type { Backend } from './backend.ts';
import { GROUPS, type Group } from './loads.ts';
import { redisBackend } from './redis-backend.ts';
import { synodBackend } from './synod-backend.ts';

const SUITE = 'workloads';
const CALLERS = 256;
/**
 * The warm-up of a group's first case, and of each later case, as multiples of `--seconds`. Nodes get twice as long at
 * first, because V8 compiles in three processes.
 */
const [FIRST_WARM_UP_TIMES, LATER_WARM_UP_TIMES] = [1.5, 0.3];
/** For the estimate: the seconds to open and fill one backend, and those that a turn takes besides its measured time. */
const [OPEN_SECONDS, TURN_SECONDS] = [2, 0.25];

export function workloadsSteps(settings: Settings, isSelected: (name: string) => boolean): Step[] {
  return GROUPS.flatMap((group): Step[] => {
    const names = Object.keys(group.titles).filter(isSelected);
    if (names.length === 0) return [];
    const run: Step['run'] = async (machine, progress) => {
      // The CPU time of the nodes and of Redis counts as the benchmark's own only once they have exited.
      const watch = watchMachine();
      const results = await withScratch(SUITE, settings, (scratch) =>
        closing((stack) => measure(group, names, { settings, machine, scratch }, stack, progress)),
      ).catch((error) => names.map(() => failureOf(error)));
      const disturbance = watch();
      return results.map((figures, index) =>
        typeof figures === 'string'
          ? failedRow(SUITE, names[index], machine, figures)
          : makeRow({ suite: SUITE, name: names[index], settings, machine, disturbance, figures }),
      );
    };
    return [{ suite: SUITE, names, seconds: estimate(names.length, settings), run }];
  });
}

function estimate(cases: number, { base, seconds }: Settings): number {
  const warmUp = seconds * (1.5 * FIRST_WARM_UP_TIMES + (cases - 1) * LATER_WARM_UP_TIMES);
  return (base === '' ? 3 : 4) * (OPEN_SECONDS + warmUp + cases * (seconds + ROUNDS * TURN_SECONDS));
}

/** Returns the backends by the prefix of their figures. */
async function backendsOf(context: Context, stack: Closers): Promise<Map<string, Backend>> {
  const [own, base] = await versionsOf(context.settings);
  const onNodes = (version: typeof own): Backend =>
    synodBackend(version, (machine) => openNodes(machine, version, context, stack) as Promise<Cluster>, stack);
  const backends = new Map([
    ['nodes', onNodes(own)],
    [
      'inProcess',
      synodBackend(own, (machine) => openInProcess(machine, own, context, stack) as Promise<Cluster>, stack),
    ],
  ]);
  if (base !== undefined) backends.set('base', onNodes(base));
  const start = async (): Promise<number> => {
    const server = await startRedis(context.scratch());
    stack.push(server.stop);
    return Number(server.port);
  };
  if (missingRedis() === undefined) backends.set('redis', redisBackend(start, stack));
  return backends;
}

/** Returns the figures of each case, or the reason why it failed. */
async function measure(
  group: Group,
  names: readonly string[],
  context: Context,
  stack: Closers,
  progress: Progress,
): Promise<(Figures | string)[]> {
  const { settings } = context;
  const { keys, seed, shards, workers, durability } = settings;
  const callers = settings.given.includes('inFlight') ? settings.inFlight : CALLERS;
  const loads = [];
  for (const [side, backend] of await backendsOf(context, stack))
    loads.push({ side, callOf: await group.open(backend, { keys, callers, seed }) });

  const results: (Figures | string)[] = [];
  for (const [index, name] of names.entries()) {
    if (index > 0 && !settings.smoke) progress(`${SUITE}/${name}`);
    const sides: Record<string, Contender> = {};
    for (const { side, callOf } of loads) {
      const round = calls(callOf[name], callers, { timedEach: 7 });
      const isOnNodes = side === 'nodes' || side === 'base';
      const times = index > 0 ? LATER_WARM_UP_TIMES : FIRST_WARM_UP_TIMES * (isOnNodes ? 2 : 1);
      if (!settings.smoke) await round(1000 * settings.seconds * times);
      sides[side] = { round, readings: [] };
    }
    await runRounds(Object.values(sides), settings);
    const { nodes, ...others } = sides;
    const failure = nodes.failure ?? others['inProcess'].failure;
    const inProcessRatios = ratiosOf(others['inProcess'], others['redis']);
    const figures = {
      ...{ title: group.titles[name], replicas: 3, shards, workers, keys, durability, inFlight: callers },
      payloadBytes: group.valueBytes ?? null,
      ...figuresBeside(nodes, others),
      ...(inProcessRatios.length > 0 && { inProcessRedisTimes: middle(inProcessRatios) }),
      ...(others['redis'] === undefined && { redisMissing: missingRedis() }),
    };
    results.push(failure ?? figures);
  }
  return results;
}
