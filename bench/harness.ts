/**
 * Runs a case: a warm-up, timed windows through tinybench, and then a separate pass that measures allocation.
 *
 *   BenchCase.run ─▶ windowed: Subject ── warm-up ── timed windows ── allocation windows ─▶ Figures ─▶ Row
 *                 └▶ or the case's own measurement
 *
 * A window is thousands of operations and one tinybench sample, because timing each operation would measure the timer.
 */
import { mkdirSync, rmSync } from 'node:fs';
import { resolve } from 'node:path';
import { Bench } from 'tinybench';
import type { Histogram } from '../src/base/histogram.ts';
import { HeapMeter } from '../src/platform/allocation-meter.ts';
import type { Settings } from './flags.ts';
import { describeMachine, type Machine, watchMachine } from './machine.ts';
import { type Figures, failedRow, type LatencyUs, makeRow, type Row } from './row.ts';

export interface Context {
  settings: Settings;
  machine: Machine;
  /** Creates an empty directory, which is removed when the case ends. */
  scratch(): string;
}

export interface BenchCase {
  suite: string;
  name: string;
  run(context: Context): Promise<Figures>;
}

/** The workload of a windowed case. */
export interface Subject {
  /** The name of the measured operation, in the plural. */
  operation: string;
  /** Runs one window, and returns its number of operations. */
  window(): number | Promise<number>;
  isAsync?: boolean;
  /** Runs before each window and is not measured. */
  prepare?(): void | Promise<void>;
  /** Called before the allocation pass, in which latencies need not be recorded. */
  beginAllocation?(): void | Promise<void>;
  /** Returns the bytes per operation that other threads allocated during the allocation pass. */
  endAllocation?(): number | null | Promise<number | null>;
  /** `window` records each operation's microseconds here. */
  latency?: Histogram;
  /** Returns a hash of the state after the first window, which is equal for equal seeds. */
  hash?(): number;
  /** Computes further figures from the measured operations and seconds. */
  figures?(operations: number, seconds: number): Figures | Promise<Figures>;
  close?(): void | Promise<void>;
}

/** Allocation is measured over this many operations, unless the time runs out first. */
const ALLOCATION_OPERATIONS = 10_000_000;
/** Allocation per operation hardly varies, so a short pass is enough. */
const ALLOCATION_MS_MAX = 1000;
/** The warm-up takes at most this share of the measured time. */
const WARM_UP_SHARE = 0.3;
/** V8 has optimized a single thread's code well before this time. */
const WARM_UP_MS_MAX = 2000;

export async function runCase(benchCase: BenchCase, settings: Settings, machine = describeMachine()): Promise<Row> {
  const { suite, name } = benchCase;
  const directories: string[] = [];
  const scratch = (): string => {
    const directory = resolve(settings.directory, `${suite}-${name}-${directories.length}`);
    rmSync(directory, { recursive: true, force: true });
    mkdirSync(directory, { recursive: true });
    directories.push(directory);
    return directory;
  };
  const disturbance = watchMachine();
  try {
    const figures = await benchCase.run({ settings, machine, scratch });
    return makeRow({ suite, name, settings, machine, disturbance: disturbance(), figures });
  } catch (error) {
    return failedRow(suite, name, machine, error);
  } finally {
    for (const directory of directories) rmSync(directory, { recursive: true, force: true });
  }
}

/** Creates a subject, or returns the reason why the case cannot run on this machine. */
export type OpenSubject = (context: Context) => Subject | string | Promise<Subject | string>;

export function windowed(suite: string, name: string, open: OpenSubject): BenchCase {
  return {
    suite,
    name,
    async run(context) {
      const subject = await open(context);
      if (typeof subject === 'string') return { skipped: subject };
      try {
        return await measure(subject, context.settings);
      } finally {
        await subject.close?.();
      }
    },
  };
}

async function measure(subject: Subject, settings: Settings): Promise<Figures> {
  await subject.prepare?.();
  await subject.window();
  const resultHash = subject.hash === undefined ? {} : { resultHash: hex(subject.hash()) };
  const timed = await runWindows(subject, settings.seconds * 1e3);
  const figures: Figures = {
    operation: subject.operation,
    seconds: timed.seconds,
    opsPerSecond: timed.operations / timed.seconds,
    windows: timed.windows,
    windowSpreadPercent: timed.spreadPercent,
    ...resultHash,
  };
  if (subject.latency !== undefined) figures.latencyUs = quantiles(subject.latency);
  Object.assign(figures, await subject.figures?.(timed.operations, timed.seconds));
  await subject.beginAllocation?.();
  const { bytes, operations } = await measureAllocation(subject, Math.min(ALLOCATION_MS_MAX, settings.seconds * 1e3));
  const worker = (await subject.endAllocation?.()) ?? null;
  figures.allocatedBytesPerCommand = { coordinator: bytes / operations, worker };
  figures['allocationOperations'] = operations;
  return figures;
}

interface Timed {
  operations: number;
  seconds: number;
  windows: number;
  /** The relative margin of error of the windows' means. */
  spreadPercent: number;
}

async function runWindows(subject: Subject, timeMs: number): Promise<Timed> {
  const bench = new Bench({
    time: timeMs,
    iterations: 2,
    warmupTime: Math.min(timeMs * WARM_UP_SHARE, WARM_UP_MS_MAX),
    warmupIterations: 1,
    timestampProvider: 'hrtimeNow',
    throws: true,
  });
  let operations = 0;
  let elapsedMs = 0;
  const account = (start: number, count: number): { overriddenDuration: number; overriddenIterationCost: number } => {
    const duration = bench.now() - start;
    operations += count;
    elapsedMs += duration;
    return { overriddenDuration: duration / count, overriddenIterationCost: duration };
  };
  const onPhase = (): void => {
    operations = 0;
    elapsedMs = 0;
    subject.latency?.reset();
  };
  const task = (): unknown => {
    const start = bench.now();
    return account(start, subject.window() as number);
  };
  const asyncTask = async (): Promise<unknown> => {
    const start = bench.now();
    return account(start, await subject.window());
  };
  const isAsync = subject.isAsync === true;
  bench.add('case', isAsync ? asyncTask : task, {
    async: isAsync,
    beforeAll: onPhase,
    beforeEach: () => subject.prepare?.(),
  });
  const [finished] = await bench.run();
  const { result } = finished;
  if (result.state !== 'completed') throw new Error(`the case ended as ${result.state}`);
  const { samplesCount, rme } = result.latency;
  return { operations, seconds: elapsedMs / 1e3, windows: samplesCount, spreadPercent: rme };
}

/** This is a separate pass, so that tinybench and its samples are not counted. */
async function measureAllocation(subject: Subject, timeMs: number): Promise<{ bytes: number; operations: number }> {
  const meter = new HeapMeter();
  const isAsync = subject.isAsync === true;
  const end = performance.now() + timeMs;
  let operations = 0;
  meter.start();
  do {
    // Awaiting undefined would allocate a promise, which would be counted.
    const pending = subject.prepare?.();
    if (pending !== undefined) await pending;
    operations += isAsync ? await subject.window() : (subject.window() as number);
  } while (operations < ALLOCATION_OPERATIONS && performance.now() < end);
  return { bytes: meter.stop(), operations };
}

export function quantiles(histogram: Histogram): LatencyUs {
  return {
    p50: histogram.quantile(0.5),
    p99: histogram.quantile(0.99),
    p999: histogram.quantile(0.999),
    max: histogram.max,
  };
}

function hex(hash: number): string {
  return (hash >>> 0).toString(16).padStart(8, '0');
}
