/**
 * `npm run sim -- --seed 42` runs the simulator once. `--help` lists the flags.
 *
 * A failure prints the command that replays it, the end of its trace with every frame, and the smallest run that still
 * fails in the same way.
 */
import { FlagError, type FlagSetting, type FlagValues, oneOf } from '../../src/cli/args/flags.ts';
import { JSON_FLAG, runCommand, whole } from './arguments.ts';
import { type FaultMix, NO_FAULTS } from './faults.ts';
import { gitCommit } from './git-commit.ts';
import { replayLine, runArguments, shrink } from './shrink.ts';
import { CLIENTS_MAX } from './sim-client.ts';
import { type SimOptions, type SimResult, Simulator } from './simulator.ts';
import { CpuMeter, describeBound, speedOf, TICKS_PER_SECOND } from './speed.ts';
import { GROUPS_MAX } from './swarm-shape.ts';
import { Trace } from './trace.ts';

const SEED_MAX = Number.MAX_SAFE_INTEGER;
const TICKS_MAX = 1_000_000_000;

interface Failure {
  violation: string;
  replay: string;
  shrunk: string;
  lastLines: string[];
}

const FLAGS: readonly FlagSetting[] = [
  whole('seed', 1, 0, SEED_MAX, 'decides everything'),
  whole('ticks', 20_000, 1, TICKS_MAX, 'virtual time with faults'),
  { name: 'replicas', default: '3', doc: 'members of each group', ...oneOf(['3', '5']) },
  whole('clients', 3, 1, CLIENTS_MAX, 'clients of each group'),
  whole('groups', 1, 1, GROUPS_MAX, 'groups'),
  {
    name: 'nodes',
    default: false,
    allowed: 'no value',
    doc: 'each member is a node with clients that live and die with it',
  },
  { name: 'changes', default: false, allowed: 'no value', doc: 'members come and go' },
  { name: 'grants', default: false, allowed: 'no value', doc: 'with --nodes, followers read under grants' },
  { name: 'notices', default: false, allowed: 'no value', doc: 'with --nodes, vote notices are forced' },
  { name: 'swarm', default: false, allowed: 'no value', doc: 'the seed draws which faults are on, and how hard' },
  {
    name: 'mix',
    default: undefined,
    allowed: 'JSON',
    doc: 'fault classes that are on, as a failure prints them',
    parse: (text) => text,
  },
  { name: 'log', default: 'short', doc: 'full: every state change and frame', ...oneOf(['short', 'full']) },
  JSON_FLAG,
];

await runCommand('npm run sim --', FLAGS, async (values) => {
  const options = optionsOf(values);
  const isFull = values['log'] === 'full';
  const isJson = values['json'] === true;
  const meter = new CpuMeter();
  const trace = isFull ? new Trace((line) => console.log(line)) : new Trace();
  const simulator = new Simulator(options, trace);
  const result = simulator.run();
  const speed = speedOf(result.ticks, result.events, meter.seconds, meter.cpuSeconds);
  const boundBy = describeBound(simulator.times, await meter.garbageShare());
  meter.close();
  const failure = result.violation === '' ? undefined : explain(options, result);
  const { trace: _, ...figures } = result;
  const report = {
    ...figures,
    virtualHours: result.ticks / TICKS_PER_SECOND / 3600,
    ...speed,
    boundBy,
    failure,
    gitCommit: gitCommit(),
  };
  if (isJson) console.log(JSON.stringify(report));
  else print(result, failure);
  // A full trace on stdout must be byte-identical for a seed, so the machine-dependent speed goes to stderr in that
  // case.
  if (!isJson) (isFull ? console.error : console.log)(describeSpeed(speed, boundBy));
  if (failure !== undefined || result.chosen === 0) process.exitCode = 1;
});

function optionsOf(values: FlagValues): SimOptions {
  const { seed, ticks, replicas, clients, groups, nodes, changes, grants, notices, swarm, mix } = values;
  return {
    ...{ seed: Number(seed), ticks: Number(ticks), replicas: Number(replicas), clients: Number(clients) },
    ...{ groups: Number(groups), nodes: nodes === true, changes: changes === true, swarm: swarm === true },
    grants: grants === true,
    notices: notices === true,
    ...(mix === undefined ? {} : { faults: readMix(String(mix)) }),
  };
}

function readMix(text: string): FaultMix {
  try {
    return { ...NO_FAULTS, ...JSON.parse(text) };
  } catch {
    throw new FlagError('--mix', `'${text}' is no JSON such as {"loss":0.1,"crash":0.002}`);
  }
}

/** Repeats a failed run with every frame traced, and then shrinks it. */
function explain(options: SimOptions, result: SimResult): Failure {
  const again = new Simulator(options, new Trace(() => {})).run();
  const commit = gitCommit();
  const least = shrink(options, result);
  return {
    violation: result.violation,
    replay: `npm run sim -- ${runArguments(options).join(' ')}   # commit ${commit}`,
    shrunk: `${replayLine(least, commit)}\n           ${least.violation.split('\n')[0]}`,
    lastLines: again.trace,
  };
}

function describeSpeed(speed: Record<string, number>, boundBy: string): string {
  const { eventsPerSecond, timesRealTime, eventsPerCpuSecond, timesRealTimePerCore } = speed;
  const perCore = `per core ${eventsPerCpuSecond} events/s, ${timesRealTimePerCore} x`;
  return `${eventsPerSecond} events/s, ${timesRealTime} x real time; ${perCore}\nbounded by ${boundBy}`;
}

function print(result: SimResult, failure: Failure | undefined): void {
  const { seed, ticks, events, chosen, elections, acknowledged, reads, counts } = result;
  console.log(
    `seed ${seed}: ${ticks} ticks, ${events} events, ${chosen} slots chosen, ${elections} elections, ${counts.snapshot} snapshots`,
  );
  console.log(`${acknowledged} commands acknowledged, ${reads} reads, faults ${JSON.stringify(counts)}`);
  if (chosen === 0) console.log('nothing was chosen: the run proves nothing');
  if (failure === undefined) return;
  for (const line of failure.lastLines) console.log(line);
  console.log(`VIOLATION ${failure.violation}`);
  console.log(`shrunk to: ${failure.shrunk}`);
  console.log(`replay: ${failure.replay}`);
}
