/**
 * Measures a state beyond memory. `--state-mb` is about the memory that it would take without `coldBytesMax`.
 *
 *   fill-*     one node appends, reads cold records, and starts again
 *   stall-*    three nodes make the widest calls, and count their elections
 *   hot-*      the engine's CPU time while the state fits, against a node without the setting, or that of `--base`
 *   postgres   the ledger's appends and cold reads on three nodes, beside PostgreSQL with two standbys
 */
import { globSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { NodeOptions } from '../../../src/index.ts';
import { linuxPart, loadNative } from '../../../src/platform/addon/binding.ts';
import { freePorts } from '../../../test/support/node-process.ts';
import { middle } from '../../harness/compare.ts';
import type { Settings } from '../../harness/flags.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import { ROUNDS } from '../../harness/rounds.ts';
import type { Figures } from '../../harness/row.ts';
import { type Ask, startTasks } from '../../loads/instance-process.ts';
import { missingPostgres, queryOnce, startPostgres } from '../../peers/postgres.ts';
import { COPIES } from '../../peers/servers.ts';
import { distsOf } from '../calls/setup.ts';
import type { CallerTasks, InstancePlan, NodeTasks } from './instance.ts';
import { uncache } from './page-cache.ts';
import { LEDGER_SCHEMA } from './postgres-records.ts';
import { BATCH, type Kind, RECORD_BYTES } from './records.ts';
import { ledgerFor } from './synod-records.ts';

const MIB = 1 << 20;
const INSTANCE = new URL('./instance.js', import.meta.url);
const COLD: NodeOptions = { memoryBytesMax: 384 * MIB, coldBytesMax: 65_536 * MIB };
/** A round reads so few records that hardly any comes from a page which the same round has cached. */
const [READS, READERS] = [1000, 16];
const WIDTH = 10_000;
/** Longer than an election takes to begin. */
const SETTLE_MS = 2000;

type Stack = (() => unknown)[];
type Member = Ask<NodeTasks>;
type Case = (context: Context, stack: Stack, kind: Kind) => Promise<Figures>;

export function coldCases(): BenchCase[] {
  const caseOf = (name: string, times: number, measure: Case, kind: Kind): BenchCase => ({
    ...{ suite: 'cold', name, times },
    async run(context) {
      if (linuxPart(loadNative('auto').binding) === undefined) return { skipped: 'it needs Linux and the addon' };
      const stack: Stack = [];
      return measure(context, stack, kind).finally(() => Promise.all(stack.map((end) => end())));
    },
  });
  return [
    ...[caseOf('fill-documents', 20, fill, 'documents'), caseOf('fill-ledger', 70, fill, 'ledger')],
    ...[caseOf('stall-documents', 30, stall, 'documents'), caseOf('stall-ledger', 90, stall, 'ledger')],
    ...[caseOf('hot-documents', 7, hot, 'documents'), caseOf('hot-ledger', 10, hot, 'ledger')],
    caseOf('postgres', 130, besidePostgres, 'ledger'),
  ];
}

const roundsOf = ({ smoke }: Settings): number => (smoke ? 1 : ROUNDS);
const recordsOf = ({ stateMb }: Settings, kind: Kind): number =>
  BATCH * Math.ceil((stateMb * MIB) / RECORD_BYTES[kind] / BATCH);

/** Returns a function that starts the nodes, always on the same directories. */
async function prepare({ settings, scratch }: Context, kind: Kind, count: number, own = COLD, isBase = false) {
  const [home, ports, dist] = [scratch(), await freePorts(count), distsOf(settings)[Number(isBase)]];
  const options: NodeOptions = {
    ...{ shards: settings.shards, workers: 1, rewindMs: 0, timeoutMs: 120_000, startTimeoutMs: 3_600_000, ...own },
    ...(kind === 'ledger' && { machine: ledgerFor(dist) }),
  };
  const plans = ports.map((_, index): InstancePlan => {
    return { index, ports, directory: join(home, `${index}`), kind, dist: dist.href, options };
  });
  return (stack: Stack) => Promise.all(plans.map((plan) => startTasks<NodeTasks>(INSTANCE, plan, stack)));
}

async function checkCount(ask: Ask<CallerTasks>, records: number): Promise<void> {
  const count = await ask('count');
  if (count !== records) throw new Error(`There are ${count} records instead of ${records}.`);
}

/** Returns the median rate of reads, in rounds that each begin with `empty`. */
async function readRate(ask: Ask<CallerTasks>, records: number, settings: Settings, empty: () => Promise<unknown>) {
  // The first reads compile the code, and open the connections.
  await ask('read', records, READS * roundsOf(settings), READERS);
  const rates: number[] = [];
  while (rates.length < roundsOf(settings)) {
    await empty();
    rates.push(READS / (await ask('read', records, READS, READERS)));
  }
  return middle(rates);
}

async function fill(context: Context, stack: Stack, kind: Kind): Promise<Figures> {
  const [start, records] = [await prepare(context, kind, 1), recordsOf(context.settings, kind)];
  const [node] = await start(stack);
  const seconds = await node('append', 0, records);
  const filled = await node('usage');
  const readsPerSecond = await readRate(node, records, context.settings, () => node('uncache'));
  const { peakBytes } = await node('usage');
  await node('close');
  const startMs = performance.now();
  const [again] = await start(stack);
  await again('awaitIndexes');
  const [startSeconds, started] = [(performance.now() - startMs) / 1000, await again('usage')];
  await checkCount(again, records);
  return {
    ...{ operation: 'appends', opsPerSecond: records / seconds, records, cpuUs: filled.cpuUs / records },
    ...{ limitMib: filled.limitBytes / MIB, coldMib: filled.coldBytes / MIB, readsPerSecond },
    ...{ peakMib: Math.max(peakBytes, started.peakBytes) / MIB, startSeconds, startCpuSeconds: started.cpuUs / 1e6 },
  };
}

async function electionsAt(nodes: Member[], { smoke }: Settings): Promise<number> {
  await pause(smoke ? 0 : SETTLE_MS);
  return (await Promise.all(nodes.map((node) => node('usage')))).reduce((sum, { elections }) => sum + elections, 0);
}

async function stall(context: Context, stack: Stack, kind: Kind): Promise<Figures> {
  const { settings } = context;
  const [nodes, records] = [await (await prepare(context, kind, COPIES))(stack), recordsOf(settings, kind)];
  const first = await electionsAt(nodes, settings);
  await nodes[0]('append', 0, records);
  await Promise.all(nodes.map((node) => node('uncache')));
  const filled = await electionsAt(nodes, settings);
  const wideSeconds = await nodes[0]('callWidely', records, Math.min(WIDTH, records));
  const elections = (await electionsAt(nodes, settings)) - filled;
  for (const node of nodes) await checkCount(node, records);
  return { records, fillElections: filled - first, wideSeconds, elections };
}

async function hot(context: Context, stack: Stack, kind: Kind): Promise<Figures> {
  const { settings } = context;
  const memory = { memoryBytesMax: 4096 * MIB };
  const [own] = await (await prepare(context, kind, 1, { ...COLD, ...memory }))(stack);
  const [other] = await (await prepare(context, kind, 1, memory, settings.base !== ''))(stack);
  const size = settings.smoke ? 4 * BATCH : WIDTH;
  const loads: Record<string, (node: Member, round: number) => Promise<unknown>> = {
    appendTimes: (node, round) => node('append', round * size, (round + 1) * size),
    readTimes: (node) => node('read', size, size, READERS),
    listTimes: (node) => node('list', size),
  };
  const figures: Figures = {};
  for (const [name, load] of Object.entries(loads)) {
    const [turns, ratios]: [Member[], number[]] = [[own, other], []];
    // The first half of the rounds warms up.
    while (ratios.length < 2 * roundsOf(settings)) {
      const costs = new Map<Member, number>();
      for (const node of turns.reverse()) {
        const before = await node('usage');
        await load(node, ratios.length);
        costs.set(node, (await node('usage')).engineUs - before.engineUs);
      }
      ratios.push(Number(costs.get(own)) / Number(costs.get(other)));
    }
    figures[name] = middle(ratios.slice(roundsOf(settings)));
  }
  return figures;
}

async function besidePostgres(context: Context, stack: Stack, kind: Kind): Promise<Figures> {
  const { settings, scratch } = context;
  const skipped = missingPostgres();
  if (skipped !== undefined) return { skipped };
  const records = recordsOf(settings, kind);
  const measure = async (ask: Ask<CallerTasks>, empty: () => Promise<unknown>): Promise<number[]> => {
    const rates = [records / (await ask('append', 0, records)), await readRate(ask, records, settings, empty)];
    await checkCount(ask, records);
    return rates;
  };
  const nodes = await (await prepare(context, kind, COPIES))(stack);
  const [opsPerSecond, readsPerSecond] = await measure(nodes[0], () => nodes[0]('uncache'));
  const { limitBytes, coldBytes } = await nodes[0]('usage');
  await Promise.all(stack.splice(0).map((end) => end()));

  const home = scratch();
  const { port } = await startPostgres(home, stack, { shared_buffers: `${Math.round(limitBytes / MIB)}MB` });
  await queryOnce(port, LEDGER_SCHEMA);
  const plan: InstancePlan = { index: 0, postgresPort: port };
  const theirs = await measure(await startTasks<CallerTasks>(INSTANCE, plan, stack), () => uncacheTables(port, home));
  const [{ bytes }] = await queryOnce(port, "select pg_total_relation_size('transfers') bytes");
  return {
    ...{ operation: 'appends', opsPerSecond, readsPerSecond, records },
    ...{ limitMib: limitBytes / MIB, coldMib: coldBytes / MIB, postgresMib: Number(bytes) / MIB },
    ...{ postgresPerSecond: theirs[0], postgresReadsPerSecond: theirs[1] },
  };
}

/** Leaves the primary only its own buffers. A relation's further files have its path and a number. */
async function uncacheTables(port: number, home: string): Promise<void> {
  await queryOnce(port, 'checkpoint');
  const rows = await queryOnce(
    port,
    "select pg_relation_filepath(oid) path from pg_class where relname like 'transfers%'",
  );
  await uncache(globSync(rows.map(({ path }) => join(home, '0', `${path}{,.*}`))));
}
