/**
 * Synod as a service deploys it: three processes, each with an embedded node, default settings and callers of its own.
 * The same three processes also call one Redis, and run the bare exchange. The default run has a few of these cases.
 *
 *   for each deployment: open, fill and warm up each side ─▶ round 1: each case on each side ─▶ round 2 ─▶ … ─▶ medians
 */
import type { NodeOptions } from '../../../src/index.ts';
import { failureOf } from '../../harness/compare.ts';
import { storeShards } from '../../harness/config.ts';
import { HEADLINE, type Settings } from '../../harness/flags.ts';
import { type Context, withScratch } from '../../harness/harness.ts';
import { watchMachine } from '../../harness/machine.ts';
import { type Contender, figuresBeside, ROUNDS, runRounds } from '../../harness/rounds.ts';
import { type Figures, failedRow, makeRow } from '../../harness/row.ts';
import type { Progress, Step } from '../../harness/step.ts';
import { missingRedis } from '../../peers/redis.ts';
import { type Closers, closing, distsOf } from '../calls/setup.ts';
import { SHARDED } from '../headline/cases.ts';
import type { Side } from './backends.ts';
import {
  DEPLOYMENTS,
  type Deployment,
  HEADLINE_SERVICE_CASES,
  INSTANCES,
  SERVICE_CASES,
  type ServiceCase,
  USUAL_CALLERS,
} from './cases.ts';
import { openService } from './service.ts';

type ServiceSuite = typeof HEADLINE | 'service';
/** The sides of a comparison, by the prefix of their figures. */
type Sides = Record<string, Side>;

const KEYS = 30_000;
/** The warm-up as a multiple of `--seconds`. V8 has far more to compile in a node than in a client. */
const WARM_UP_TIMES = { synod: 6, redis: 1, floor: 1 };
/** For the estimate: the seconds to open and fill one side, and those that a turn takes besides its measured time. */
const [OPEN_SECONDS, TURN_SECONDS] = [3, 0.17];

export function serviceSteps(suite: ServiceSuite, settings: Settings, isSelected: (name: string) => boolean): Step[] {
  const selected = (suite === HEADLINE ? HEADLINE_SERVICE_CASES : SERVICE_CASES).filter(({ name }) => isSelected(name));
  const steps: Step[] = [];
  for (const deployment of DEPLOYMENTS) {
    const cases = selected.filter((one) => one.deployment === deployment);
    if (cases.length > 0) steps.push(stepOf(suite, cases, settings));
  }
  return steps;
}

function stepOf(suite: ServiceSuite, cases: readonly ServiceCase[], settings: Settings): Step {
  const [{ deployment }] = cases;
  const sides = sidesOf(suite, deployment, settings);
  const changed = Object.entries(optionsOf(deployment, settings)).map(([name, value]) => `${name}: ${value}`);
  const setup = `3 node processes with callers at each, ${changed.join(', ') || 'default settings'}`;
  const turns = cases.length * (settings.seconds + (settings.smoke ? 1 : ROUNDS) * TURN_SECONDS);
  return {
    suite,
    names: cases.map(({ name }) => name),
    seconds: Object.values(sides).reduce(
      (sum, { kind }) => sum + OPEN_SECONDS + WARM_UP_TIMES[kind] * settings.seconds + turns,
      0,
    ),
    async run(machine, progress) {
      const watch = watchMachine();
      const results = await withScratch(suite, settings, (scratch) =>
        closing((stack) => measure(cases, sides, { settings, machine, scratch }, stack, progress)),
      ).catch((error) => cases.map(() => failureOf(error)));
      const disturbance = watch();
      return results.map((figures, index) => {
        const { name, title } = cases[index];
        const row =
          typeof figures === 'string'
            ? failedRow(suite, name, machine, figures)
            : makeRow({ suite, name, settings, machine, disturbance, figures });
        return { ...row, setup, title };
      });
    },
  };
}

/** Returns the settings that differ from Synod's defaults. The benchmark's own defaults do not apply here. */
function optionsOf(deployment: Deployment, settings: Settings): NodeOptions {
  const given = (['shards', 'workers', 'durability'] as const).filter((name) => settings.given.includes(name));
  return {
    ...Object.fromEntries(given.map((name) => [name, settings[name]])),
    ...settings.options,
    ...settings.nodeOptions,
    ...(deployment === 'grants' && { readGrants: true }),
  };
}

function sidesOf(suite: ServiceSuite, deployment: Deployment, settings: Settings): Sides {
  const [own, base] = distsOf(settings);
  const options = optionsOf(deployment, settings);
  // The floor has no grants, and neither may the base build.
  const isUsual = deployment !== 'grants';
  const showsShards = deployment === 'store' && suite !== HEADLINE && !settings.smoke && options.shards === undefined;
  return {
    own: { kind: 'synod', dist: own.href, options },
    ...(isUsual && settings.base !== '' && { base: { kind: 'synod', dist: base.href, options } }),
    ...(showsShards && { sharded: { kind: 'synod', dist: own.href, options: { ...options, shards: SHARDED } } }),
    ...(missingRedis() === undefined && { redis: { kind: 'redis' } }),
    ...(isUsual && suite !== HEADLINE && { floor: { kind: 'floor' } }),
  };
}

/** Returns the figures of each case, or the reason why it failed. */
async function measure(
  cases: readonly ServiceCase[],
  sides: Sides,
  { settings, scratch }: Context,
  stack: Closers,
  progress: Progress,
): Promise<(Figures | string)[]> {
  const { given, payload, seed, seconds, smoke, durability } = settings;
  const [{ deployment }] = cases;
  const shards = deployment === 'wallet' ? settings.shards : storeShards(settings);
  const keys = given.includes('keys') || smoke ? settings.keys : KEYS;
  const fields = cases.map((): Record<string, Contender> => ({}));
  if (!smoke) progress(`warming up: three processes with callers at each (${deployment})`);
  for (const [prefix, side] of Object.entries(sides)) {
    try {
      const roundOf = await openService({ side, deployment, keys, valueBytes: payload, seed }, scratch, stack);
      const warmUpMs = (1000 * seconds * WARM_UP_TIMES[side.kind]) / cases.length;
      for (const [index, one] of cases.entries()) {
        if (!smoke) await roundOf({ ...one, pace: { callers: USUAL_CALLERS } })(warmUpMs);
        fields[index][prefix] = { round: roundOf(one), readings: [] };
      }
    } catch (error) {
      if (prefix === 'own') throw error;
      for (const field of fields) field[prefix] = { round: undefined, readings: [], failure: failureOf(error) };
    }
  }
  await runRounds(fields.flatMap(Object.values), settings, smoke ? undefined : progress);
  return fields.map(({ own, ...others }, index) => {
    const { pace } = cases[index];
    return (
      own.failure ?? {
        ...{ replicas: INSTANCES, shards, durability, keys, payloadBytes: deployment === 'wallet' ? null : payload },
        workers: given.includes('workers') ? settings.workers : 'auto',
        ...('callers' in pace ? { inFlight: pace.callers } : { offeredPerSecond: pace.perSecond }),
        ...figuresBeside(own, others),
        ...(others['redis'] === undefined && { redisMissing: missingRedis() }),
      }
    );
  });
}
