/**
 * The child process of test/run. It loads the given test files, runs their suites, and reports to the parent through a
 * pipe.
 *
 * Unlike uvu, it counts these as failures: a file that cannot be loaded or never calls `.run()`, a suite without tests,
 * a hook that throws, a thrown value that is not an Error, an exception or rejection outside any test, and a unit test
 * that starts a thread or a process.
 */
import childProcess from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import { readFileSync, writeSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { relative, sep } from 'node:path';
import { pathToFileURL } from 'node:url';
import { stripVTControlCharacters } from 'node:util';

/** The descriptor of the pipe to the parent. Writes are synchronous, so that a crash loses no event. */
export const EVENTS_FD = 3;

// These are captured before any test can replace them, as the node simulator does.
const readFile = readFileSync;
const write = writeSync;
const { cpuUsage } = process;
const IS_LINUX = process.platform === 'linux';

export type RunEvent =
  /** The next suite starts; number 0 = the file is being loaded. */
  | { kind: 'begin'; fileIndex: number; suiteNumber: number }
  /** A test has passed or failed. It is counted with its suite. */
  | { kind: 'progress' }
  /** `cpuSeconds` is the total since this process started. */
  | { kind: 'result'; passed: number; failed: number; skipped: number; cpuSeconds: number }
  /** All files were run. */
  | { kind: 'end' };

/** What uvu queues for each `.run()`: resolves to [errors or true, passed, skipped, total]. */
type UvuRun = () => Promise<[string | true, number, number, number]>;
interface UvuGlobals {
  UVU_DEFER: number;
  UVU_INDEX: number;
  UVU_QUEUE: (UvuRun | null)[][];
}

async function main(files: string[]): Promise<void> {
  const uvu = globalThis as unknown as UvuGlobals;
  uvu.UVU_DEFER = 1;
  uvu.UVU_QUEUE = [];
  process.on('uncaughtException', (error) => fail('exception outside any test', error));
  process.on('unhandledRejection', (reason) => fail('rejection that nobody handled', reason));
  if (files.every((file) => file.includes(`${sep}test${sep}unit${sep}`))) forbidThreadsAndProcesses();
  reportProgress();
  for (const [fileIndex, file] of files.entries()) {
    emit({ kind: 'begin', fileIndex, suiteNumber: 0 });
    console.log(relative(process.cwd(), file));
    uvu.UVU_INDEX = fileIndex;
    const queue: UvuRun[] = [];
    uvu.UVU_QUEUE[fileIndex] = queue;
    try {
      if (readFile(file, 'utf8').includes('fast-check')) await prepareProperties(file);
      await import(pathToFileURL(file).href);
    } catch (error) {
      fail('the file does not load', error);
      continue;
    }
    if (queue.length === 0) fail('no suite: is `suite.run()` missing at its end?');
    for (const [index, run] of queue.entries()) {
      emit({ kind: 'begin', fileIndex, suiteNumber: index + 1 });
      await runSuite(run);
    }
  }
  emit({ kind: 'end' });
}

/** Only the files that use fast-check pay for loading it. */
async function prepareProperties(file: string): Promise<void> {
  const { configureProperties } = await import('./support/property-settings.ts');
  console.log(configureProperties(file.split(`${sep}test${sep}`).at(-1) as string));
}

/** Emits an event after each test. uvu has no hook for all suites, so this watches for the mark that it prints. */
function reportProgress(): void {
  const print = process.stdout.write.bind(process.stdout) as (...args: unknown[]) => boolean;
  process.stdout.write = (...args: unknown[]): boolean => {
    if (typeof args[0] === 'string' && /^[•✘] $/.test(stripVTControlCharacters(args[0]))) emit({ kind: 'progress' });
    return print(...args);
  };
}

/** Keeps the unit tests quick. A cluster needs threads, so this also excludes clusters. */
function forbidThreadsAndProcesses(): void {
  const report = (what: string): void => fail(`a unit test started ${what}: move it to test/integration`);
  process.on('worker', () => report('a thread'));
  subscribe('child_process', () => report('a process'));
  // The synchronous functions do not publish on that channel.
  for (const name of ['spawnSync', 'execSync', 'execFileSync'] as const) {
    const start = childProcess[name] as (...args: unknown[]) => unknown;
    Object.assign(childProcess, {
      [name]: (...args: unknown[]): unknown => {
        report('a process');
        return start(...args);
      },
    });
  }
  syncBuiltinESMExports();
}

async function runSuite(run: UvuRun): Promise<void> {
  try {
    const [errors, passed, skipped, total] = await run();
    emit({ kind: 'result', passed, failed: total - passed, skipped, cpuSeconds: cpuSeconds() });
    if (errors !== true) console.log(errors);
    else if (passed < total) console.log('✘ a hook threw, or a test threw something that is no Error');
    if (total + skipped === 0) fail('the suite has no tests');
  } catch (error) {
    fail('an `after` hook threw', error);
  }
}

function fail(what: string, error?: unknown): void {
  console.log(`\n✘ ${what}`, error ?? '');
  emit({ kind: 'result', passed: 0, failed: 1, skipped: 0, cpuSeconds: cpuSeconds() });
}

/** Returns the CPU time of this process. On Linux, it includes the child processes that have exited. */
function cpuSeconds(): number {
  const { user, system } = cpuUsage();
  if (!IS_LINUX) return (user + system) / 1e6;
  // The fields after the command's name; 13 and 14 are the children's user and system time, in hundredths of a second.
  const fields = readFile('/proc/self/stat', 'utf8').split(') ')[1].split(' ');
  return (user + system) / 1e6 + (Number(fields[13]) + Number(fields[14])) / 100;
}

function emit(event: RunEvent): void {
  write(EVENTS_FD, `${JSON.stringify(event)}\n`);
}

if (process.argv[1]?.endsWith('run-files.js')) {
  await main(process.argv.slice(2));
  process.exit(0);
}
