/**
 * `npm run verify -- swarm` runs simulator seeds in parallel processes and sums up the results. `--help` lists the
 * flags. The first few seeds run again to measure line coverage of the core. `--from commit` derives the seeds from the
 * commit, so that a failed run can be repeated.
 *
 * It exits with 1 on a violation, if a run chose no value, or if some fault class never occurred in 400 runs or more.
 */
import { fork, spawnSync } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { type FlagSetting, type FlagValues, integerIn, oneOf } from '../../src/cli/args/flags.ts';
import { JSON_FLAG, runCommand, whole } from './arguments.ts';
import { gitCommit, seedOfCommit } from './git-commit.ts';
import { runArguments } from './shrink.ts';
import { CLIENTS_MAX } from './sim-client.ts';
import type { CoverageReport, JobReport, JobTask } from './swarm-job.ts';
import { type FixedShape, GROUPS_MAX, swarmShape } from './swarm-shape.ts';
import { SwarmSum } from './swarm-sum.ts';

const SEEDS_MAX = 10_000_000;
const TICKS_MAX = 1_000_000_000;
const JOBS_MAX = 256;
const MINUTES_MAX = 1_000_000;
const EXPLAIN_MS = 120_000;
/** A job that reports no result for this long per tick is in an endless loop. */
const SILENCE_MS_PER_TICK = 100;
/** Each job should use one core, so its garbage collector is limited to a single thread. */
const JOB_FLAGS = ['--single-threaded-gc', '--max-semi-space-size=32', '--initial-old-space-size=1024'];

interface Arguments extends FixedShape {
  from: number;
  seeds: number;
  milliseconds: number;
  jobs: number;
  ticks: number;
  coverageSeeds: number;
  isJson: boolean;
}

const FROM = integerIn(0, Number.MAX_SAFE_INTEGER - SEEDS_MAX);
const FLAGS: readonly FlagSetting[] = [
  whole('minutes', undefined, 1, MINUTES_MAX, 'fresh seeds for so long, instead of a number of them'),
  whole('seeds', 40, 1, SEEDS_MAX, 'how many'),
  whole('jobs', availableParallelism(), 1, JOBS_MAX, 'processes'),
  {
    ...{ name: 'from', default: undefined, allowed: `${FROM.allowed}, or commit`, doc: 'first seed' },
    parse: (text) => (text === 'commit' ? seedOfCommit() : FROM.parse?.(text)),
  },
  whole('ticks', 6000, 1, TICKS_MAX, 'virtual time with faults'),
  { name: 'replicas', default: '0', doc: 'members of each group; 0: what the seed draws', ...oneOf(['0', '3', '5']) },
  whole('clients', 0, 0, CLIENTS_MAX, 'clients of each group; 0: what the seed draws'),
  whole('groups', 0, 0, GROUPS_MAX, 'groups; 0: what the seed draws'),
  {
    ...{ name: 'changes', default: false, allowed: 'no value' },
    doc: 'members come and go in every run',
  },
  { name: 'grants', default: false, allowed: 'no value', doc: 'nodes with read grants in every run' },
  { name: 'notices', default: false, allowed: 'no value', doc: 'three nodes with forced vote notices in every run' },
  whole('coverageSeeds', 8, 0, SEEDS_MAX, 'seeds that run once more to see which lines they execute'),
  JSON_FLAG,
];

await runCommand('npm run verify -- swarm --', FLAGS, async (values) => {
  const given = argumentsFrom(values);
  const { jobs } = given;
  const sum = new SwarmSum();
  if (given.grants === 1 || given.notices === 1) sum.impossibleFaults = ['misroute'];
  const failed: number[] = [];
  const started = performance.now();
  const count = Number.isFinite(given.milliseconds) ? SEEDS_MAX : Math.ceil(given.seeds / jobs);
  const shares = Array.from({ length: jobs }, (_, job) => ({ first: given.from + job, step: jobs, count }));
  const onRun = (run: JobReport): void => {
    sum.add(run);
    if (run.violation === '') return;
    failed.push(run.seed);
    if (!given.isJson) console.log(`VIOLATION seed ${run.seed}: ${run.violation}\n${replayOf(run.seed, given)}`);
  };
  await Promise.all(shares.map((share) => runJob({ ...share, ...taskOf(given) }, given, onRun, sum)));
  const seconds = (performance.now() - started) / 1000;
  const covered = { first: given.from, step: 1, count: Math.min(given.coverageSeeds, given.seeds) };
  if (covered.count > 0) await runJob({ ...covered, ...taskOf(given), coverage: 1 }, given, () => {}, sum);
  report(given, sum, seconds, failed);
});

function argumentsFrom({ minutes, from, json, ...values }: FlagValues): Arguments {
  const fresh = Math.floor(Date.now() / 1000) % 1_000_000_000;
  const numberOf = (name: string): number => Number(values[name]);
  return {
    ...{ from: Number(from ?? fresh), seeds: numberOf('seeds'), jobs: numberOf('jobs'), ticks: numberOf('ticks') },
    ...{ replicas: numberOf('replicas'), clients: numberOf('clients'), groups: numberOf('groups') },
    changes: values['changes'] === true ? 1 : 0,
    grants: values['grants'] === true ? 1 : 0,
    notices: values['notices'] === true ? 1 : 0,
    milliseconds: minutes === undefined ? Number.POSITIVE_INFINITY : 60_000 * Number(minutes),
    coverageSeeds: numberOf('coverageSeeds'),
    isJson: json === true,
  };
}

function taskOf(given: Arguments): Omit<JobTask, 'first' | 'step' | 'count'> {
  const { milliseconds, ticks, replicas, clients, groups, changes, grants, notices } = given;
  return { milliseconds, ticks, replicas, clients, groups, changes, grants, notices, coverage: 0 };
}

function runJob(task: JobTask, given: Arguments, onRun: (run: JobReport) => void, sum: SwarmSum): Promise<void> {
  const entry = fileURLToPath(new URL('./swarm-job.js', import.meta.url));
  const child = fork(entry, [JSON.stringify({ ...task, milliseconds: String(task.milliseconds) })], {
    env: { ...process.env, SYNOD_CONTRACTS: '1' },
    execArgv: JOB_FLAGS,
  });
  const silenceMs = Math.min(SILENCE_MS_PER_TICK * Math.max(task.ticks, 6000), 2 ** 31 - 1);
  const watchdog = setTimeout(() => child.kill('SIGKILL'), silenceMs);
  let seed = task.first;
  return new Promise((resolve, reject) => {
    child.on('message', (message: JobReport | CoverageReport) => {
      watchdog.refresh();
      if ('coverage' in message) sum.coverage.push(...message.coverage);
      else {
        seed = message.seed + task.step;
        onRun(message);
      }
    });
    child.on('close', (code, signal) => {
      clearTimeout(watchdog);
      if (code === 0) resolve();
      else reject(new Error(`Seed ${seed} has ended its process with ${signal ?? code}.\n${replayOf(seed, given)}`));
    });
  });
}

function argumentsOf(seed: number, given: Arguments): string[] {
  return runArguments({ seed, ticks: given.ticks, ...swarmShape(seed, given), swarm: true });
}

function replayOf(seed: number, given: Arguments): string {
  return `replay: npm run sim -- ${argumentsOf(seed, given).join(' ')}   # commit ${gitCommit()}`;
}

function report(given: Arguments, sum: SwarmSum, seconds: number, failed: readonly number[]): void {
  const { failures } = sum;
  const figures = {
    firstSeed: given.from,
    jobs: given.jobs,
    gitCommit: gitCommit(),
    ...sum.figures(seconds),
    failures,
    replays: failed.map((seed) => replayOf(seed, given)),
  };
  process.exitCode = failures.length > 0 ? 1 : 0;
  if (given.isJson) {
    console.log(JSON.stringify(figures));
    return;
  }
  for (const [name, value] of Object.entries(figures))
    console.log(`${name.padEnd(24)} ${typeof value === 'object' ? JSON.stringify(value) : value}`);
  if (failed.length > 0) explain(failed[0], given);
  console.log(`${sum.passed} passed, ${failures.length} failed`);
}

/** Repeats a failed seed in a child process, which prints the end of its trace and shrinks it. */
function explain(seed: number, given: Arguments): void {
  const entry = fileURLToPath(new URL('./main.js', import.meta.url));
  spawnSync(process.execPath, [entry, ...argumentsOf(seed, given)], {
    stdio: 'inherit',
    timeout: EXPLAIN_MS,
    env: { ...process.env, SYNOD_CONTRACTS: '1' },
  });
}
