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
import { dirname, join, resolve, sep } from 'node:path';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { childEnvironment, childFlags } from './child-settings.ts';
import { CpuTable, type Part, summarizeCpu } from './cpu-table.ts';
import { EVENTS_FD, type RunEvent } from './run-files.ts';
import { effortOf, hasSlowSuffix, isInScope, isLong, type Scope, SHARES } from './scopes.ts';
import { turnOfCommit } from './sim/git-commit.ts';

/** The longest allowed silence of a child, which reports after each test and each suite. */
const SUITE_MS_MAX = 600_000;
/** How long a child may take to exit after its last result. It is then killed and named, but its results count. */
const EXIT_MS_MAX = 20_000;
/** Files that import this do more with `--long` and `--all`. */
const EFFORT = 'support/effort.js';
/**
 * The files in these folders share a process per subfolder, and thus the loaded modules and V8's compiled code. Other
 * files get a process each, and so do the `*.long.test` files and the rotating ones, whose
 * results must not depend on the other files of their share.
 */
const SHARING = [
  'property/',
  'sim/',
  'unit/',
  'integration/cli/commands/',
  'integration/client/',
  'integration/compatibility/',
  'integration/machines/',
  'integration/resharding/',
  'integration/server/',
  'integration/testing/',
  'integration/transport/',
  'integration/workers/',
];
/** With long effort, a whole subfolder would take so long that it keeps one CPU busy at the end. */
const FILES_PER_LONG_BATCH = 16;
/** A run of more files than this ends with a summary of its CPU time. */
const SUMMARY_FILES_MIN = 10;

interface Options {
  root: string;
  suiteMs: number;
  filters: string[];
  scope: Scope;
  /** Leaves out the quick files, which an earlier run has covered. */
  skipsQuick: boolean;
  /** Of the rotating files, runs only those of this share. */
  share: number | undefined;
  part: Part;
  /** Writes the CPU time of each file that passed to the committed table. */
  record: boolean;
  /** Runs only the files that have no record in that table. */
  onlyNew: boolean;
  /** The number of parallel processes. */
  jobs: number;
}

interface Totals {
  passed: number;
  failed: number;
  skipped: number;
  /** The CPU time of each file. */
  cpuSeconds: Map<string, number>;
  /** The files that failed. They are listed at the end, because readers often see only the end of a long output. */
  failing: Set<string>;
  /** The output of parallel children that had a failure. It is printed last, for the same reason. */
  failureOutput: Buffer[];
}

async function main(): Promise<void> {
  const options = parseArguments(process.argv.slice(2));
  const table = new CpuTable(join(options.root, '..', '..', 'test'), options.scope);
  const files = findFiles(options, table);
  const totals: Totals = {
    passed: 0,
    failed: 0,
    skipped: 0,
    cpuSeconds: new Map(),
    failing: new Set(),
    failureOutput: [],
  };
  if (files.length === 0 && options.onlyNew) {
    table.record([]);
    return console.log('every file has a record');
  }
  if (files.length === 0) {
    console.log(`no test file under ${options.root} matches ${JSON.stringify(options.filters)}`);
    totals.failed++;
  }
  const batches = table.select(batchesOf(files, options, table), options.part);
  if (files.length > 0 && batches.length === 0) console.log('this part has no test file: use fewer parts');
  showShare(options);
  const isAlone = options.jobs === 1 || batches.length === 1;
  const work = async (): Promise<void> => {
    for (let batch = batches.shift(); batch !== undefined; batch = batches.shift()) {
      for (let next = 0; next < batch.length;)
        next += await runFiles(batch.slice(next), options, totals, isAlone ? 'inherit' : 'pipe');
    }
  };
  await Promise.all(Array.from({ length: options.jobs }, work));
  if (totals.cpuSeconds.size > SUMMARY_FILES_MIN) console.log(summarizeCpu(totals.cpuSeconds));
  if (options.record) table.record([...totals.cpuSeconds].filter(([file]) => !totals.failing.has(file)));
  showLeftOut(options, table, files.length);
  showShare(options);
  process.stdout.write(Buffer.concat(totals.failureOutput));
  for (const file of totals.failing) console.log(`failed: ${file}`);
  const skipped = totals.skipped > 0 ? `, ${totals.skipped} skipped` : '';
  process.exitCode = totals.failed === 0 && totals.passed > 0 ? 0 : 1;
  console.log(`${totals.passed} passed, ${totals.failed} failed${skipped}`);
}

function showShare({ share }: Options): void {
  if (share !== undefined)
    console.log(`\nshare ${share} of ${SHARES} of the slow files; --share=${share} runs the same share again`);
}

function showLeftOut(options: Options, table: CpuTable, ran: number): void {
  if (options.scope !== 'quick' && options.scope !== 'short') return;
  const count = findFiles({ ...options, scope: 'all' }, table).length - ran;
  if (count <= 0) return;
  if (options.scope === 'quick') console.log(`\nslower files left out: ${count}; --short, --ci and --all run more`);
  else console.log(`\nlong files left out: ${count}; --all runs them, and the skipped variants`);
}

function parseArguments(args: string[]): Options {
  const options: Options = {
    root: dirname(fileURLToPath(import.meta.url)),
    suiteMs: SUITE_MS_MAX,
    filters: [],
    scope: 'short',
    skipsQuick: false,
    share: undefined,
    part: { number: 1, count: 1 },
    record: false,
    onlyNew: false,
    // There are more jobs than CPUs, because many tests wait for disks or other processes.
    jobs: availableParallelism() + 2,
  };
  for (const arg of args) {
    if (arg.startsWith('--root=')) options.root = resolve(arg.slice('--root='.length));
    else if (arg.startsWith('--suite-ms=')) options.suiteMs = Number(arg.slice('--suite-ms='.length));
    else if (/^--jobs=[1-9]\d*$/.test(arg)) options.jobs = Number(arg.slice('--jobs='.length));
    else if (arg.startsWith('--part=')) options.part = parsePart(arg.slice('--part='.length));
    else if (arg.startsWith('--share=')) options.share = parseShare(arg.slice('--share='.length));
    else if (arg === '--record') options.record = true;
    else if (arg === '--record-new') Object.assign(options, { record: true, onlyNew: true, scope: 'ci' });
    else if (arg === '--skip-quick') options.skipsQuick = true;
    else if (arg === '--quick') options.scope = 'quick';
    else if (arg === '--short') options.scope = 'short';
    else if (arg === '--ci') options.scope = 'ci';
    else if (arg === '--long') options.scope = 'long';
    else if (arg === '--all') options.scope = 'all';
    else if (arg === '--release') options.scope = 'release';
    else if (arg.startsWith('--'))
      throw new Error(
        `unknown flag ${arg}: use --quick, --short, --ci, --long, --all, --release, --skip-quick, --share=N, --part=I/N, --record, --record-new, --root=DIR, --suite-ms=N, --jobs=N or parts of paths`,
      );
    else options.filters.push(arg);
  }
  return options;
}

function parseShare(text: string): number {
  const share = text === 'commit' ? turnOfCommit(SHARES) + 1 : Number(text);
  if (Number.isInteger(share) && share >= 1 && share <= SHARES) return share;
  throw new Error(`invalid --share: expected a number from 1 to ${SHARES}, or commit, got '${text}'`);
}

function parsePart(text: string): Part {
  const [, number, count] = (/^(\d+)\/(\d+)$/.exec(text) ?? []).map(Number);
  if (number >= 1 && number <= count) return { number, count };
  throw new Error(`invalid --part: expected I/N with I from 1 to N, such as 2/4, got '${text}'`);
}

/** Returns the selected files as paths below the root. */
function findFiles({ root, filters, scope, skipsQuick, share, onlyNew }: Options, table: CpuTable): string[] {
  const isIncluded = (path: string): boolean => (scope === 'quick' ? table.isQuick(path) : isInScope(path, scope));
  const hasMore = (path: string): boolean => isLong(path) || readFileSync(join(root, path), 'utf8').includes(EFFORT);
  // A part that ends with a slash names a folder, whose slower files run only if the scope has them.
  const isSelected = (path: string): boolean =>
    filters.length === 0
      ? isIncluded(path)
      : filters.some((part) => path.includes(part) && (!part.endsWith('/') || isIncluded(path)));
  return readdirSync(root, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.test.js') && !isStale(join(root, path)))
    .map((path) => path.split(sep).join('/'))
    .filter(isSelected)
    .filter((path) => scope !== 'long' || hasMore(path))
    .filter((path) => !(skipsQuick && table.isQuick(path)))
    .filter((path) => share === undefined || table.isInShare(path, share))
    .filter((path) => !(onlyNew && table.hasRecord(path)))
    .sort();
}

/** Splits the files into one batch per child. All files of a batch have the same effort and flags. */
function batchesOf(files: readonly string[], { scope }: Options, table: CpuTable): string[][] {
  const batches: string[][] = [];
  const open = new Map<string, string[]>();
  for (const file of files) {
    const [folder, subfolder] = dirname(file).split('/');
    const effort = effortOf(file, scope);
    const isShared = SHARING.some((prefix) => file.startsWith(prefix)) && !hasSlowSuffix(file) && !table.rotates(file);
    const key = isShared ? `${folder}/${subfolder} ${effort} ${childFlags(file)}` : file;
    let batch = open.get(key);
    if (batch === undefined || (effort === 'long' && batch.length === FILES_PER_LONG_BATCH)) {
      batch = [];
      open.set(key, batch);
      batches.push(batch);
    }
    batch.push(file);
  }
  return batches;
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
  const paths = files.map((file) => join(options.root, file));
  const child = spawn(process.execPath, [...childFlags(files[0]), ...process.execArgv, program, ...paths], {
    stdio: ['inherit', output, output, 'pipe'],
    env: childEnvironment(effortOf(files[0], options.scope)),
  });
  // The output of parallel children is buffered, so that it is not interleaved.
  const said: Buffer[] = [];
  for (const stream of [child.stdout, child.stderr]) stream?.on('data', (bytes: Buffer) => said.push(bytes));
  let fileIndex = 0;
  let file = '';
  let where = 'start';
  let cpuSeconds = 0;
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
      file = files[fileIndex];
      where = `${file} (suite ${event.suiteNumber})`;
    } else if (event.kind === 'result') {
      totals.passed += event.passed;
      totals.failed += event.failed;
      totals.skipped += event.skipped;
      if (event.failed > 0 && said.length > 0) console.log(`✘ ${file}, whose output follows at the end`);
      if (event.failed > 0) totals.failing.add(file);
      hasFailure ||= event.failed > 0;
      totals.cpuSeconds.set(file, (totals.cpuSeconds.get(file) ?? 0) + event.cpuSeconds - cpuSeconds);
      cpuSeconds = event.cpuSeconds;
    } else if (event.kind === 'end') {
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
