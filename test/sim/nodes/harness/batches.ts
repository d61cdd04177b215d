/**
 * Runs many seeds in child processes that are tuned for them. A seed that kills or blocks its process counts as a
 * failure, and the run goes on. This file is also the entry point of a child that plays stories.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { type NodesResult, simulateNodes } from './simulate.ts';
import type { StoryOptions } from './story.ts';

const SELF = fileURLToPath(import.meta.url);
/** All nodes die at the end of a story. V8 would then discard the code that it has optimized for their objects. */
const V8_FLAGS = ['--retain-maps-for-n-gc=1000000', '--no-flush-bytecode', '--no-allocation-site-pretenuring'];
/** Optimized code still dies with the closures that it has inlined, so less of it is made. */
const COMPILER_FLAGS = ['--max-inlined-bytecode-size-cumulative=200'];
const HEAP_FLAGS = ['--single-threaded-gc', '--max-semi-space-size=32', '--min-semi-space-size=32'];
/**
 * By default, glibc raises this threshold whenever a large buffer is freed. It then takes the nodes' large and mostly
 * untouched buffers from its heap, must clear them, and never returns their pages.
 */
const MALLOC = { MALLOC_MMAP_THRESHOLD_: `${1 << 16}`, MALLOC_TRIM_THRESHOLD_: `${1 << 26}` };

/** A process is replaced after this many seeds, because it grows by about 8 MiB with each, and each core runs one. */
const SEEDS_PER_PROCESS = 150;
/** A process that reports no result for this long is in an endless loop. */
const SILENCE_MS = 600_000;

/** The seeds from `from` up to, but not including, `end`, in steps of `step`. */
interface Batch {
  from: number;
  end: number;
  step: number;
  options: StoryOptions;
  /** Otherwise only a failure comes with its trace. */
  hasTraces: boolean;
}

export type BatchResult = NodesResult & { residentBytes?: number; cpuMs?: number };

function crashOf(seed: number, cause: string | number): NodesResult {
  const violation = `0.000 s: the simulator's process has ended with ${cause}`;
  return { seed, violation, virtualMs: 0, events: 0, counts: {}, trace: [], summary: [], parts: [], pairs: {} };
}

/** Passes each result to `onResult`, which returns false to stop. Another `program` must call `serveBatch`. */
export async function simulateInBatches(
  from: number,
  count: number,
  onResult: (result: BatchResult) => boolean,
  options: StoryOptions,
  { jobs = 1, hasTraces = false, program = SELF } = {},
): Promise<void> {
  let isStopped = false;
  const work = async (batch: Batch): Promise<void> => {
    while (batch.from < batch.end && !isStopped) {
      const execArgv = [...process.execArgv, ...V8_FLAGS, ...COMPILER_FLAGS, ...HEAP_FLAGS];
      const end = Math.min(batch.end, batch.from + SEEDS_PER_PROCESS * batch.step);
      const child = fork(program, [JSON.stringify({ ...batch, end })], {
        execArgv,
        env: { ...process.env, ...MALLOC },
      });
      const watchdog = setTimeout(() => child.kill('SIGKILL'), SILENCE_MS);
      const report = (result: NodesResult): void => {
        watchdog.refresh();
        batch.from += batch.step;
        isStopped ||= !onResult(result);
        if (isStopped) child.kill();
      };
      const [code, signal] = await once(child.on('message', report), 'close');
      if (batch.from < end) report(crashOf(batch.from, signal ?? code));
      clearTimeout(watchdog);
    }
  };
  const batchOf = (_: unknown, job: number) => ({
    from: from + job,
    end: from + count,
    step: jobs,
    options,
    hasTraces,
  });
  await Promise.all(Array.from({ length: jobs }, batchOf).map(work));
}

function* seedsOf({ from, end, step }: Batch): Iterable<number> {
  for (let seed = from; seed < end; seed += step) yield seed;
}

/** Runs the batch that the parent has passed, and ends the process. */
export async function serveBatch(
  simulate: (
    seeds: Iterable<number>,
    onResult: (result: NodesResult) => boolean,
    options: StoryOptions,
  ) => Promise<void>,
): Promise<void> {
  const batch = JSON.parse(process.argv[2]) as Batch;
  let sent: Promise<unknown> | undefined;
  let usedMs = 0;
  // The simulator replaces this function.
  const { cpuUsage } = process;
  const send = (result: NodesResult): boolean => {
    const { user, system } = cpuUsage();
    const trace = batch.hasTraces || result.violation !== '' ? result.trace : [];
    const cpuMs = (user + system) / 1000 - usedMs;
    const message: BatchResult = { ...result, trace, cpuMs, residentBytes: process.memoryUsage.rss() };
    usedMs += cpuMs;
    sent = new Promise((resolve) => process.send?.(message, resolve));
    return process.connected;
  };
  await simulate(seedsOf(batch), send, batch.options);
  await sent;
  process.exit(0);
}

if (process.argv[1] === SELF) await serveBatch(simulateNodes);
