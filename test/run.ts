/**
 * Runs the uvu suites: `node dist/test/run.js [part of a path …]`, and ends with the line `N passed, N failed`.
 *
 *   run.ts (this process)  ── batch of files ──▶  run-files.ts (children, some side by side): runs its suites, one file after the other
 *        counts, watchdog  ◀──── events ─────
 *
 * uvu alone reports success for a throwing hook, a forgotten `.run()` or a thrown string; run-files counts those.
 * The child makes a crash or a blocked thread a counted failure too: the run goes on with the next file.
 */
import { spawn } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join, relative, resolve, sep } from 'node:path';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { LONG_STORIES } from './long-stories.ts';
import { EVENTS_FD, type RunEvent } from './run-files.ts';

/**
 * The longest allowed silence between two events of the child. A suite is one `.run()`. The slowest suites take two
 * minutes on idle cores, and more than five on busy ones.
 */
const SUITE_MS_MAX = 600_000;
/** How long a child may take to exit after its last result. It is then killed and named, but its results count. */
const EXIT_MS_MAX = 20_000;
/** Files with this suffix, and the LONG_STORIES, run only with `--long` or `--all`, or if an argument names them. */
const LONG_SUFFIX = '.long.test.js';
/** Files with this suffix run only with `--release`, or if an argument names them. */
const RELEASE_SUFFIX = '.release.test.js';
/** Files that import this do more with `--long` and `--all`. */
const EFFORT = 'support/effort.js';
/** Short files in these folders share a process per subfolder, and thus V8's compiled code. Others get a process each. */
const SHARING = ['property/', 'sim/', 'unit/', 'integration/cli/commands/', 'integration/workers/'];
/** With long effort, a whole subfolder would take so long that it keeps one CPU busy at the end. */
const FILES_PER_LONG_BATCH = 16;
/** These folders start first, because they take longest. The small folders of unit tests fill the remaining time. */
const FIRST = ['sim/', 'property/', 'integration/cli/', 'unit/client/', 'unit/storage/', 'model/', 'native/'];
/** Each child has less than one CPU, so more helper threads for V8 would only wait for each other. */
const CHILD_FLAGS = ['--v8-pool-size=1'];
/** Most threads of a test end before it pays to collect their garbage. */
const TUNED_FLAGS = ['--min-semi-space-size=16', '--initial-old-space-size=128', '--single-threaded-gc'];
const TUNED_FLAGS_BY_PREFIX: Record<string, string[]> = {
  // These tests mostly start threads, each of which would optimize Node's module loader again.
  'faults/resharding/': ['--no-opt'],
  'integration/compatibility/stored': ['--no-opt'],
  'integration/machines/': ['--no-opt'],
  'integration/nodes/members.': ['--no-opt'],
  'integration/open/': ['--no-opt'],
  // All objects die at the end of a simulation. V8 would then discard the code that it has optimized for them.
  'sim/': ['--retain-maps-for-n-gc=1000000', '--no-flush-bytecode', '--no-allocation-site-pretenuring'],
};
/**
 * Large blocks are mapped one by one. Otherwise the C library would keep one cluster's mostly untouched buffers, and
 * spend time clearing them for the next.
 */
const MALLOC = { MALLOC_MMAP_THRESHOLD_: `${1 << 19}`, MALLOC_TRIM_THRESHOLD_: `${1 << 26}` };
/** The number of slowest files that are listed at the end of a longer run. */
const SLOWEST_SHOWN = 10;

interface Options {
  root: string;
  suiteMs: number;
  filters: string[];
  /** `long` is the long files and those that scale with the effort. `all` adds the short files to them. */
  scope: 'short' | 'long' | 'all' | 'release';
  /** The number of parallel processes. */
  jobs: number;
}

interface Totals {
  passed: number;
  failed: number;
  skipped: number;
  /** How long each file took. */
  seconds: Map<string, number>;
  /** The files that failed. They are listed at the end, because readers often see only the end of a long output. */
  failing: Set<string>;
  /** The output of parallel children that had a failure. It is printed last, for the same reason. */
  failureOutput: Buffer[];
}

async function main(): Promise<void> {
  const options = parseArguments(process.argv.slice(2));
  const files = findFiles(options);
  const totals: Totals = {
    passed: 0,
    failed: 0,
    skipped: 0,
    seconds: new Map(),
    failing: new Set(),
    failureOutput: [],
  };
  if (files.length === 0) {
    console.log(`no test file under ${options.root} matches ${JSON.stringify(options.filters)}`);
    totals.failed++;
  }
  const batches = batchesOf(files, options);
  const isAlone = options.jobs === 1 || batches.length === 1;
  const work = async (): Promise<void> => {
    for (let batch = batches.shift(); batch !== undefined; batch = batches.shift()) {
      for (let next = 0; next < batch.length; )
        next += await runFiles(batch.slice(next), options, totals, isAlone ? 'inherit' : 'pipe');
    }
  };
  await Promise.all(Array.from({ length: options.jobs }, work));
  if (files.length > SLOWEST_SHOWN) showSlowest(totals.seconds);
  if (options.scope === 'short') showLeftOut(options, files.length);
  process.stdout.write(Buffer.concat(totals.failureOutput));
  for (const file of totals.failing) console.log(`failed: ${file}`);
  const skipped = totals.skipped > 0 ? `, ${totals.skipped} skipped` : '';
  process.exitCode = totals.failed === 0 && totals.passed > 0 ? 0 : 1;
  console.log(`${totals.passed} passed, ${totals.failed} failed${skipped}`);
}

function showLeftOut(options: Options, ran: number): void {
  const count = findFiles({ ...options, scope: 'all' }).length - ran;
  if (count > 0) console.log(`\nlong files left out: ${count}; --all runs them, and the skipped variants`);
}

function showSlowest(seconds: ReadonlyMap<string, number>): void {
  const slowest = [...seconds].sort(([, a], [, b]) => b - a).slice(0, SLOWEST_SHOWN);
  console.log(`\nslowest:${slowest.map(([file, time]) => `\n${time.toFixed(1).padStart(7)} s  ${file}`).join('')}`);
}

function parseArguments(args: string[]): Options {
  const options: Options = {
    root: dirname(fileURLToPath(import.meta.url)),
    suiteMs: SUITE_MS_MAX,
    filters: [],
    scope: 'short',
    // There are more jobs than CPUs, because many tests wait for disks or other processes.
    jobs: availableParallelism() + 2,
  };
  for (const arg of args) {
    if (arg.startsWith('--root=')) options.root = resolve(arg.slice('--root='.length));
    else if (arg.startsWith('--suite-ms=')) options.suiteMs = Number(arg.slice('--suite-ms='.length));
    else if (/^--jobs=[1-9]\d*$/.test(arg)) options.jobs = Number(arg.slice('--jobs='.length));
    else if (arg === '--long') options.scope = 'long';
    else if (arg === '--all') options.scope = 'all';
    else if (arg === '--release') options.scope = 'release';
    else if (arg.startsWith('--'))
      throw new Error(
        `unknown flag ${arg}: use --long, --all, --release, --root=DIR, --suite-ms=N, --jobs=N or parts of paths`,
      );
    else options.filters.push(arg);
  }
  return options;
}

function findFiles({ root, filters, scope }: Options): string[] {
  const isLong = (path: string): boolean => path.endsWith(LONG_SUFFIX) || LONG_STORIES.includes(path);
  const hasMore = (path: string): boolean => isLong(path) || readFileSync(join(root, path), 'utf8').includes(EFFORT);
  const isInScope = (path: string): boolean =>
    path.endsWith(RELEASE_SUFFIX) === (scope === 'release') && (scope !== 'short' || !isLong(path));
  // A part that ends with a slash names a folder, whose long files run only if the scope has them.
  const isSelected = (path: string): boolean =>
    filters.length === 0
      ? isInScope(path)
      : filters.some((part) => path.includes(part) && (!part.endsWith('/') || isInScope(path)));
  const rank = (path: string): number => (FIRST.some((folder) => path.startsWith(folder)) ? 0 : 1);
  return readdirSync(root, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.test.js') && !isStale(join(root, path)))
    .map((path) => path.split(sep).join('/'))
    .filter(isSelected)
    .filter((path) => scope !== 'long' || hasMore(path))
    .sort()
    .sort((a, b) => rank(a) - rank(b))
    .map((path) => join(root, path));
}

const isSlow = (file: string): boolean => file.endsWith(LONG_SUFFIX) || file.endsWith(RELEASE_SUFFIX);

/** Splits the files into one batch per child. */
function batchesOf(files: readonly string[], { root, scope }: Options): string[][] {
  const batches: string[][] = [];
  const open = new Map<string, string[]>();
  for (const file of files) {
    const [folder, subfolder] = relative(root, dirname(file)).split(sep);
    const isShared = SHARING.some((prefix) => file.startsWith(join(root, prefix))) && !isSlow(file);
    const key = isShared ? `${folder}/${subfolder}` : file;
    let batch = open.get(key);
    if (batch === undefined || (scope !== 'short' && batch.length === FILES_PER_LONG_BATCH)) {
      batch = [];
      open.set(key, batch);
      batches.push(batch);
    }
    batch.push(file);
  }
  return batches;
}

/** Returns the flags of the child that runs `file`. Long files keep V8's defaults, unless they are simulations. */
function flagsFor(file: string, { root }: Options): string[] {
  if (isSlow(file) && !file.startsWith(join(root, 'sim/'))) return CHILD_FLAGS;
  const own = Object.entries(TUNED_FLAGS_BY_PREFIX).find(([prefix]) => file.startsWith(join(root, prefix)));
  return [...CHILD_FLAGS, ...TUNED_FLAGS, ...(own?.[1] ?? [])];
}

/** True for compiler output whose source is gone: tsc never removes what it once emitted. */
function isStale(file: string): boolean {
  const marker = `${sep}dist${sep}test${sep}`;
  const at = file.lastIndexOf(marker);
  return at >= 0 && !existsSync(`${file.slice(0, at)}${sep}test${sep}${file.slice(at + marker.length, -3)}.ts`);
}

/**
 * Runs the files in one child, and returns how many were finished. That is all of them unless the child hung or died.
 */
function runFiles(files: string[], options: Options, totals: Totals, output: 'inherit' | 'pipe'): Promise<number> {
  const program = fileURLToPath(new URL('./run-files.js', import.meta.url));
  const child = spawn(process.execPath, [...flagsFor(files[0], options), ...process.execArgv, program, ...files], {
    stdio: ['inherit', output, output, 'pipe'],
    env: {
      ...process.env,
      // Tests use their own CAs, and loading the system's triples the startup time of each process.
      NODE_EXTRA_CA_CERTS: undefined,
      SYNOD_CONTRACTS: '1',
      ...MALLOC,
      ...(options.scope !== 'short' && { TEST_EFFORT: 'long' }),
    },
  });
  // The output of parallel children is buffered, so that it is not interleaved.
  const said: Buffer[] = [];
  for (const stream of [child.stdout, child.stderr]) stream?.on('data', (bytes: Buffer) => said.push(bytes));
  let fileIndex = 0;
  let file = '';
  let where = 'start';
  let begunAt = performance.now();
  let done = false;
  let hung = false;
  let hasFailure = false;
  const bite = (): void => {
    hung = true;
    child.kill('SIGKILL');
  };
  let watchdog = setTimeout(bite, options.suiteMs);
  readEvents(child.stdio[EVENTS_FD] as Readable, (event) => {
    clearTimeout(watchdog);
    if (!hung)
      watchdog = setTimeout(bite, event.kind === 'end' ? Math.min(EXIT_MS_MAX, options.suiteMs) : options.suiteMs);
    if (event.kind === 'begin') {
      fileIndex = event.fileIndex;
      file = relative(options.root, files[fileIndex] as string);
      where = `${file} (suite ${event.suiteNumber})`;
      if (event.suiteNumber === 0) begunAt = performance.now();
    } else if (event.kind === 'result') {
      totals.passed += event.passed;
      totals.failed += event.failed;
      totals.skipped += event.skipped;
      if (event.failed > 0) totals.failing.add(file);
      hasFailure ||= event.failed > 0;
      totals.seconds.set(file, (performance.now() - begunAt) / 1000);
    } else {
      done = true;
    }
  });
  return new Promise((settle) => {
    child.once('close', (code, signal) => {
      clearTimeout(watchdog);
      const isComplete = done && (code === 0 || hung);
      if (isComplete && !hasFailure) process.stdout.write(Buffer.concat(said));
      else totals.failureOutput.push(...said);
      if (done && hung) console.log(`\nthe process did not exit after all results of ${file}: it was ended`);
      if (isComplete) return settle(files.length);
      totals.failed++;
      totals.failing.add(file);
      const verdict = hung
        ? `HUNG: ${where} gave no result in ${options.suiteMs} ms`
        : `ENDED EARLY: the process ended in ${where} with ${signal ?? `code ${code}`}`;
      totals.failureOutput.push(Buffer.from(`\n✘ ${verdict}\n`));
      settle(fileIndex + 1);
    });
  });
}

function readEvents(stream: Readable, onEvent: (event: RunEvent) => void): void {
  let rest = '';
  stream.setEncoding('utf8').on('data', (chunk: string) => {
    const lines = (rest + chunk).split('\n');
    rest = lines.pop() as string;
    for (const line of lines) onEvent(JSON.parse(line) as RunEvent);
  });
}

await main();
