/**
 * The entry point of `npm run bench`. Results go to the standard output, and the plan and progress to the standard error.
 *
 *   flags, --config ─▶ plan ─▶ steps ─▶ rows ─▶ tables, --compare, --save, --html
 */
import { accessSync, constants, existsSync, mkdirSync, statSync, writeFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { SynodError } from '../src/base/errors.ts';
import { FlagError } from '../src/cli/args/flags.ts';
import { withConfig } from './harness/config.ts';
import { HEADLINE, helpText, parseFlags, type Settings } from './harness/flags.ts';
import { cleanUpOnSignal } from './harness/interrupt.ts';
import { describeMachine, type Machine } from './harness/machine.ts';
import { medianLines, repeat } from './harness/repeat.ts';
import { type Row, toJson, toText } from './harness/row.ts';
import { durationText, type Step, secondsOf } from './harness/step.ts';
import { listLines, planOf } from './plan.ts';
import { breadthTable } from './report/breadth-table.ts';
import { countsTable } from './report/counts-table.ts';
import { distanceTable } from './report/distance-table.ts';
import { headlineTable } from './report/headline-table.ts';
import { pageOf } from './report/page.ts';
import { plotOf } from './report/plots.ts';
import { replicatedTable } from './report/replicated-table.ts';
import { comparisonTable, onePerCase, readRun, saveRun } from './report/saved-run.ts';
import { serviceTable } from './report/service-table.ts';
import { tenantsTable } from './report/tenants-table.ts';
import { workloadsTable } from './report/workloads-table.ts';
import { peersTable } from './suites/peers/peers-table.ts';
import { sweepTable } from './suites/shards/sweep-table.ts';

const EXIT_USAGE = 2;
/** These suites end with a table, in place of a line per case. */
const TABULATED = ['service', 'replicated', 'workloads', 'distance', 'counts', 'tenants', 'breadth'];
const TABLES = [
  breadthTable,
  sweepTable,
  peersTable,
  countsTable,
  serviceTable,
  replicatedTable,
  workloadsTable,
  distanceTable,
  tenantsTable,
  headlineTable,
];

async function main(args: readonly string[]): Promise<number> {
  const flags = parseFlags(args);
  if (flags.help) {
    console.log(helpText());
    return 0;
  }
  const { settings, unused } = await withConfig(flags);
  const steps = await planOf(settings);
  if (settings.list) {
    console.log(listLines(steps).join('\n'));
    return 0;
  }
  const saved = settings.compare === undefined ? undefined : await readRun(settings.compare);
  checkPaths(settings, steps);
  const machine = describeMachine();
  const conditions = conditionLines(settings, machine, unused);
  const print = (lines: readonly string[]): void => {
    if (!settings.json && lines.length > 0) console.log(lines.join('\n'));
  };
  const progress = (text: string): void => {
    if (!settings.json) console.error(text);
  };
  const rows: Row[] = [];
  const onRow = (row: Row): void => {
    rows.push(row);
    if (settings.json) console.log(toJson(row));
    else if (row.suite !== HEADLINE && !(TABULATED.includes(row.suite) && row.ok)) console.log(toText(row));
    // Saving after each case keeps the results of a long run that is interrupted.
    if (settings.save !== undefined) saveRun(settings.save, rows);
  };

  print(conditions);
  const count = steps.flatMap(({ names }) => names).length;
  const duration = durationText(settings.repeat * secondsOf(steps));
  progress(
    `Measuring ${count} ${count === 1 ? 'case' : 'cases'} takes ${duration}. --list shows all cases, and --help the flags.`,
  );
  const isComplete =
    settings.repeat > 1
      ? await repeat(args, settings, onRow, progress)
      : await run(steps, settings, machine, onRow, progress);

  const results = onePerCase(rows);
  if (settings.repeat > 1) print(medianLines(rows));
  print(TABLES.flatMap((format) => format(results)));
  if (saved !== undefined) print(comparisonTable(saved, rows, String(settings.compare)));
  if (settings.save !== undefined) progress(`Saved the results in ${resolve(settings.save)}.`);
  if (settings.html !== undefined) {
    writeFileSync(settings.html, pageOf(results, conditions));
    progress(`Wrote the plots to ${resolve(settings.html)}.`);
  }
  return isComplete && rows.every(({ ok }) => ok) ? 0 : 1;
}

async function run(
  steps: readonly Step[],
  settings: Settings,
  machine: Machine,
  onRow: (row: Row) => void,
  progress: (text: string) => void,
): Promise<true> {
  cleanUpOnSignal(settings.directory);
  for (const [index, step] of steps.entries()) {
    const place = steps.length === 1 ? '' : `[${index + 1}/${steps.length}] `;
    if (step.suite !== HEADLINE && !settings.smoke)
      progress(`${place}${step.suite}/${step.names[0]}, ${durationText(secondsOf(steps.slice(index)))} left`);
    for (const row of await step.run(machine, (text) => progress(`${place}${text}`))) onRow(row);
  }
  return true;
}

/** Refuses a path now that would otherwise fail after minutes of measuring. */
function checkPaths(settings: Settings, steps: readonly Step[]): void {
  for (const name of ['save', 'html', 'svg'] as const) {
    const path = settings[name];
    if (path === undefined) continue;
    try {
      const existing = statSync(path, { throwIfNoEntry: false });
      if (existing?.isDirectory()) throw new Error('it is a directory');
      accessSync(existing === undefined ? dirname(path) : path, constants.W_OK);
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException;
      throw new FlagError(
        `--${name}`,
        `cannot write '${path}' (${code ?? message}); name a file in a writable directory`,
      );
    }
  }
  if (settings.base !== '' && !existsSync(resolve(settings.base, 'dist/src/index.js')))
    throw new FlagError('--base', `'${settings.base}' is not a built checkout; run npm ci in it`);
  if (settings.html !== undefined && !steps.some(({ suite, names }) => plotOf(suite, names[0]) >= 0))
    throw new FlagError('--html', 'none of the selected cases has a plot; leave out the suites and --only');
  try {
    mkdirSync(settings.directory, { recursive: true });
    accessSync(settings.directory, constants.W_OK);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    throw new FlagError('--directory', `cannot write in '${settings.directory}' (${code}); name a writable directory`);
  }
}

/** These suites leave the number of shards to Synod, unless the run names one. */
const DEFAULT_SHARDS: readonly string[] = [HEADLINE, 'service', 'replicated', 'counts'];

function conditionLines(settings: Settings, machine: Machine, unused: readonly string[]): string[] {
  const { nodeVersion, cpuModel, cpus, memoryMb, gitCommit, gitDirty } = machine;
  const { shards, workers, durability, keys, payload, seconds, seed, config } = settings;
  const commit = `${gitCommit?.slice(0, 12) ?? 'none'}${gitDirty === true ? ' + changes' : ''}`;
  const contracts = process.env['SYNOD_CONTRACTS'] === '1' ? ', CONTRACTS ON' : '';
  const hasOwnShards =
    !settings.given.includes('shards') && settings.suites.some((one) => DEFAULT_SHARDS.includes(one));
  const applied = Object.keys({ ...settings.options, ...settings.nodeOptions });
  return [
    `Node.js ${nodeVersion}, ${cpus} × ${cpuModel}, ${memoryMb} MB, commit ${commit}${contracts}`,
    `shards ${hasOwnShards ? 'as in each case' : shards}, workers ${workers}, durability ${durability}, ${keys.toLocaleString('en-US')} keys, ` +
      `${payload}-byte values, ${seconds} s per case, seed ${seed}`,
    ...(applied.length === 0 ? [] : [`Also from ${config}: ${applied.join(', ')}`]),
    ...(unused.length === 0
      ? []
      : [`Not used from ${config}, because the benchmark has its own: ${unused.join(', ')}`]),
  ];
}

try {
  process.exitCode = await main(process.argv.slice(2));
} catch (error) {
  if (!(error instanceof FlagError || error instanceof SynodError)) throw error;
  console.error(error.message);
  process.exitCode = EXIT_USAGE;
}
