/**
 * The entry point of `npm run bench`. It loads the requested suites, runs their cases in order and prints the results.
 * `--repeat` uses a new process per repetition, because results vary more between processes than within one.
 */
import { rmdirSync } from 'node:fs';
import { FlagError } from '../src/cli/args/flags.ts';
import { helpText, parseFlags, type Settings } from './harness/flags.ts';
import { type BenchCase, runCase } from './harness/harness.ts';
import { describeMachine, type Machine } from './harness/machine.ts';
import { repeat } from './harness/repeat.ts';
import { type Row, toJson, toText } from './harness/row.ts';
import { peersTable } from './suites/peers/peers-table.ts';
import { sweepTable } from './suites/shards/sweep-table.ts';

const EXIT_USAGE = 2;

/**
 * The loader of each benchmark suite. Suites are imported on demand, so that a run loads only the modules that it
 * needs.
 */
const SUITE_CASES: Readonly<Record<string, (settings: Settings) => Promise<BenchCase[]>>> = {
  calls: async () => (await import('./suites/calls/calls.bench.ts')).callsCases(),
  ring: async () => (await import('./suites/ring/ring.bench.ts')).ringCases(),
  paxos: async () => (await import('./suites/paxos/paxos.bench.ts')).paxosCases(),
  apply: async () => (await import('./suites/apply/apply.bench.ts')).applyCases(),
  recovery: async (settings) => (await import('./suites/recovery/recovery.bench.ts')).recoveryCases(settings),
  log: async (settings) => (await import('./suites/log/log.bench.ts')).logCases(settings),
  engine: async (settings) => (await import('./suites/engine/engine.bench.ts')).engineCases(settings),
  shards: async (settings) => (await import('./suites/shards/shards.bench.ts')).shardsCases(settings),
  reshard: async (settings) => (await import('./suites/reshard/reshard.bench.ts')).reshardCases(settings),
  snapshots: async () => (await import('./suites/snapshots/snapshots.bench.ts')).snapshotsCases(),
  growth: async () => (await import('./suites/growth/growth.bench.ts')).growthCases(),
  transport: async () => (await import('./suites/transport/transport.bench.ts')).transportCases(),
  nodes: async () => (await import('./suites/nodes/nodes.bench.ts')).nodesCases(),
  store: async () => (await import('./suites/store/store.bench.ts')).storeCases(),
  recipes: async (settings) => (await import('./suites/recipes/recipes.bench.ts')).recipesCases(settings),
  machines: async () => (await import('./suites/machines/machines.bench.ts')).machinesCases(),
  model: async (settings) => (await import('./suites/model/model.bench.ts')).modelCases(settings),
  peers: async (settings) => [
    ...(await import('./suites/peers/peers.bench.ts')).peersCases(settings),
    ...(await import('./suites/peers/client.bench.ts')).clientCases(),
  ],
  limits: async () => (await import('./suites/limits/limits.bench.ts')).limitsCases(),
};

/** A smoke run skips these cases, because each differs little from another case. */
const VARIANTS = [
  ...['put-many-64', 'put-ttl', 'increment', 'put-1k', 'put-16k', 'http-64', 'lanes-1k', 'four-shards-64'],
  ...['catch-up-slow-reads', 'catch-up-one-process', 'written-10m', 'client-4096', 'lane-rdma-shm'],
];

async function main(args: readonly string[]): Promise<number> {
  const settings = parseFlags(args);
  if (settings.help) {
    console.log(helpText());
    return 0;
  }
  if (settings.repeat > 1) return repeat(args, settings);
  const machine = describeMachine();
  if (!settings.json) console.log(conditions(settings, machine));
  const rows: Row[] = [];
  for (const suite of settings.suites) {
    for (const benchCase of await casesOf(suite, settings)) {
      if (!benchCase.name.includes(settings.only) || (settings.smoke && VARIANTS.includes(benchCase.name))) continue;
      const row = await runCase(benchCase, settings, machine);
      rows.push(row);
      console.log(settings.json ? toJson(row) : toText(row));
    }
  }
  if (!settings.json) for (const line of [...sweepTable(rows), ...peersTable(rows)]) console.log(line);
  removeIfEmpty(settings.directory);
  return rows.every(({ ok }) => ok) ? 0 : 1;
}

/**
 * Returns the cases of a suite. If it cannot be loaded, returns one failing case, so that the other suites still run.
 */
async function casesOf(suite: string, settings: Settings): Promise<BenchCase[]> {
  try {
    return await SUITE_CASES[suite](settings);
  } catch (error) {
    return [{ suite, name: `load${settings.only}`, run: () => Promise.reject(error) }];
  }
}

function conditions(settings: Settings, machine: Machine): string {
  const { nodeVersion, cpuModel, cpus, memoryMb, gitCommit, gitDirty } = machine;
  const contracts = process.env['SYNOD_CONTRACTS'] === '1' ? ', CONTRACTS ON' : '';
  return (
    `node ${nodeVersion}, ${cpus} x ${cpuModel}, ${memoryMb} MB, commit ${gitCommit?.slice(0, 12) ?? 'none'}${gitDirty === true ? ' + changes' : ''}, ` +
    `${settings.seconds} s per case, payload ${settings.payload} B, seed ${settings.seed}${contracts}`
  );
}

function removeIfEmpty(directory: string): void {
  try {
    rmdirSync(directory);
  } catch {
    // The directory does not exist, or contains other files.
  }
}

try {
  process.exitCode = await main(process.argv.slice(2));
} catch (error) {
  if (!(error instanceof FlagError)) throw error;
  console.error(error.message);
  process.exitCode = EXIT_USAGE;
}
