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
import { SUITE_LIST } from './suites/list.ts';
import { peersTable } from './suites/peers/peers-table.ts';
import { sweepTable } from './suites/shards/sweep-table.ts';

const EXIT_USAGE = 2;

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
    return await SUITE_LIST[suite].cases(settings);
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
