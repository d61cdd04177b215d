/**
 * `synod tune` measures several settings on this machine with the user's payload and load. It prints the fastest ones,
 * the resources that a node needs, and how to apply the settings to an existing cluster.
 */
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import {
  BATCH_BYTES_TARGET,
  PAYLOAD_BYTES_SMALL,
  SESSION_INFLIGHT_MAX,
  SNAPSHOT_LOG_BYTES_DEFAULT,
  WINDOW_SLOTS_MAX,
} from '../../base/limits.ts';
import { type CommandHelp, commandHelp, HELP_FLAG, JSON_FLAG } from '../args/client-flags.ts';
import { EXIT_FAILED, EXIT_OK, EXIT_USAGE } from '../args/exit-codes.ts';
import {
  anyText,
  FlagError,
  type FlagSetting,
  integerIn,
  numberIn,
  oddIn,
  oneOf,
  parseCall,
  sizeIn,
} from '../args/flags.ts';
import { bytesNeeded, freeDiskBytes, missingSpace } from '../load/free-space.ts';
import { ScratchDirectory } from '../load/scratch-directory.ts';
import { withProgress } from '../output/progress.ts';
import { applyAdvice, readExistingCluster } from './apply-advice.ts';
import { type Choice, type Found, search, type Tuning } from './search.ts';
import { type Size, sizeOf } from './sizing.ts';
import { type Load, type Measured, runTrial } from './trial.ts';

const FIRST: Tuning = { shards: 4, workers: 1, windowSlots: WINDOW_SLOTS_MAX, batchBytes: BATCH_BYTES_TARGET };
const KIB = 1024;
const PAYLOAD_MIN = 48;
/** Trials use at most this many keys, because preparing more would take longer than the trial. */
const KEYS_TRIED_MAX = 100_000;
const KEYS_MAX = 1e10;
const SECONDS_MAX = 3600;
const MEMBERS_MAX = 15;
/** The share of a trial's time that goes to opening the cluster, its first snapshot and cleaning up. */
const OVERHEAD = 0.45;
const SHARDS_TRIED = [1, 4, 8, 16];
const WORKERS_TRIED_MAX = 4;

const FLAGS: readonly FlagSetting[] = [
  { name: 'payload', default: 64, ...sizeIn(PAYLOAD_MIN, PAYLOAD_BYTES_SMALL), doc: 'size of a command in bytes' },
  {
    name: 'inFlight',
    default: SESSION_INFLIGHT_MAX,
    ...integerIn(1, SESSION_INFLIGHT_MAX),
    doc: 'number of commands in flight; use few to tune for latency, and many for throughput',
  },
  { name: 'keys', default: KEYS_TRIED_MAX, ...integerIn(KIB, KEYS_MAX), doc: 'expected number of keys' },
  { name: 'replicas', default: 3, ...oddIn(1, MEMBERS_MAX), doc: 'number of replicas, which all run on this machine' },
  {
    name: 'durability',
    default: 'auto',
    ...oneOf(['auto', 'dax', 'direct', 'buffered', 'fs', 'memory']),
    doc: 'how the log is written',
  },
  { name: 'seconds', default: 45, ...numberIn(2, SECONDS_MAX), doc: 'total time of all trials' },
  {
    name: 'directory',
    default: undefined,
    ...anyText('a path'),
    doc: 'data directory of an existing cluster or node; prints how to apply the advice to it, and changes nothing',
  },
  JSON_FLAG,
  HELP_FLAG,
];

const HELP: CommandHelp = {
  usage: 'synod tune [flags]',
  summary: 'Measures values of shards, workers, windowSlots and batchBytes on this machine, and prints the fastest.',
  details: [
    'Trials run the kv machine in ./.synod-demo, which is removed afterwards. Run it on an idle machine, on ' +
      'the disk that will hold the logs.',
  ],
  examples: ['synod tune --payload 512 --in-flight 200 --keys 5000000'],
  flags: FLAGS,
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE],
};

interface Row extends Tuning, Measured {}

export async function runTune(args: readonly string[]): Promise<number> {
  const { values } = parseCall(HELP.flags, args);
  if (values['help'] === true) {
    console.log(commandHelp(HELP));
    return EXIT_OK;
  }
  const asked = values as unknown as Load & { seconds: number; json: boolean; directory?: string };
  const existing = asked.directory === undefined ? undefined : readExistingCluster(asked.directory);
  // Round the payload size up to a multiple of 8 bytes, because the load generator copies commands in whole words.
  const load = { ...asked, payload: Math.ceil(asked.payload / 8) * 8, keys: Math.min(asked.keys, KEYS_TRIED_MAX) };
  await checkSpace(load, asked.seconds);
  const directory = await ScratchDirectory.prepare(undefined);
  const say = (text: string): void => {
    if (!asked.json) console.log(text);
  };
  try {
    const choices = choicesFor(load);
    const trials = choices.reduce((sum, { values: tried }) => sum + tried.length, 0);
    const ms = (asked.seconds * 1000 * (1 - OVERHEAD)) / trials;
    say(HEAD);
    const rows: Row[] = [];
    const measure = async (tuning: Tuning): Promise<number> => {
      const place = join(directory.path, String(rows.length));
      const trial = runTrial(tuning, load, place, ms, rows.length === 0);
      const measured = await withProgress(() => `trial ${rows.length + 1} of ${trials}`, trial);
      rows.push({ ...tuning, ...measured });
      say(lineOf({ ...tuning, ...measured }));
      return measured.perSecond;
    };
    const found = await follow(search(FIRST, choices), measure);
    const size = sizeFor(found.best, load.replicas, asked.keys, rows[0]?.bytesPerKey ?? load.payload);
    const apply = existing && applyAdvice(existing, found.best);
    if (asked.json) console.log(JSON.stringify({ ...found, size, trials: rows, apply }));
    else printResult(found, size, load, asked.keys, rows[0]);
    say(`\n${apply?.join('\n') ?? 'For a cluster that has data, add --directory to see how to apply these settings.'}`);
    return EXIT_OK;
  } finally {
    await directory.remove();
  }
}

async function checkSpace({ durability, payload, replicas }: Load, seconds: number): Promise<void> {
  if (durability === 'memory') return;
  // Each trial deletes its files, so the space is needed for only one trial.
  const needed = bytesNeeded({
    seconds: Math.max(2, seconds / 8),
    payload,
    replicas,
    logsPerReplica: WORKERS_TRIED_MAX,
  });
  const missing = missingSpace(needed, await freeDiskBytes('.'), '.');
  if (missing !== undefined) throw new FlagError('--seconds', `${missing}; a shorter run needs less`);
}

function choicesFor({ inFlight }: Load): Choice[] {
  const cores = Math.min(WORKERS_TRIED_MAX, availableParallelism());
  return [
    { axis: 'shards', values: SHARDS_TRIED.filter((shards) => shards <= inFlight) },
    { axis: 'workers', values: Array.from({ length: cores }, (_, index) => index + 1) },
    { axis: 'batchBytes', values: [32 * KIB, BATCH_BYTES_TARGET, 512 * KIB] },
    { axis: 'windowSlots', values: [16, 64, WINDOW_SLOTS_MAX] },
  ];
}

async function follow(
  trials: Generator<Tuning, Found, number>,
  measure: (tuning: Tuning) => Promise<number>,
): Promise<Found> {
  let step = trials.next();
  while (!step.done) step = trials.next(await measure(step.value));
  return step.value;
}

function sizeFor({ workers }: Tuning, members: number, keys: number, bytesPerKey: number): Size {
  return sizeOf({ members, workers, keys, bytesPerKey, snapshotLogBytes: SNAPSHOT_LOG_BYTES_DEFAULT });
}

const WIDTHS = [6, 7, 11, 10, 12, 9, 9];
const cellsOf = (cells: readonly (string | number)[]): string =>
  cells.map((cell, column) => String(cell).padStart(WIDTHS[column] ?? 0)).join('  ');
const HEAD = cellsOf(['shards', 'workers', 'windowSlots', 'batchBytes', 'commands/s', 'p50 ms', 'p99 ms']);

function lineOf({ shards, workers, windowSlots, batchBytes, perSecond, p50Ms, p99Ms }: Row): string {
  const rate = Math.round(perSecond).toLocaleString('en-US');
  return cellsOf([shards, workers, windowSlots, batchBytes, rate, p50Ms.toFixed(2), p99Ms.toFixed(2)]);
}

function printResult(
  { best, reasons, noisePercent }: Found,
  size: Size,
  { replicas, payload }: Load,
  keys: number,
  row?: Row,
): void {
  const gigabytes = (bytes: number): string => `${(bytes / 1e9).toFixed(1)} GB`;
  const device = `${row?.device ?? 'unknown'}${row?.durable === true ? '' : ', not durable'}`;
  console.log(`
Results (log device ${device}; less than ${noisePercent} % counts as noise):
${reasons.map((reason) => `  ${reason}`).join('\n')}

Recommended settings:
${Object.entries(best)
  .map(([name, value]) => `${name}: ${value}`)
  .join('\n')}

Each of ${replicas} nodes, with ${keys.toLocaleString('en-US')} keys of ${payload} bytes, needs about
  threads  ${size.threads} busy
  memory   ${gigabytes(size.memoryBytes)}
  disk     ${gigabytes(size.diskBytes)}
  per shard: ${gigabytes(size.memoryBytes / best.shards)} of memory and ${gigabytes(size.diskBytes / best.shards)} of disk`);
}
