/**
 * `synod tune` measures pairs of `shards` and `workers` on this host with the user's machine and load. It prints the
 * pair to use, the resources that a node needs, and how to apply the pair to an existing cluster.
 *
 *   flags ─▶ subject ─▶ first run: size of a key ─▶ plan ─▶ search, one trial at a time ─▶ report
 */
import { join } from 'node:path';
import { GROUPS_MAX, PAYLOAD_BYTES_SMALL, SESSION_INFLIGHT_MAX } from '../../base/limits.ts';
import { planLayout } from '../../config/index.ts';
import { usableCores } from '../../platform/cores.ts';
import { JSON_FLAG } from '../args/client-flags.ts';
import type { Command } from '../args/dispatch.ts';
import { EXIT_FAILED, EXIT_INTERRUPTED, EXIT_OK, EXIT_USAGE } from '../args/exit-codes.ts';
import {
  anyText,
  type Call,
  FlagError,
  type FlagSetting,
  integerIn,
  numberIn,
  oddIn,
  oneOf,
  sizeIn,
} from '../args/flags.ts';
import { bytesNeeded, freeDiskBytes, missingSpace } from '../load/free-space.ts';
import { ScratchDirectory } from '../load/scratch-directory.ts';
import { EXAMPLE_COMMAND } from '../load/user-commands.ts';
import { withProgress } from '../output/progress.ts';
import { stopListener } from '../stop-signals.ts';
import { applyAdvice, needsReshard } from './apply-advice.ts';
import { adviceText, type Plan, planText, subjectText, trialText } from './report.ts';
import { candidatesFor, type Layout, search, trialsMax } from './search.ts';
import { shardsToHold, sizeOf } from './sizing.ts';
import { KEYS_TRIED_MAX, readSubject, type Subject, type SubjectFlags } from './subject.ts';
import { CALLERS_MAX, type Measured, runTrial } from './trial.ts';

const KEYS_MAX = 1e10;
const PAYLOAD_MIN = 48;
const SECONDS_MAX = 3600;
const MEMBERS_MAX = 15;
/** The time of a trial without `--seconds`. What the two shares leave is for opening and closing its cluster. */
const TRIAL_MS = 8000;
const WARM_SHARE = 5 / 8;
const MEASURE_SHARE = 2 / 8;
const FIRST_RUN_MS = 1000;
const SIGNALS = ['SIGINT', 'SIGTERM'] as const;

const FLAGS: readonly FlagSetting[] = [
  { name: 'config', default: undefined, ...anyText('a path'), doc: 'configuration file of your cluster or node' },
  { name: 'machine', default: undefined, ...anyText('a path or URL'), doc: 'your state machine, in place of kv' },
  {
    name: 'command',
    default: undefined,
    ...anyText('JSON, or text for a raw machine'),
    doc: 'a typical command of your machine; $n in it stands for the number of the command',
  },
  {
    name: 'from',
    default: undefined,
    ...anyText('a path'),
    doc: "a backup, which stays unchanged; each trial starts from a copy, and sends --command to a store-backed machine's existing keys",
  },
  {
    name: 'key',
    default: undefined,
    ...anyText('text'),
    doc: 'the routing key of --command, as a plain state in --from needs; $n in it is the number of the command, modulo --keys if you pass that',
  },
  { name: 'payload', default: 64, ...sizeIn(PAYLOAD_MIN, PAYLOAD_BYTES_SMALL), doc: 'bytes of a key and its value' },
  {
    name: 'inFlight',
    default: undefined,
    ...integerIn(1, SESSION_INFLIGHT_MAX),
    doc:
      `number of concurrent commands, by default ${SESSION_INFLIGHT_MAX}, or ${CALLERS_MAX} with your machine; ` +
      `choose a low number to tune for latency; above ${CALLERS_MAX}, the commands are sent in batches`,
  },
  {
    name: 'keys',
    default: undefined,
    ...integerIn(1, KEYS_MAX),
    doc: `expected number of keys; by default ${KEYS_TRIED_MAX}, or as many as --from has`,
  },
  {
    name: 'replicas',
    default: undefined,
    ...oddIn(1, MEMBERS_MAX),
    doc: "number of replicas, which all run on this host; by default 3, or 1 if --config or --directory is a node's",
  },
  {
    name: 'durability',
    default: undefined,
    ...oneOf(['auto', 'dax', 'direct', 'buffered', 'fs', 'memory']),
    doc: 'how the log is written; by default auto',
  },
  {
    name: 'seconds',
    default: undefined,
    ...numberIn(2, SECONDS_MAX),
    doc: `total time of all trials; by default each takes ${TRIAL_MS / 1000} seconds`,
  },
  {
    name: 'directory',
    default: undefined,
    ...anyText('a path'),
    doc: 'data directory of an existing cluster or node; prints how to apply the advice to it, and changes nothing',
  },
  JSON_FLAG,
];

export const TUNE: Command = {
  summary: 'Tries different numbers of shards and workers on this host, and prints the settings to use.',
  details: [
    'Run it on an idle host, from a folder on the disk that will hold the logs.',
    'The trials write their data to ./.synod-demo, which is removed afterwards.',
    'It takes up to two minutes on a host with two cores, and up to four minutes with 64 cores, plus the restores of --from.',
  ],
  examples: [
    'synod tune --payload 512 --in-flight 200 --keys 5000000',
    `synod tune --config synod.yaml --from nightly.synod --command '{"type":"reorder"}'`,
    `synod tune --config synod.yaml --machine ./ledger.mjs --command '${EXAMPLE_COMMAND}'`,
  ],
  flags: FLAGS,
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_INTERRUPTED],
  run: runTune,
};

interface Flags extends SubjectFlags {
  seconds?: number;
  json: boolean;
}

async function runTune({ values }: Call): Promise<number> {
  const flags = values as unknown as Flags;
  const cores = usableCores();
  const subject = await readSubject(flags, cores);
  const directory = await ScratchDirectory.prepare(undefined);
  const stop = new AbortController();
  const onSignal = stopListener(
    () => stop.abort(),
    () => process.exit(EXIT_INTERRUPTED),
  );
  for (const signal of SIGNALS) process.on(signal, onSignal);
  try {
    await tune(subject, flags, cores, directory.path, stop.signal);
    return EXIT_OK;
  } catch (error) {
    if (stop.signal.aborted) return EXIT_INTERRUPTED;
    throw error;
  } finally {
    await directory.remove();
    for (const signal of SIGNALS) process.off(signal, onSignal);
  }
}

async function tune(subject: Subject, flags: Flags, cores: number, home: string, signal: AbortSignal): Promise<void> {
  const { load, config, existing } = subject;
  const { backup } = load;
  const say = (text: string): void => {
    if (!flags.json) console.log(text);
  };
  const workersMax = workersToTry(subject, flags, home);
  say(subjectText(subject, cores));
  if (subject.needsOneShard) say('The machine has transactions, so only one shard and one worker are measured.');
  // The first run also warms up this thread, which would otherwise be cold only for the baseline.
  const firstMs = Math.min(FIRST_RUN_MS, (flags.seconds ?? SECONDS_MAX) * 50);
  const firstRun = {
    directory: join(home, 'first'),
    warmMs: firstMs,
    measureMs: firstMs,
    measuresState: !backup,
    signal,
  };
  const first = await runTrial({ shards: backup?.shards ?? 1, workers: 1 }, load, firstRun);
  const keys = flags.keys ?? (backup?.keyCount || KEYS_TRIED_MAX);
  if (backup !== undefined) first.bytesPerKey = backup.bytes / (backup.keyCount || keys);
  const bytesPerKey = Math.max(backup === undefined ? load.payload : 0, first.bytesPerKey ?? 0);
  const plan = planFor(subject, { ...flags, keys }, bytesPerKey, workersMax);
  say(planText(plan, keys));

  const rows: (Layout & Measured)[] = [];
  const times = { warmMs: plan.warmMs, measureMs: plan.trialMs * MEASURE_SHARE };
  const steps = search(plan.baseline, plan.candidates);
  let step = steps.next();
  while (!step.done) {
    const number = rows.length + 1;
    const trial = runTrial(step.value, load, { directory: join(home, String(number)), ...times, signal });
    const row = { ...step.value, ...(await withProgress(() => `trial ${number} of up to ${plan.trials}`, trial)) };
    rows.push(row);
    say(trialText(number, plan, row));
    step = steps.next(row.perSecond);
  }

  const found = step.value;
  const { windowSlots, batchBytes, snapshotLogBytes } = config;
  const state = { keys, bytesPerKey, snapshotLogBytes, isPaged: subject.isPaged };
  const size = sizeOf({ members: subject.members, isNode: subject.isNode, workers: found.best.workers, ...state });
  const apply = existing && applyAdvice(existing, found.best);
  const advice = { found, size, apply, needsReshard: existing !== undefined && needsReshard(existing, found.best) };
  say(adviceText(advice, subject, plan, keys, rows[rows.length - 1]));
  if (!flags.json) return;
  // Programs read the two fixed settings from `best` and from the trials, and the size of a key from the first trial.
  rows[0].bytesPerKey = first.bytesPerKey;
  const [best, ...trials] = [found.best, ...rows].map((row) => ({ ...row, windowSlots, batchBytes }));
  console.log(JSON.stringify({ ...found, best, baseline: plan.baseline, size, trials, apply }));
}

function planFor(
  subject: Subject,
  { keys, seconds }: Flags & { keys: number },
  bytesPerKey: number,
  workersMax: number,
): Plan {
  const { needsOneShard } = subject;
  const shardsMin = shardsToHold(
    keys,
    bytesPerKey,
    subject.load.commands !== undefined && !needsOneShard,
    subject.isPaged,
  );
  const state = `${keys} keys of ${Math.round(bytesPerKey)} bytes`;
  if (needsOneShard && shardsMin > 1)
    throw new FlagError(
      '--keys',
      `${state} have no room to double in the one shard of a machine with transactions; divide them among several clusters, or use messages`,
    );
  if (shardsMin > GROUPS_MAX) {
    throw new FlagError('--keys', `${state} do not fit in ${GROUPS_MAX} shards; divide them among several clusters`);
  }
  const baseline = subject.baseline(shardsMin);
  // Each shard needs a command in flight to be of any use.
  const candidates = needsOneShard
    ? []
    : candidatesFor(baseline, { shardsMin, shardsMax: subject.load.inFlight, workersMax });
  const trials = trialsMax(candidates.length);
  const trialMs = seconds === undefined ? TRIAL_MS : (1000 * seconds) / trials;
  return { baseline, candidates, shardsMin, trials, trialMs, warmMs: trialMs * WARM_SHARE };
}

/** Returns the number of cores, or fewer if the memory or the disk cannot hold that many workers for each replica. */
function workersToTry({ load, config }: Subject, flags: Flags, home: string): number {
  const { replicas } = config;
  let workers = planLayout({ ...config, durability: load.options.durability ?? 'auto', directory: home }).workersMax;
  if (load.options.durability === 'memory') return workers;
  // Each trial deletes its files, so the space is needed for only one trial.
  const seconds = flags.seconds === undefined ? TRIAL_MS / 1000 : flags.seconds / trialsMax(1);
  const free = freeDiskBytes('.');
  const missing = (): string | undefined =>
    missingSpace(bytesNeeded({ seconds, payload: load.payload, replicas, logsPerReplica: workers }), free, '.');
  while (workers > 1 && missing() !== undefined) workers >>= 1;
  if (missing() !== undefined) throw new FlagError('--seconds', `${missing()}; a shorter run needs less`);
  return workers;
}
