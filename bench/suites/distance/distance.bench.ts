/**
 * Three node processes with default settings, one leader and a round trip of 2 or 60 ms between them, as between zones or regions.
 * Three etcd servers run behind the same kind of proxy if etcd is installed.
 *
 *   <call>-<distance>     one call at a time, in round trips at the leader and at a follower
 *   pipeline-<distance>   puts per second with a full pipeline at either, in alternating rounds with loopback
 *   mixed-<distance>      a remote client's mixed writes, with 0 or 50 ms between it and the nodes
 */
import { failureOf, middle } from '../../harness/compare.ts';
import type { Settings } from '../../harness/flags.ts';
import { type Context, withScratch } from '../../harness/harness.ts';
import { watchMachine } from '../../harness/machine.ts';
import { type Contender, ratiosOf, runRounds, valuesOf } from '../../harness/rounds.ts';
import { type Figures, failedRow, makeRow } from '../../harness/row.ts';
import type { Progress, Step } from '../../harness/step.ts';
import { missingEtcdServer } from '../../peers/etcd.ts';
import { type Closers, closing, distsOf } from '../calls/setup.ts';
import { CALLS, type CallName, type Side } from './calls.ts';
import { measureRoundTrip } from './delay-proxy.ts';
import { deploy, MEMBERS, ROLES, type Role } from './deployment.ts';
import { measureMixes } from './mixed-writes.ts';

const SUITE = 'distance';
const ROUND_TRIPS_MS = [2, 60];
const CLIENT_ROUND_TRIPS_MS = [0, 50];
/** The puts in flight, which are enough for a million per second at 60 ms, and the most bytes in them. */
const [IN_FLIGHT, IN_FLIGHT_BYTES] = [65_536, 1 << 25];
const SMOKE_IN_FLIGHT = 256;
/** etcd gets no faster with more puts in flight, and its requests would time out. */
const ETCD_IN_FLIGHT = 8192;
/** The warm-up of a pipeline at each role, as a multiple of `--seconds`. */
const WARM_UP_TIMES = { synod: 1, etcd: 0.1 };
/** For the estimate: the seconds to open one side. */
const OPEN_SECONDS = 3;

type Measure = (context: Context, stack: Closers, progress: Progress) => Promise<Figures[]>;

export function distanceSteps(settings: Settings, isSelected: (name: string) => boolean): Step[] {
  const sides = Object.keys(sidesOf(settings, false)).length;
  const steps = ROUND_TRIPS_MS.map((ms) => {
    const calls = CALLS.filter((call) => isSelected(nameOf(call, ms)));
    const seconds = sides * OPEN_SECONDS + (calls.length * samplesOf(settings, ms) * (12 * ms + 10)) / 1000;
    const names = calls.map((call) => nameOf(call, ms));
    return stepOf(names, seconds, settings, (context, stack) => measureCalls(calls, ms, context, stack));
  });
  const far = ROUND_TRIPS_MS.filter((ms) => isSelected(nameOf('pipeline', ms)));
  // Loopback is the yardstick of the others.
  const distances = far.length > 0 || isSelected(nameOf('pipeline', 0)) ? [0, ...far] : [];
  const seconds = distances.length * sides * (OPEN_SECONDS + 5 * settings.seconds);
  const names = distances.map((ms) => nameOf('pipeline', ms));
  steps.push(stepOf(names, seconds, settings, (...args) => measurePipelines(distances, ...args)));
  for (const ms of CLIENT_ROUND_TRIPS_MS.filter((one) => isSelected(nameOf('mixed', one)))) {
    const measure: Measure = async (...args) => [await measureMixes(ms, ...args)];
    steps.push(stepOf([nameOf('mixed', ms)], OPEN_SECONDS + 8 * settings.seconds, settings, measure));
  }
  return steps.filter((step) => step.names.length > 0);
}

const nameOf = (load: string, ms: number): string => `${load}-${ms === 0 ? 'loopback' : `${ms}ms`}`;

const samplesOf = ({ smoke, seconds }: Settings, ms: number): number =>
  smoke ? 1 : Math.max(7, Math.round((50 * seconds) / ms));

/** Returns a figure's name, such as `leaderTrips` or `etcdLeaderTrips`. */
function fieldOf(side: string, role: Role, figure: string): string {
  return (side === 'own' ? role : side + role[0].toUpperCase() + role.slice(1)) + figure;
}

function stepOf(names: string[], seconds: number, settings: Settings, measure: Measure): Step {
  return {
    suite: SUITE,
    names,
    seconds,
    async run(machine, progress) {
      const watch = watchMachine();
      try {
        const results = await withScratch(SUITE, settings, (scratch) =>
          closing((stack) => measure({ settings, machine, scratch }, stack, progress)),
        );
        const [disturbance, etcdMissing] = [watch(), missingEtcdServer()];
        const shared = { replicas: MEMBERS, payloadBytes: settings.payload, ...(etcdMissing && { etcdMissing }) };
        return names.map((name, index) =>
          makeRow({ suite: SUITE, name, settings, machine, disturbance, figures: { ...shared, ...results[index] } }),
        );
      } catch (error) {
        return names.map((name) => failedRow(SUITE, name, machine, error));
      }
    },
  };
}

/** Returns the sides by the prefix of their figures. */
function sidesOf(settings: Settings, hasWallets: boolean): Record<string, Side> {
  const given = (['shards', 'workers', 'durability'] as const).filter((name) => settings.given.includes(name));
  const flags = Object.fromEntries(given.map((name) => [name, settings[name]]));
  // A full pipeline would otherwise spread the leaders, and leave no node that only follows.
  const options = { ...flags, ...settings.options, preferredNodes: [1] };
  const [own, base] = distsOf(settings).map(({ href }): Side => ({ kind: 'synod', dist: href, options, hasWallets }));
  return {
    own,
    ...(settings.base !== '' && { base }),
    ...(missingEtcdServer() === undefined && { etcd: { kind: 'etcd' } }),
  };
}

async function measureCalls(calls: CallName[], ms: number, context: Context, stack: Closers): Promise<Figures[]> {
  const { settings } = context;
  const roundTripMs = await measureRoundTrip(ms, stack);
  const results = calls.map((call): Figures => ({ call, distanceMs: ms, roundTripMs }));
  // A lease read suspends vote notices for a while, so it comes last.
  const order = calls.toSorted((a, b) => Number(a === 'leaseGet') - Number(b === 'leaseGet'));
  for (const [prefix, side] of Object.entries(sidesOf(settings, true))) {
    const measure = async (own: Closers): Promise<void> => {
      const at = await deploy(side, ms, context, own);
      if (!settings.smoke) for (const role of ROLES) await at(role, 'time', 'put', 4 * samplesOf(settings, ms), 0);
      for (const call of order)
        for (const role of ROLES) {
          const medianMs = await at(role, 'time', call, samplesOf(settings, ms), 2 * ms);
          if (medianMs === null) continue;
          results[calls.indexOf(call)][fieldOf(prefix, role, 'Trips')] = medianMs / roundTripMs;
          results[calls.indexOf(call)][fieldOf(prefix, role, 'P50Us')] = 1000 * medianMs;
        }
    };
    await closing(measure).catch((error) => noteFailure(prefix, error, results));
  }
  return results;
}

async function measurePipelines(
  distances: number[],
  context: Context,
  stack: Closers,
  progress: Progress,
): Promise<Figures[]> {
  const { settings } = context;
  const { given, smoke, payload, seconds } = settings;
  const inFlight = given.includes('inFlight')
    ? settings.inFlight
    : Math.min(smoke ? SMOKE_IN_FLIGHT : IN_FLIGHT, IN_FLIGHT_BYTES / payload);
  const results = distances.map((distanceMs): Figures => ({ distanceMs, inFlight }));
  const turns: (Contender & { prefix: string; role: Role; index: number })[] = [];
  for (const [prefix, side] of Object.entries(sidesOf(settings, false)))
    for (const [index, ms] of distances.entries())
      try {
        if (!smoke) progress(`warming up: ${side.kind} at ${ms} ms`);
        const at = await deploy(side, ms, context, stack);
        const puts = side.kind === 'etcd' ? Math.min(inFlight, ETCD_IN_FLIGHT) : inFlight;
        for (const role of ROLES) {
          if (!smoke) await at(role, 'fill', puts, 1000 * seconds * WARM_UP_TIMES[side.kind]);
          turns.push({
            prefix,
            role,
            index,
            round: (time) => at(role, 'fill', puts, time),
            readings: [],
            restarts: true,
          });
        }
      } catch (error) {
        noteFailure(prefix, error, [results[index]]);
      }
  await runRounds(turns, settings, smoke ? undefined : progress);
  for (const turn of turns) {
    const { prefix, role, index, failure } = turn;
    if (failure !== undefined) noteFailure(prefix, new Error(failure), [results[index]]);
    const rates = valuesOf(turn, 'perSecond');
    if (rates.length > 0) results[index][fieldOf(prefix, role, 'PerSecond')] = middle(rates);
    const ratios = ratiosOf(
      turn,
      turns.find((other) => other.index === 0 && other.prefix === prefix && other.role === role),
    );
    if (index > 0 && ratios.length > 0) results[index][fieldOf(prefix, role, 'OfLoopback')] = middle(ratios);
  }
  return results;
}

/** A failure of Synod fails the cases, and that of another side is only named. */
function noteFailure(prefix: string, error: unknown, results: readonly Figures[]): void {
  if (prefix === 'own') throw error;
  for (const figures of results) figures[`${prefix}Failed`] = failureOf(error);
}
