/**
 * The default run. It opens and warms up each cluster once. Every round then runs each case, floor and peer in turn, so
 * that a slow period of the host affects all of them, and a case's spread covers the whole run.
 *
 *   open ─▶ warm up ─▶ round 1: put-alone, its floor, its peers, put-4096, … ─▶ round 2 ─▶ … ─▶ medians
 */
import { basename, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { FlagError } from '../../../src/cli/args/flags.ts';
import { failureOf, middle } from '../../harness/compare.ts';
import { HEADLINE, type Settings } from '../../harness/flags.ts';
import { type Context, withScratch } from '../../harness/harness.ts';
import { watchMachine } from '../../harness/machine.ts';
import { type Figures, failedRow, makeRow } from '../../harness/row.ts';
import { spreadPercent } from '../../harness/statistics.ts';
import { durationText, type Step } from '../../harness/step.ts';
import { buildsOf, type Closers, closing, ROUNDS, warmUp, windowMs } from '../calls/setup.ts';
import { HEADLINE_CASES, type HeadlineCase, LOAD_TITLES, PEERS, type Setup } from './cases.ts';
import { openSetup, type Reading, type Round, type Version } from './synod-loads.ts';
import { commandsOf } from './user-machine.ts';
import { openFloor, openPeer } from './yardsticks.ts';

/** A load runs this long before each of its rounds, so that the round does not begin with sleeping threads. */
const SETTLE_MS = 100;
/** For the estimate: the seconds to open a cluster, the length of a warm-up in `--seconds`, and a peer's start. */
const [OPEN_SECONDS, WARM_UP_TIMES, PEER_START_SECONDS] = [2, 5, 1];

/** Anything that takes a turn in each round. */
interface Contender {
  /** If it is undefined, the contender cannot run or has failed permanently. */
  round: Round | undefined;
  /** A peer restarts in each round, and so continues after a failure. */
  isPeer?: boolean;
  /** The result of each round. A failed round leaves a hole. */
  readings: (Reading | undefined)[];
  missing?: string;
  failure?: string;
}

/** The contenders by name. Those of the base build, the floors and the peers have a prefix. */
type Field = Map<string, Contender>;
type Progress = (text: string) => void;

export async function headlineSteps(settings: Settings, isSelected: (name: string) => boolean): Promise<Step[]> {
  const cases = HEADLINE_CASES.filter(
    ({ name, setup }) => (setup !== 'machine-nodes' || settings.machine !== 'kv') && isSelected(name),
  );
  if (cases.length === 0) return [];
  // A machine or a command that is invalid is reported before anything starts.
  await commandsOf(settings);
  return [stepOf(cases, settings)];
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

/** Adds the in-process cases that the selected cases of three nodes are compared with. */
function withCounterparts(cases: readonly HeadlineCase[]): HeadlineCase[] {
  const names = cases.flatMap(({ name, beside }) => ('inProcess' in beside ? [name, beside.inProcess] : [name]));
  return HEADLINE_CASES.filter(({ name }) => names.includes(name));
}

const besideOf = ({ beside }: HeadlineCase): string => ('floor' in beside ? `floor/${beside.floor}` : beside.inProcess);

/** Returns the writes that a peer has in flight beside this case, or undefined if no peer runs beside it. */
function peerLoadOf({ load }: HeadlineCase, { smoke, inFlight }: Settings): number | undefined {
  if (smoke || load === 'get') return undefined;
  return load === 'put-alone' ? 1 : inFlight;
}

function estimate(cases: readonly HeadlineCase[], settings: Settings): number {
  const count = (values: unknown[]): number => new Set(values.filter((value) => value !== undefined)).size;
  const builds = settings.base === '' ? 1 : 2;
  const clusters = builds * count(cases.map(({ setup }) => setup));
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
  // The machine is first, so that a command that it does not accept ends the run at once.
  for (const setup of ['machine', 'store', 'nodes', 'machine-nodes'] as const) {
    const own = cases.filter((one) => one.setup === setup);
    if (own.length === 0) continue;
    for (const [index, version] of (await versionsOf(settings)).entries()) {
      progress(`warming up: ${setupTitle(setup, settings)}${index === 0 ? '' : ', in the base build'}`);
      const contenders = await openCases(own, version, context, stack);
      for (const [at, { name }] of own.entries()) field.set(index === 0 ? name : `base/${name}`, contenders[at]);
    }
  }
  await addYardsticks(field, cases, context, stack);
  await runRounds(turnsOf(cases, field, settings), settings, progress);
  return field;
}

async function versionsOf(settings: Settings): Promise<Version[]> {
  const folders = [new URL('../../../', import.meta.url), pathToFileURL(`${resolve(settings.base, 'dist')}/`)];
  return (await buildsOf(settings)).map((build, index) => ({ build, dist: folders[index] }));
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
      field.set(`${key}/${inFlight}`, { ...state, isPeer: true, readings: [] });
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

async function runRounds(turns: readonly Contender[], settings: Settings, progress: Progress): Promise<void> {
  const rounds = settings.smoke ? 1 : ROUNDS;
  const ms = windowMs(settings);
  const start = performance.now();
  for (let index = 0; index < rounds; index++) {
    const secondsLeft = ((rounds - index) * (performance.now() - start)) / (1000 * index);
    progress(`round ${index + 1} of ${rounds}${index === 0 ? '' : `, ${durationText(secondsLeft)} left`}`);
    for (const contender of turns) {
      try {
        if (contender.isPeer !== true) await contender.round?.(Math.min(ms, SETTLE_MS));
        contender.readings[index] = await contender.round?.(ms);
      } catch (error) {
        contender.failure = failureOf(error);
        if (contender.isPeer !== true) contender.round = undefined;
      }
    }
  }
}

function setupTitle(setup: Setup, { replicas, machine, nodeOptions }: Settings): string {
  const what =
    setup === 'store' || setup === 'nodes'
      ? 'The store'
      : machine === 'kv'
        ? "A user's machine (a ledger)"
        : basename(machine);
  if (setup === 'store' || setup === 'machine')
    return `${what}, ${replicas} ${replicas === 1 ? 'replica' : 'replicas'} in one process`;
  return `${what}, 3 node processes over ${(nodeOptions.transport ?? 'tcp').replace(/tcp|rdma/, (name) => name.toUpperCase())}`;
}

function titlesOf({ setup, load }: HeadlineCase, settings: Settings): Figures {
  return { setup: setupTitle(setup, settings), title: LOAD_TITLES[load] };
}

function valuesOf(contender: Contender | undefined, name: keyof Reading): number[] {
  return contender?.readings.flatMap((reading) => reading?.[name] ?? []) ?? [];
}

function figuresOf(one: HeadlineCase, field: Field, settings: Settings): Figures {
  const own = field.get(one.name);
  const isInProcess = one.setup === 'store' || one.setup === 'machine';
  const figures: Figures = {
    ...titlesOf(one, settings),
    ...{ replicas: isInProcess ? settings.replicas : 3, shards: settings.shards, workers: settings.workers },
    ...{ payloadBytes: settings.payload, keys: settings.keys, durability: settings.durability },
    ...{ peerInFlight: peerLoadOf(one, settings), command: settings.command },
    options: JSON.stringify({ ...settings.options, ...settings.nodeOptions }),
    machine: one.setup.startsWith('machine') ? settings.machine.replace(/^kv$/, 'ledger') : 'kv',
    opsPerSecond: middle(valuesOf(own, 'perSecond')),
    spreadPercent: spreadPercent(valuesOf(own, 'perSecond')) ?? null,
    p50Us: middle(valuesOf(own, 'p50Us')),
    p99Us: middle(valuesOf(own, 'p99Us')),
    rejectedShare: Math.max(0, ...valuesOf(own, 'rejectedShare')),
    ...('floor' in one.beside && { floor: one.beside.floor }),
  };
  const others = {
    ['floor' in one.beside ? 'floor' : 'inProcess']: besideOf(one),
    base: `base/${one.name}`,
    ...Object.fromEntries(PEERS.map(({ key }) => [key, `${key}/${peerLoadOf(one, settings)}`])),
  };
  for (const [prefix, name] of Object.entries(others)) {
    const other = field.get(name);
    if (other?.missing !== undefined) figures[`${prefix}Missing`] = other.missing;
    if (other?.failure !== undefined) figures[`${prefix}Failed`] = other.failure;
    const ratios = (other?.readings ?? []).flatMap((theirs, round) =>
      theirs === undefined ? [] : (own?.readings[round]?.perSecond ?? 0) / theirs.perSecond,
    );
    if (ratios.length === 0) continue;
    figures[`${prefix}PerSecond`] = middle(valuesOf(other, 'perSecond'));
    figures[`${prefix}Times`] = middle(ratios);
    figures[`${prefix}TimesSpreadPercent`] = spreadPercent(ratios) ?? null;
  }
  return figures;
}
