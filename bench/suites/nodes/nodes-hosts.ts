/**
 * Three embedded nodes with callers of their own, under conditions that imitate separate hosts.
 *
 *   return-pinned     node 3 is down for four times `--seconds`, and returns on a core of its own, while the others and
 *                     their callers share a second one ─▶ their worst 0.7 s, as a share of the rate that they had alone
 *   return-unpinned   the same, with all processes on all cores
 *   limited-links     large puts through links with a limited bandwidth, for which spread leaders are faster than one
 */
import { spawnSync } from 'node:child_process';
import { setTimeout as pause } from 'node:timers/promises';
import { FaultMesh } from '../../../test/support/fault-proxy.ts';
import { freePorts } from '../../../test/support/node-process.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { type Ask, startTasks } from '../../loads/instance-process.ts';
import { type Closers, closing, distsOf } from '../calls/setup.ts';
import type { MemberPlan, Tasks } from './put-member.ts';

const MEMBER = new URL('./put-member.js', import.meta.url);
const NODES = [0, 1, 2];
const STEP_MS = 100;
/** The steps of the period whose lowest rate is reported. */
const PERIOD_STEPS = 7;

/** The warm-up lets the leaders gather and V8 optimize. The absence is a multiple of `--seconds`. */
const RETURN = { shards: 8, callers: 24, valueBytes: 300, warmUpMs: 5000, awayTimes: 4 };
/** The warm-up includes the seven seconds after which the leaders spread. The measured time includes a verdict on that. */
const LINKS = { shards: 6, callers: 96, valueBytes: 16_384, keys: 256, warmUpMs: 10_000, measuredTimes: 4 };
/** This is 200 Mbit/s, in each direction between each two nodes. */
const LINK_BYTES_PER_SECOND = 25e6;

export function hostsCases(): BenchCase[] {
  const cases: Record<string, (context: Context, stack: Closers) => Promise<Figures>> = {
    'return-pinned': async (context, stack) =>
      [0, 1].every((core) => spawnSync('taskset', ['-c', `${core}`, 'true']).status === 0)
        ? measureReturn(context, [0, 0, 1], stack)
        : { skipped: 'it needs taskset, and the cores 0 and 1' },
    'return-unpinned': (context, stack) => measureReturn(context, [], stack),
    'limited-links': compareOnLinks,
  };
  return Object.entries(cases).map(([name, run]) => ({
    suite: 'nodes',
    name,
    times: 10,
    run: (context) => closing((stack) => run(context, stack)),
  }));
}

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);
const perSecond = (counts: readonly number[]): number => (1000 * sum(counts)) / (STEP_MS * counts.length);

function lowestPerSecond(counts: readonly number[]): number {
  const starts = counts.slice(0, Math.max(1, counts.length - PERIOD_STEPS + 1));
  return Math.min(...starts.map((_, at) => perSecond(counts.slice(at, at + PERIOD_STEPS))));
}

/** Returns the puts of all `members` in each step that overlaps with `during`. */
async function countPuts(members: readonly Ask<Tasks>[], during: () => Promise<unknown>): Promise<number[]> {
  const first = Math.floor(Date.now() / STEP_MS);
  await during();
  const end = Math.floor(Date.now() / STEP_MS) + 1;
  await pause(STEP_MS);
  const counts = await Promise.all(members.map((ask) => ask('counts', first, end)));
  return counts[0].map((_, at) => sum(counts.map((each) => each[at])));
}

/** `cores` has the core of each node, or is empty. */
async function measureReturn({ settings, scratch }: Context, cores: number[], stack: Closers): Promise<Figures> {
  const { shards, callers, valueBytes, warmUpMs, awayTimes } = RETURN;
  const shared = {
    ...{ dist: distsOf(settings)[0].href, ports: await freePorts(NODES.length), options: { shards } },
    ...{ keys: settings.keys, valueBytes, stepMs: STEP_MS },
  };
  const plans = NODES.map((index): MemberPlan => ({ ...shared, index, directory: scratch() }));
  const start = async (index: number, closers: Closers): Promise<Ask<Tasks>> => {
    const ask = await startTasks<Tasks>(MEMBER, plans[index], closers, cores[index]);
    await ask('ready');
    return ask;
  };
  const staying = await closing(async (leaving) => {
    const [first, second, third] = await Promise.all([start(0, stack), start(1, stack), start(2, leaving)]);
    for (const ask of [first, second]) await ask('startCallers', callers / 2);
    await pause(settings.smoke ? 0 : warmUpMs);
    await third('close');
    return [first, second];
  });
  const awayMs = 1000 * awayTimes * settings.seconds;
  await pause(awayMs / 2);
  const alone = await countPuts(staying, () => pause(awayMs / 2));
  const before = await staying[0]('shards');
  const returning = await countPuts(staying, () => start(2, stack));
  const after = await staying[0]('shards');
  const alonePerSecond = perSecond(alone);
  return {
    ...{ shards, inFlight: callers, payloadBytes: valueBytes, awayMs, alonePerSecond },
    readyMs: STEP_MS * returning.length,
    aloneLowestShare: lowestPerSecond(alone) / alonePerSecond,
    lowestShare: lowestPerSecond(returning) / alonePerSecond,
    meanShare: perSecond(returning) / alonePerSecond,
    leaderChanges: after.filter(({ ballot }, shard) => ballot !== before[shard].ballot).length,
  };
}

/** The builds run one after the other, because a pause in the load would gather the leaders. */
async function compareOnLinks(context: Context): Promise<Figures> {
  const { shards, callers, valueBytes } = LINKS;
  const [ownDist, baseDist] = distsOf(context.settings);
  const own = await closing((stack) => measureOnLinks(ownDist, context, stack));
  const figures = { shards, inFlight: callers, payloadBytes: valueBytes, keys: LINKS.keys, ...own };
  if (context.settings.base === '') return figures;
  const base = await closing((stack) => measureOnLinks(baseDist, context, stack));
  return {
    ...figures,
    baseLeaders: base.leaders,
    basePerSecond: base.opsPerSecond,
    baseTimes: own.opsPerSecond / base.opsPerSecond,
  };
}

async function measureOnLinks(dist: URL, { settings, scratch }: Context, stack: Closers) {
  const { shards, callers, valueBytes, keys, warmUpMs, measuredTimes } = LINKS;
  const listening = await freePorts(NODES.length);
  const mesh = await FaultMesh.open(listening);
  stack.push(() => mesh.close());
  mesh.set({ bytesPerSecond: LINK_BYTES_PER_SECOND });
  const members = await Promise.all(
    NODES.map((index) => {
      const plan: MemberPlan = {
        ...{ dist: dist.href, index, directory: scratch(), options: { shards }, keys, valueBytes, stepMs: STEP_MS },
        ports: listening.map((port, other) => (other > index ? mesh.port(index, other) : port)),
        // Nodes on loopback do not try to spread their leaders if they outnumber the cores.
        claimedCores: NODES.length,
      };
      return startTasks<Tasks>(MEMBER, plan, stack);
    }),
  );
  for (const ask of members) await ask('ready');
  for (const ask of members) await ask('startCallers', callers / NODES.length);
  await pause(settings.smoke ? 0 : warmUpMs);
  const counts = await countPuts(members, () => pause(1000 * measuredTimes * settings.seconds));
  const leaders = new Set((await members[0]('shards')).map(({ leader }) => leader));
  return { opsPerSecond: perSecond(counts), leaders: leaders.size };
}
