/**
 * Runs one benchmark case: a warm-up, a timed phase through tinybench, and then a separate pass that measures heap
 * allocation.
 *
 *   BenchCase.run ─▶ windowed: Subject ── warm-up ── timed windows ── allocation windows ─▶ Figures ─▶ Row
 *                 └▶ or the case's own measurement
 *
 * Operations are timed in batches called windows, often thousands at a time, because reading the clock for each would
 * distort the result. Each window is one tinybench sample.
 */
import { mkdirSync, rmSync } from 'node:fs';
import { resolve } from 'node:path';
import { Bench } from 'tinybench';
import type { Histogram } from '../../src/base/histogram.ts';
import { HeapMeter } from '../../src/platform/allocation-meter.ts';
import type { Settings } from './flags.ts';
import { scratchInUse } from './interrupt.ts';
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
  /** How long the case takes, as a multiple of `--seconds`, if that is unusually long. */
  times?: number;
  run(context: Context): Promise<Figures>;
}

/** A benchmark workload that the harness runs repeatedly in timed batches of operations, called windows. */
export interface Subject {
  /** The name of the measured operation, in the plural. */
  operation: string;
  /** Runs one timed batch of operations, and returns how many it performed. */
  window(): number | Promise<number>;
  isAsync?: boolean;
  /** Called before each timed batch of operations. Its own duration is not measured. */
  prepare?(): void | Promise<void>;
  /**
   * Called before the final pass that measures heap allocation. The workload may stop recording latencies from then on.
   */
  beginAllocation?(): void | Promise<void>;
  /**
   * Called after the pass that measures heap allocation. Returns the bytes per operation that threads other than the
   * main thread allocated during that pass.
   */
  endAllocation?(): number | null | Promise<number | null>;
  /** The histogram in which the workload records the latency of each operation, in microseconds. */
  latency?: Histogram;
  /**
   * Returns a hash of the workload's state. It is called after the first batch of operations, and must be the same in
   * all runs with the same seed.
   */
  hash?(): number;
  /** Returns additional result fields, given the number of operations measured and the seconds that they took. */
  figures?(operations: number, seconds: number): Figures | Promise<Figures>;
  close?(): void | Promise<void>;
}

/** Allocation is measured over this many operations, unless the time runs out first. */
const ALLOCATION_OPERATIONS = 10_000_000;
/** The time limit for measuring heap allocation. It can be short, because allocation per operation hardly varies. */
const ALLOCATION_MS_MAX = 1000;
/** The warm-up takes at most this share of the measured time. */
const WARM_UP_SHARE = 0.3;
/** The time limit for the warm-up. V8 optimizes single-threaded code well within it. */
const WARM_UP_MS_MAX = 2000;

export async function runCase(benchCase: BenchCase, settings: Settings, machine = describeMachine()): Promise<Row> {
  const { suite, name } = benchCase;
  const disturbance = watchMachine();
  try {
    return await withScratch(`${suite}-${name}`, settings, async (scratch) => {
      const figures = await benchCase.run({ settings, machine, scratch });
      return makeRow({ suite, name, settings, machine, disturbance: disturbance(), figures });
    });
  } catch (error) {
    return failedRow(suite, name, machine, error);
  }
}

/** Calls `use` with a function that creates empty directories, and removes them afterwards. */
export async function withScratch<T>(
  label: string,
  settings: Settings,
  use: (scratch: Context['scratch']) => Promise<T>,
): Promise<T> {
  const directories: string[] = [];
  try {
    return await use(() => {
      const directory = resolve(settings.directory, `${label}-${directories.length}`);
      rmSync(directory, { recursive: true, force: true });
      mkdirSync(directory, { recursive: true });
      directories.push(directory);
      scratchInUse.add(directory);
      return directory;
    });
  } finally {
    for (const directory of directories) {
      rmSync(directory, { recursive: true, force: true });
      scratchInUse.delete(directory);
    }
  }
}

/** Creates a benchmark workload, or returns a string that explains why the case cannot run on this host. */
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
  /** The relative margin of error of the mean time per operation, in percent. Each timed batch is one sample. */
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
  if (result.state !== 'completed') throw new Error(`The case did not complete: its state is ${result.state}.`);
  const { samplesCount, rme } = result.latency;
  return { operations, seconds: elapsedMs / 1e3, windows: samplesCount, spreadPercent: rme };
}

/**
 * Runs the workload again to measure the heap bytes that it allocates. This is separate from the timed pass, so that
 * tinybench's own allocations are not counted.
 */
async function measureAllocation(subject: Subject, timeMs: number): Promise<{ bytes: number; operations: number }> {
  const meter = new HeapMeter();
  const isAsync = subject.isAsync === true;
  const end = performance.now() + timeMs;
  let operations = 0;
  meter.start();
  do {
    // Await only if `prepare` returned a promise. Awaiting undefined would allocate a promise and inflate the
    // measurement.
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
