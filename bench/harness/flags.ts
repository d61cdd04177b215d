/**
 * The flags of `npm run bench`, which use the parser of the `synod` command.
 *
 *   npm run bench -- [suite …] [--flag value …]
 */
import { anyText, FlagError, type FlagSetting, integerIn, numberIn, oddIn, oneOf } from '../../src/cli/args/flags.ts';
import { describeSyntax, parseCall } from '../../src/cli/args/parser.ts';
import type { ClusterOptions, NodeOptions } from '../../src/index.ts';

/** The suite of the default run. */
export const HEADLINE = 'headline';
/** The suites, in the order in which `all` runs them. */
export const SUITES = [
  HEADLINE,
  'service',
  'replicated',
  'workloads',
  'distance',
  'overload',
  'transfers',
  'tenants',
  'breadth',
  ...(['calls', 'ring', 'paxos', 'apply', 'log', 'recovery', 'transport', 'limits', 'engine', 'counts'] as const),
  ...([
    'nodes',
    'shards',
    'reshard',
    'snapshots',
    'archive',
    'growth',
    'cold',
    'store',
    'recipes',
    'machines',
    'indexes',
    'examples',
    'model',
    'peers',
  ] as const),
] as const;
export type SuiteName = (typeof SUITES)[number];
const ALL = 'all';
export const DURABILITIES: readonly string[] = ['auto', 'dax', 'direct', 'buffered', 'fs', 'memory'];

export interface Settings {
  suites: readonly SuiteName[];
  /** Selects the cases whose name contains this text. */
  only: string;
  seconds: number;
  /** The names of the flags that the command line or the `config` file sets. */
  given: readonly string[];
  config: string | undefined;
  /** The settings of the `config` file that have no flag: those of every cluster and node, and those of nodes alone. */
  options: Omit<ClusterOptions, 'replicas' | 'reshard'> & NodeOptions;
  nodeOptions: Pick<NodeOptions, 'transport' | 'rdmaProvider'>;
  /** The user's state machine, or 'kv' if there is none. */
  machine: string;
  machineOptions?: ClusterOptions['machineOptions'];
  command: string | undefined;
  save: string | undefined;
  compare: string | undefined;
  html: string | undefined;
  list: boolean;
  json: boolean;
  smoke: boolean;
  /**
   * Makes the engine benchmarks report the median time that a command spends in each stage (ring, log, quorum, apply,
   * reply).
   */
  stages: boolean;
  shards: number;
  replicas: number;
  workers: number | 'auto';
  payload: number;
  keys: number;
  inFlight: number;
  durability: string;
  /**
   * Sizes in MiB: `stateMb` of the machine's state, `logMb` of the log written after a snapshot, and `streamMb` of the
   * snapshot that is streamed to another replica.
   */
  stateMb: number;
  logMb: number;
  streamMb: number;
  /**
   * The size of each write in the raw-log disk baseline. For a fair comparison, set it to the engine's median flush
   * size.
   */
  flushBytes: number;
  sweep: readonly number[];
  directory: string;
  /** The path of a built checkout of an earlier Synod version to compare with, or '' for no comparison. */
  base: string;
  svg: string | undefined;
  seed: number;
  repeat: number;
  help: boolean;
}

const KIB = 1024;
const PAYLOAD_MIN = 48;
const FLUSH_BYTES_MAX = 4 * KIB * KIB;
const IN_FLIGHT_MAX = 1_000_000;
const KEYS_MAX = 10_000_000;
const SHARDS_MAX = 16_384;

type Body = Pick<FlagSetting, 'allowed' | 'parse'>;
type Flag = FlagSetting & { name: keyof Settings };

const flag = (name: keyof Settings, preset: FlagSetting['default'], doc: string, body: Body): Flag => ({
  ...{ name, default: preset, doc },
  ...body,
});
const NO_VALUE: Body = { allowed: 'no value' };

export const FLAGS: readonly Flag[] = [
  flag('list', false, 'show the suites and their cases, and run nothing', NO_VALUE),
  flag('config', undefined, 'default run: the configuration file of a cluster or node to measure', anyText('a path')),
  flag('machine', 'kv', 'default run: your state machine, in place of the wallet', anyText('a path or URL')),
  flag(
    'command',
    undefined,
    'the command for --machine; $n in it stands for the number of the command',
    anyText('JSON, or text for a raw machine'),
  ),
  flag('save', undefined, 'write the results to this file', anyText('a path')),
  flag('compare', undefined, 'compare the results with those that --save wrote to this file', anyText('a path')),
  flag('html', undefined, 'write a page with plots to this file', anyText('a path')),
  flag('seconds', 3, 'measured time per case; the default run takes 2', numberIn(0.01, 3600)),
  flag('json', false, 'print one line of JSON per case and nothing else', NO_VALUE),
  flag('smoke', false, 'run every case briefly to check that it works, and report result hashes', NO_VALUE),
  flag('stages', false, 'engine cases: report the median time that a command spends in each stage', NO_VALUE),
  flag('only', '', 'run only the cases whose name contains this text', { allowed: 'text', parse: (text) => text }),
  flag('shards', 4, 'shards', integerIn(1, SHARDS_MAX)),
  flag('replicas', 3, 'replicas', oddIn(1, 15)),
  flag('workers', 1, 'workers per replica; headline uses auto if it runs alone', orWord('auto', integerIn(1, 64))),
  flag('payload', 64, 'bytes per command', multipleOf(8, integerIn(PAYLOAD_MIN, 64 * KIB))),
  flag('keys', 100_000, 'keys', integerIn(16, KEYS_MAX)),
  flag(
    'inFlight',
    16_384,
    'commands in flight over all lanes; the promise cases use 10000, workloads 256, and tenants 510',
    integerIn(1, IN_FLIGHT_MAX),
  ),
  flag('durability', 'auto', 'log device of the durable cases', oneOf(DURABILITIES)),
  flag(
    'flushBytes',
    32 * KIB,
    'bytes per write in the disk baseline (rawLogBytesPerSecond)',
    multipleOf(4 * KIB, integerIn(4 * KIB, FLUSH_BYTES_MAX)),
  ),
  flag('stateMb', KIB, 'suites snapshots and cold: size of the state in MiB', integerIn(1, 4 * KIB)),
  flag(
    'logMb',
    100,
    'snapshots suite: MiB of log written after the snapshot, which a restart must replay',
    integerIn(1, 4 * KIB),
  ),
  flag('streamMb', 4 * KIB, 'size in MiB of the snapshot that is streamed to another replica', integerIn(1, 64 * KIB)),
  flag('sweep', '1,2,4,8', 'shard counts of the shards suite', {
    allowed: `comma-separated numbers from 1 to ${SHARDS_MAX}, such as 1,2,4,8`,
    parse: (text) => (countsOf(text).includes(undefined) ? undefined : text),
  }),
  flag('directory', '.synod-bench', 'directory for the logs', anyText('a path')),
  flag('base', '', 'a built checkout to compare with, in the default run and the suites that bench/README.md names', {
    allowed: 'a path',
    parse: (text) => text,
  }),
  flag('svg', undefined, 'calls suite: the file for the latency curves', anyText('a path')),
  flag('seed', 1, 'seed of keys and commands', integerIn(0, Number.MAX_SAFE_INTEGER)),
  flag('repeat', 1, 'number of runs, each in its own process; the medians are reported', integerIn(1, 99)),
  flag('help', false, 'show this help', NO_VALUE),
];

/**
 * The flag defaults for `--smoke`. A smoke run only checks that each case works, so it uses a short duration and little
 * data.
 */
const SMOKE: Readonly<Record<string, number | string>> = {
  ...{ seconds: 0.08, keys: 4096, sweep: '2', stateMb: 2, logMb: 1, streamMb: 4 },
};

const HEADLINE_SECONDS = 2;
/** These suites leave the number of workers to Synod, as an application does. */
const AUTO_WORKERS = [HEADLINE, 'service', 'replicated', 'counts'];
/** These flags concern cases outside the default run, so without a suite they select all suites. */
const BEYOND_DEFAULT = ['list', 'smoke', 'only', 'stages', 'flushBytes', 'stateMb', 'logMb', 'streamMb', 'svg'];
/** These flags apply only to the default run. */
const ONLY_DEFAULT = ['config', 'machine', 'command'];

/** Parses the command line. Throws FlagError. */
export function parseFlags(args: readonly string[]): Settings {
  const { values, words, given } = parseCall(
    { words: '[suite...]', flags: FLAGS.map((one) => ({ ...one, default: undefined })) },
    args,
  );
  const suites = suitesOf(words, given);
  if (suites.every((suite) => AUTO_WORKERS.includes(suite))) values['workers'] ??= 'auto';
  if (suites.join() === HEADLINE && !given.includes('smoke')) values['seconds'] ??= HEADLINE_SECONDS;
  for (const { name, default: preset } of FLAGS)
    values[name] ??= (given.includes('smoke') ? SMOKE[name] : undefined) ?? preset;
  if (given.includes('json') && given.includes('compare'))
    throw new FlagError('--compare', 'prints a table, which --json leaves out; use --save in place of --json');
  const sweep = countsOf(String(values['sweep']));
  return { ...values, suites, given, sweep, options: {}, nodeOptions: {} } as unknown as Settings;
}

function suitesOf(words: readonly string[], given: readonly string[]): readonly string[] {
  const unknown = words.find((word) => word !== ALL && !SUITES.includes(word as SuiteName));
  if (unknown !== undefined)
    throw new FlagError(unknown, `unknown suite; the suites are ${[ALL, ...SUITES].join(', ')}`);
  const own = given.find((name) => ONLY_DEFAULT.includes(name));
  const other = words.find((word) => word !== HEADLINE);
  if (own !== undefined && other !== undefined)
    throw new FlagError(`--${own}`, `applies only to the default run; leave out '${other}'`);
  if (words.length > 0) return words.includes(ALL) ? SUITES : words;
  const isBeyond = given.some((name) => BEYOND_DEFAULT.includes(name) || (name === 'sweep' && !given.includes('html')));
  return isBeyond && own === undefined ? SUITES : [HEADLINE];
}

/** The settings of a suite that is run without flags. */
export const DEFAULTS: Settings = parseFlags([ALL]);

export function helpText(): string {
  return [
    'npm run bench                         the calls that users choose between, in about two minutes',
    'npm run bench -- SUITE … [flags]      other cases; --list shows them, and all runs every suite',
    `\nSuites: ${SUITES.join(' ')}\n`,
    describeSyntax('npm run bench --', {
      flags: FLAGS.map((one) => (one.default === '' ? { ...one, default: undefined } : one)),
    }),
  ].join('\n');
}

function countsOf(text: string): (number | undefined)[] {
  const { parse } = integerIn(1, SHARDS_MAX);
  return text.split(',').map((count) => parse?.(count) as number | undefined);
}

function multipleOf(unit: number, { allowed, parse }: Body): Body {
  return {
    allowed: `${allowed}, a multiple of ${unit}`,
    parse: (text) => {
      const value = parse?.(text);
      return typeof value === 'number' && value % unit === 0 ? value : undefined;
    },
  };
}

function orWord(word: string, { allowed, parse }: Body): Body {
  return { allowed: `${allowed} or ${word}`, parse: (text) => (text === word ? text : parse?.(text)) };
}
