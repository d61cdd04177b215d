/**
 * What shards and workers gain for a machine with partitions, on one replica in memory and on three durable nodes. Each
 * layout runs in processes of its own, and so does SQLite.
 *
 *   for each setup: start and warm up each layout ─▶ alternating rounds ─▶ check the sums ─▶ medians
 */
import { setTimeout as pause } from 'node:timers/promises';
import { usableCores } from '../../../src/platform/cores.ts';
import { freePorts } from '../../../test/support/node-process.ts';
import { middle } from '../../harness/compare.ts';
import type { Settings } from '../../harness/flags.ts';
import { type Context, withScratch } from '../../harness/harness.ts';
import { watchMachine } from '../../harness/machine.ts';
import { type Contender, figuresBeside, type Reading, ROUNDS, runRounds } from '../../harness/rounds.ts';
import { type Figures, failedRow, makeRow } from '../../harness/row.ts';
import type { Progress, Step } from '../../harness/step.ts';
import { type Ask, startTasks } from '../../loads/instance-process.ts';
import { type Closers, closing } from '../calls/setup.ts';
import { combine } from '../service/service.ts';
import { type Layout, layoutsFor, SETUPS, type Setup, type TenantsPlan } from './cases.ts';
import type { Tasks } from './instance.ts';
import { wrongSum } from './shop.ts';

const SUITE = 'tenants';
const [CALLERS, SMOKE_CALLERS] = [510, 48];
/** The warm-up of each process as a multiple of `--seconds`. It also creates most of the keys. */
const WARM_UP_TIMES = 2;
/** For the estimate: the seconds to start and check a layout, and those of a turn besides its measured time. */
const [OPEN_SECONDS, TURN_SECONDS] = [2, 0.25];
/** The sums are read this often, because the last messages may still be on their way. */
const [CHECKS_MAX, CHECK_PAUSE_MS] = [10, 500];

const callersOf = ({ given, inFlight, smoke }: Settings): number =>
  given.includes('inFlight') ? inFlight : smoke ? SMOKE_CALLERS : CALLERS;

interface Entrant extends Contender {
  readings: ((Reading & { busiestShare?: number }) | undefined)[];
  instances: Ask<Tasks>[];
}

export function tenantsSteps(settings: Settings, isSelected: (name: string) => boolean): Step[] {
  return (Object.keys(SETUPS) as Setup[]).flatMap((setup): Step[] => {
    const nameOf = ({ shards, workers }: Layout): string => `${setup}-${shards}x${workers}`;
    const layouts = layoutsFor(settings, usableCores()).filter((layout) => isSelected(nameOf(layout)));
    const names = layouts.map(nameOf);
    const run: Step['run'] = async (machine, progress) => {
      const watch = watchMachine();
      try {
        const results = await withScratch(SUITE, settings, (scratch) =>
          closing((stack) => measure(setup, layouts, { settings, machine, scratch }, stack, progress)),
        );
        const disturbance = watch();
        return results.map((figures, at) =>
          makeRow({ suite: SUITE, name: names[at], settings, machine, disturbance, figures }),
        );
      } catch (error) {
        return names.map((name) => failedRow(SUITE, name, machine, error));
      }
    };
    const turns = (1 + WARM_UP_TIMES * SETUPS[setup].processes) * settings.seconds;
    const each = OPEN_SECONDS + turns + (settings.smoke ? 0 : ROUNDS * TURN_SECONDS);
    return names.length === 0 ? [] : [{ suite: SUITE, names, seconds: (names.length + 1) * each, run }];
  });
}

/** Returns the figures of each layout. Throws if any of them, or SQLite, fails a round or the check. */
async function measure(
  setup: Setup,
  layouts: readonly Layout[],
  context: Context,
  stack: Closers,
  progress: Progress,
): Promise<Figures[]> {
  const { settings } = context;
  const entrants: Entrant[] = [];
  for (const layout of [...layouts, undefined]) {
    const entrant = await start(setup, layout, context, stack);
    if (!settings.smoke) await entrant.round?.(1000 * settings.seconds * WARM_UP_TIMES * entrant.instances.length);
    entrants.push(entrant);
  }
  await runRounds(entrants, settings, settings.smoke ? undefined : progress);
  for (const entrant of entrants) await check(entrant);
  const sqlite = entrants[layouts.length];
  const oneShard = layouts[0].shards === 1 ? entrants[0] : undefined;
  return layouts.map((layout, at) => ({
    ...{ setup: SETUPS[setup].title, ...layout, replicas: SETUPS[setup].processes, inFlight: callersOf(settings) },
    ...figuresBeside(entrants[at], { oneShard, sqlite }),
    ...cpuFigures(entrants[at], oneShard),
  }));
}

async function start(setup: Setup, layout: Layout | undefined, context: Context, stack: Closers): Promise<Entrant> {
  const { settings, scratch } = context;
  const count = layout === undefined ? 1 : SETUPS[setup].processes;
  const ports = count === 1 ? [] : await freePorts(count);
  const instances = await Promise.all(
    Array.from({ length: count }, (_, index) => {
      const plan: TenantsPlan = { setup, layout, index, ports, directory: scratch(), seed: settings.seed };
      return startTasks<Tasks>(new URL('./instance.js', import.meta.url), plan, stack);
    }),
  );
  const callers = Math.ceil(callersOf(settings) / count);
  return {
    instances,
    readings: [],
    async round(ms) {
      const results = await Promise.all(instances.map((ask) => ask('round', callers, ms)));
      const [{ busiestUs, cpuUs }] = results.toSorted((a, b) => b.busiestUs - a.busiestUs);
      return { ...combine(results), ...(busiestUs > 0 && { busiestShare: busiestUs / cpuUs }) };
    },
  };
}

async function check({ failure, instances }: Entrant): Promise<void> {
  if (failure !== undefined) throw new Error(failure);
  const acknowledged = await Promise.all(instances.map((ask) => ask('acknowledged')));
  for (let checks = 1; ; checks++) {
    const wrong = wrongSum(await instances[0]('stored'), acknowledged);
    if (wrong === undefined) return;
    if (checks === CHECKS_MAX) throw new Error(wrong);
    await pause(CHECK_PAUSE_MS);
  }
}

function cpuFigures({ readings }: Entrant, oneShard: Entrant | undefined): Figures {
  const shares = readings.flatMap((reading) => reading?.busiestShare ?? []);
  const ratios = oneShard?.readings.map((theirs, round) => Number(readings[round]?.cpuUs) / Number(theirs?.cpuUs));
  return {
    ...(shares.length > 0 && { busiestShare: middle(shares) }),
    ...(ratios !== undefined && { oneShardCpuTimes: middle(ratios) }),
  };
}
