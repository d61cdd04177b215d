/**
 * The default run. It opens and warms up each cluster once. Every round then runs each case, floor and peer in turn, so
 * that a slow period of the host affects all of them, and a case's spread covers the whole run.
 *
 *   open ─▶ warm up ─▶ round 1: put-alone, its floor, its peers, put-4096, … ─▶ round 2 ─▶ … ─▶ medians
 */
import { basename } from 'node:path';
import { FlagError } from '../../../src/cli/args/flags.ts';
import { failureOf } from '../../harness/compare.ts';
import { storeShards } from '../../harness/config.ts';
import { HEADLINE, type Settings } from '../../harness/flags.ts';
import { type Context, withScratch } from '../../harness/harness.ts';
import { watchMachine } from '../../harness/machine.ts';
import { type Contender, figuresBeside, ROUNDS, runRounds, SETTLE_MS, windowMs } from '../../harness/rounds.ts';
import { type Figures, failedRow, makeRow } from '../../harness/row.ts';
import type { Progress, Step } from '../../harness/step.ts';
import { type Closers, closing, type Version, versionsOf, warmUp } from '../calls/setup.ts';
import { serviceSteps } from '../service/service.bench.ts';
import { HEADLINE_CASES, type HeadlineCase, LOAD_TITLES, PEERS, SHARDED } from './cases.ts';
import { openSetup } from './synod-loads.ts';
import { commandsOf } from './user-machine.ts';
import { openFloor, openPeer } from './yardsticks.ts';

/** For the estimate: the seconds to open a cluster, the length of a warm-up in `--seconds`, and a peer's start. */
const [OPEN_SECONDS, WARM_UP_TIMES, PEER_START_SECONDS] = [2, 5, 1];

/** The contenders by name. Those of the base build, the floors and the peers have a prefix. */
type Field = Map<string, Contender>;

export async function headlineSteps(settings: Settings, isSelected: (name: string) => boolean): Promise<Step[]> {
  // A user's machine gets a row on nodes in place of the row with ids, which only a store-backed machine can keep.
  const isOffered = (one: HeadlineCase): boolean =>
    one.name !== (settings.machine === 'kv' ? 'machine-nodes' : 'machine-ids') &&
    !(isSharded(one) && settings.given.includes('shards'));
  const service = serviceSteps(HEADLINE, settings, isSelected);
  const cases = HEADLINE_CASES.filter((one) => isOffered(one) && isSelected(one.name));
  if (cases.length === 0) return service;
  // A machine or a command that is invalid is reported before anything starts.
  await commandsOf(settings);
  // A command that a user's machine does not accept must end the run at once.
  return settings.machine === 'kv' ? [...service, stepOf(cases, settings)] : [stepOf(cases, settings), ...service];
}

function stepOf(cases: readonly HeadlineCase[], settings: Settings): Step {
  return {
    suite: HEADLINE,
    names: cases.map(({ name }) => name),
    seconds: estimate(withCounterparts(cases), settings),
    async run(machine, progress) {
      const watch = watchMachine();
      const field = await withScratch(HEADLINE, settings, (scratch) =>
        closing((stack) => measure(withCounterparts(cases), { settings, machine, scratch }, stack, progress)),
      );
      const disturbance = watch();
      return cases.map((one) => {
        const { failure } = field.get(one.name) ?? {};
        if (failure !== undefined)
          return { ...failedRow(HEADLINE, one.name, machine, failure), ...titlesOf(one, settings) };
        const figures = figuresOf(one, field, settings);
        return makeRow({ suite: HEADLINE, name: one.name, settings, machine, disturbance, figures });
      });
    },
  };
}

/** Adds the cases that the selected ones are compared with. */
function withCounterparts(cases: readonly HeadlineCase[]): HeadlineCase[] {
  const names = cases.flatMap((one) => [one.name, besideOf(one)]);
  return HEADLINE_CASES.filter(({ name }) => names.includes(name));
}

function besideOf({ beside }: HeadlineCase): string {
  if ('floor' in beside) return `floor/${beside.floor}`;
  return 'inProcess' in beside ? beside.inProcess : beside.unsharded;
}

const isSharded = ({ beside }: HeadlineCase): boolean => 'unsharded' in beside;
const isStore = ({ setup }: HeadlineCase): boolean => setup === 'store' || setup === 'nodes';

function shardsOf(one: HeadlineCase, settings: Settings): number {
  if (isSharded(one)) return SHARDED;
  return isStore(one) ? storeShards(settings) : settings.shards;
}

/** Groups the cases by the cluster that they share. The machine is first, so that a command that it refuses ends the run at once. */
function byCluster(cases: readonly HeadlineCase[]): HeadlineCase[][] {
  const sorted = cases.toSorted((a, b) => Number(b.setup === 'machine') - Number(a.setup === 'machine'));
  return [...Map.groupBy(sorted, (one) => `${one.setup}/${isSharded(one)}`).values()];
}

/** Returns the writes that a peer has in flight beside this case, or undefined if no peer runs beside it. */
function peerLoadOf({ load }: HeadlineCase, { smoke, inFlight }: Settings): number | undefined {
  if (smoke || load === 'get' || load === 'skewed') return undefined;
  return load === 'put-alone' ? 1 : inFlight;
}

function estimate(cases: readonly HeadlineCase[], settings: Settings): number {
  const count = (values: unknown[]): number => new Set(values.filter((value) => value !== undefined)).size;
  const builds = settings.base === '' ? 1 : 2;
  const clusters = builds * byCluster(cases).length;
  if (settings.smoke) return clusters * OPEN_SECONDS;
  const loads =
    builds * cases.length + count(cases.map(({ beside }) => ('floor' in beside ? beside.floor : undefined)));
  const peers = PEERS.length * count(cases.map((one) => peerLoadOf(one, settings)));
  const round = ((loads + peers) * windowMs(settings) + loads * SETTLE_MS) / 1000 + peers * PEER_START_SECONDS;
  return clusters * (OPEN_SECONDS + WARM_UP_TIMES * settings.seconds) + ROUNDS * round;
}

async function measure(cases: HeadlineCase[], context: Context, stack: Closers, progress: Progress): Promise<Field> {
  const { settings } = context;
  const field: Field = new Map();
  for (const own of byCluster(cases)) {
    const ownContext = { ...context, settings: { ...settings, shards: shardsOf(own[0], settings) } };
    for (const [index, version] of (await versionsOf(settings)).entries()) {
      progress(`warming up: ${setupTitle(own[0], settings)}${index === 0 ? '' : ', in the base build'}`);
      const contenders = await openCases(own, version, ownContext, stack);
      for (const [at, { name }] of own.entries()) field.set(index === 0 ? name : `base/${name}`, contenders[at]);
    }
  }
  await addYardsticks(field, cases, context, stack);
  await runRounds(turnsOf(cases, field, settings), settings, progress);
  return field;
}

/** Opens and warms up the cluster that `cases` share. If that fails, they have failed, and the others still run. */
async function openCases(
  cases: HeadlineCase[],
  version: Version,
  context: Context,
  stack: Closers,
): Promise<Contender[]> {
  try {
    const loadOf = await openSetup(cases[0].setup, version, context, stack);
    const rounds = cases.map(({ load }) => loadOf(load));
    const mixed = async (ms: number): Promise<number> => {
      for (const round of rounds) await round(ms / rounds.length);
      return 0;
    };
    await warmUp(context.settings, [mixed]);
    return rounds.map((round) => ({ round, readings: [] }));
  } catch (error) {
    if (error instanceof FlagError) throw error;
    return cases.map(() => ({ round: undefined, readings: [], failure: failureOf(error) }));
  }
}

async function addYardsticks(field: Field, cases: HeadlineCase[], context: Context, stack: Closers): Promise<void> {
  for (const one of cases) {
    if (!('floor' in one.beside) || field.has(besideOf(one))) continue;
    field.set(besideOf(one), { round: await openFloor(one.beside.floor, context, stack), readings: [] });
  }
  const loads = new Set(cases.flatMap((one) => peerLoadOf(one, context.settings) ?? []));
  for (const { key } of loads.size === 0 ? [] : PEERS) {
    const peer = openPeer(key, context);
    for (const inFlight of loads) {
      const state = typeof peer === 'string' ? { round: undefined, missing: peer } : { round: peer(inFlight) };
      field.set(`${key}/${inFlight}`, { ...state, restarts: true, readings: [] });
    }
  }
}

/**
 * Returns the order of a round. The single writes and their peers are first and the other peers last, so that the
 * snapshots that a bulk load causes are over before a latency is measured.
 */
function turnsOf(cases: readonly HeadlineCase[], field: Field, settings: Settings): Contender[] {
  const names = [true, false].flatMap((isAlone) => {
    const own = cases.filter(({ load }) => (load === 'put-alone') === isAlone);
    const peers = own.flatMap((one) => PEERS.map(({ key }) => `${key}/${peerLoadOf(one, settings)}`));
    return [...own.flatMap(({ name }) => [name, `base/${name}`]), ...own.map(besideOf), ...peers];
  });
  return [...new Set(names)].flatMap((name) => field.get(name) ?? []);
}

function setupTitle(one: HeadlineCase, settings: Settings): string {
  const [{ setup }, { replicas, machine, nodeOptions }, shards] = [one, settings, shardsOf(one, settings)];
  const userMachine = machine === 'kv' ? "A user's machine (store-backed wallets)" : basename(machine);
  const what = `${isStore(one) ? 'The store' : userMachine}, ${shards} ${shards === 1 ? 'shard' : 'shards'}`;
  if (setup === 'store' || setup === 'machine')
    return `${what}, ${replicas} ${replicas === 1 ? 'replica' : 'replicas'} in one process`;
  return `${what}, 3 node processes over ${(nodeOptions.transport ?? 'tcp').replace(/tcp|rdma/, (name) => name.toUpperCase())}, called only at the leader`;
}

function titlesOf(one: HeadlineCase, settings: Settings): Figures {
  return { setup: setupTitle(one, settings), title: LOAD_TITLES[one.load] };
}

function figuresOf(one: HeadlineCase, field: Field, settings: Settings): Figures {
  const isInProcess = one.setup === 'store' || one.setup === 'machine';
  const others = {
    [Object.keys(one.beside)[0]]: field.get(besideOf(one)),
    base: field.get(`base/${one.name}`),
    ...Object.fromEntries(PEERS.map(({ key }) => [key, field.get(`${key}/${peerLoadOf(one, settings)}`)])),
  };
  return {
    ...titlesOf(one, settings),
    ...{ replicas: isInProcess ? settings.replicas : 3, shards: shardsOf(one, settings), workers: settings.workers },
    ...{ payloadBytes: settings.payload, keys: settings.keys, durability: settings.durability },
    ...{ peerInFlight: peerLoadOf(one, settings), command: settings.command },
    options: JSON.stringify({ ...settings.options, ...settings.nodeOptions }),
    machine: one.setup.startsWith('machine') ? settings.machine.replace(/^kv$/, 'wallet') : 'kv',
    ...('floor' in one.beside && { floor: one.beside.floor }),
    ...figuresBeside(field.get(one.name) as Contender, others),
  };
}
