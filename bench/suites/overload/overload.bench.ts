/**
 * Goodput against offered load, on three node processes with default settings. The capacity of costly calls follows from
 * their cost, and that of puts is measured with callers that wait for their answers. Calls then arrive at fixed multiples of it, whatever their outcome.
 *
 *   at<percent>Goodput    the calls that succeed, as a share of the capacity
 *   at<percent>Unknown    the share of the calls whose outcome is unknown
 *   at<percent>Offered    the multiple that was reached, which is lower if the callers ran out of CPU time
 *
 * The cases with a slower host measure pacing (src/replica/pacing/), with callers that wait for their answers.
 *
 *   capacityShare         their rate, as a share of the capacity of the faster hosts
 *   slowQueryMs           the time of a query at the slower host when the load ends, which shows its backlog
 *   setsPace              whether the leader then reports that it waits for that host
 */
import { freePorts } from '../../../test/support/node-process.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { startTasks } from '../../loads/instance-process.ts';
import { type Closers, closing, distsOf } from '../calls/setup.ts';
import type { Call, MemberPlan, Tasks } from './member.ts';

const MEMBER = new URL('./member.js', import.meta.url);
const NODES = 3;
const COST_MS = 2;
const TIMEOUT_MS = 1000;
const PERCENTS = [50, 100, 200, 1000];
const SMOKE_PERCENTS = [200];
/** Each load lasts this multiple of `--seconds`, so that its second half begins well after the first timeouts. */
const LOAD_TIMES = 3;

interface Load {
  call: Call;
  /** The indexes of the processes that call. The one after the nodes has a remote client. */
  callers: number[];
  /** The calls in flight per process that reach the capacity. */
  inFlight: number;
  /** The calls per second that their cost allows with one worker. Callers that wait stay well below it. */
  ceiling?: number;
}

const LOADS: Readonly<Record<string, Load>> = {
  'costly-commands': { call: 'command', callers: [0, 1], inFlight: 32, ceiling: 1000 / COST_MS },
  'costly-queries': { call: 'query', callers: [0, 1], inFlight: 32, ceiling: 2000 / COST_MS },
  'costly-remote': { call: 'command', callers: [NODES], inFlight: 64, ceiling: 1000 / COST_MS },
  'small-puts': { call: 'put', callers: [0, 1], inFlight: 2048 },
};

/** The cost of a command at node 3, as a multiple of that at the others. The leader waits for it up to about 2. */
const SLOWNESS: Readonly<Record<string, number>> = { 'slower-host': 1.5, 'very-slow-host': 4 };

type Measure = (dist: URL, context: Context, stack: Closers) => Promise<Figures>;

export function overloadCases(planned: Context['settings']): BenchCase[] {
  const caseOf = (name: string, times: number, measureBuild: Measure): BenchCase => ({
    suite: 'overload',
    name,
    times: times * (planned.base === '' ? 1 : 2),
    async run(context) {
      const { settings } = context;
      const [own, base] = distsOf(settings);
      const figures = await closing((stack) => measureBuild(own, context, stack));
      if (settings.base === '') return figures;
      const others = Object.entries(await closing((stack) => measureBuild(base, context, stack)));
      for (const [field, value] of others)
        if (!['operation', 'replicas', 'inFlight'].includes(field))
          figures[`base${field[0].toUpperCase()}${field.slice(1)}`.replace('Ops', '')] = value;
      return figures;
    },
  });
  return [
    ...Object.entries(LOADS).map(([name, load]) =>
      caseOf(name, 2 + LOAD_TIMES * PERCENTS.length, (...args) => measure(load, ...args)),
    ),
    ...Object.entries(SLOWNESS).map(([name, slowness]) =>
      caseOf(name, (1 + LOAD_TIMES) * slowness, (...args) => measureSlowerHost(slowness, ...args)),
    ),
  ];
}

/** Starts the nodes, and the remote client if there are more `costsMs` than nodes. */
async function deploy(call: Call, costsMs: number[], dist: URL, { settings, scratch }: Context, stack: Closers) {
  const free = await freePorts(2 * NODES);
  const given = (['shards', 'workers', 'durability'] as const).filter((name) => settings.given.includes(name));
  const shared = {
    ...{ dist: dist.href, call, ports: free.slice(0, NODES), clientPorts: free.slice(NODES) },
    options: { ...Object.fromEntries(given.map((name) => [name, settings[name]])), ...settings.options },
    valueBytes: settings.payload,
  };
  return Promise.all(
    costsMs.map((costMs, index) => {
      const plan: MemberPlan = { ...shared, index, costMs, directory: scratch() };
      return startTasks<Tasks>(MEMBER, plan, stack);
    }),
  );
}

/** Saturates the leader, while each command costs node 3 `slowness` times as much. */
async function measureSlowerHost(slowness: number, dist: URL, context: Context, stack: Closers): Promise<Figures> {
  const { inFlight } = LOADS['costly-commands'];
  const [leader, , slow] = await deploy('command', [COST_MS, COST_MS, slowness * COST_MS], dist, context, stack);
  const ms = 1000 * context.settings.seconds;
  await leader('recover');
  await leader('saturate', inFlight, ms);
  const opsPerSecond = await leader('saturate', inFlight, LOAD_TIMES * ms);
  const [pacedBy, slowQueryMs] = await Promise.all([leader('pacedBy'), slow('timeQuery')]);
  const capacity = ((await leader('workers')) * 1000) / COST_MS;
  return {
    ...{ operation: 'calls', opsPerSecond, replicas: NODES, inFlight, slowQueryMs },
    capacityShare: opsPerSecond / capacity,
    setsPace: pacedBy.includes(NODES),
  };
}

async function measure(load: Load, dist: URL, context: Context, stack: Closers): Promise<Figures> {
  const { call, callers, inFlight } = load;
  const { settings } = context;
  const processes = Math.max(NODES, ...callers.map((index) => index + 1));
  const members = await deploy(call, Array(processes).fill(COST_MS), dist, context, stack);
  const ask = <Task extends keyof Tasks>(task: Task, ...args: Parameters<Tasks[Task]>) =>
    Promise.all(callers.map((index) => members[index](task, ...(args as never))));
  const ballots = (): Promise<string> => members[NODES - 1]('ballots');
  const sum = (values: number[]): number => values.reduce((total, value) => total + value, 0);

  const ms = 1000 * settings.seconds;
  await ask('recover');
  if (!settings.smoke) await ask('saturate', inFlight, ms);
  const workers = await members[0]('workers');
  const capacity = load.ceiling === undefined ? sum(await ask('saturate', inFlight, ms)) : workers * load.ceiling;
  const figures: Figures = { operation: 'calls', opsPerSecond: capacity, replicas: NODES };
  let elections = 0;
  for (const percent of settings.smoke ? SMOKE_PERCENTS : PERCENTS) {
    const before = await ballots();
    const rates = await ask('offer', (capacity * percent) / 100 / callers.length, LOAD_TIMES * ms, TIMEOUT_MS);
    await ask('recover');
    const offered = sum(rates.map((one) => one.offered));
    figures[`at${percent}Offered`] = offered / capacity;
    figures[`at${percent}Goodput`] = sum(rates.map((one) => one.served)) / capacity;
    figures[`at${percent}Unknown`] = sum(rates.map((one) => one.unknown)) / offered;
    if ((await ballots()) !== before) elections += 1;
  }
  return { ...figures, loadsWithElections: elections };
}
