/**
 * Measures what a moderate load costs the host: the CPU time of a timer that makes two puts each millisecond. The floor
 * is the same timer with one durable 4 KiB write per replica instead.
 */
import { closeSync, openSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Histogram } from '../../../src/base/histogram.ts';
import { LOG_BLOCK_BYTES } from '../../../src/base/limits.ts';
import { alignedMemory } from '../../../src/platform/memory/aligned-memory.ts';
import { allowsDirect, FILE_BYTES, zeroFill } from '../../floors/raw-medium.ts';
import { durableFlags } from '../../floors/write-thread.ts';
import type { Measure } from '../../harness/compare.ts';
import type { Context } from '../../harness/harness.ts';
import { threadTimes } from '../../harness/thread-time.ts';
import type { Call } from './load.ts';
import { buildsOf, type Closers, inRounds, keysOf, openStore, textOf } from './setup.ts';
import type { CallsCase } from './store-cases.ts';

const PUTS_PER_FIRING = 2;

export const moderateLoad: CallsCase = async (context, stack) => {
  const { settings } = context;
  const [{ at }, value] = [keysOf(settings.keys), textOf(settings.payload)];
  const latencies: Histogram[] = [];
  const measures: Measure[] = [];
  for (const build of await buildsOf(settings)) {
    const store = await openStore(context, stack, build);
    latencies.push(new Histogram());
    measures.push(timedPuts((n) => store.put(at(n), value), latencies[latencies.length - 1]));
  }
  const figures = await inRounds(settings, measures, { floor: durableWrites(context, stack) }, 'CpuUs');
  const [p50Us, baseP50Us] = latencies.map((latency) => latency.quantile(0.5));
  return { inFlight: PUTS_PER_FIRING, ...figures, p50Us, ...(baseP50Us !== undefined && { baseP50Us }) };
};

function timedPuts(put: Call, latency: Histogram): Measure {
  let count = 0;
  const errors: unknown[] = [];
  const fire = (): void => {
    for (let i = 0; i < PUTS_PER_FIRING; i++) {
      const start = performance.now();
      (put(count++) as Promise<unknown>).then(
        () => latency.record(1000 * (performance.now() - start)),
        (error) => errors.push(error),
      );
    }
  };
  return async (ms) => {
    const cpuUs = await cpuPerFiring(fire, ms, processUs);
    if (errors.length > 0) throw errors[0];
    return cpuUs;
  };
}

function durableWrites({ settings, scratch }: Context, stack: Closers): Measure {
  const directory = scratch();
  const files = Array.from({ length: settings.replicas }, (_, index) => {
    const path = join(directory, `floor-${index}`);
    zeroFill(path);
    const fd = openSync(path, durableFlags(allowsDirect(path)));
    stack.push(() => closeSync(fd));
    return fd;
  });
  const block = new Uint8Array(alignedMemory(LOG_BLOCK_BYTES), 0, LOG_BLOCK_BYTES).fill(0x5a);
  let offset = 0;
  const fire = (): void => {
    for (const fd of files) writeSync(fd, block, 0, LOG_BLOCK_BYTES, offset);
    offset = (offset + LOG_BLOCK_BYTES) % FILE_BYTES;
  };
  // The idle cluster's threads must not count toward the floor.
  return (ms) => cpuPerFiring(fire, ms, mainThreadUs);
}

function processUs(): number {
  const { user, system } = process.cpuUsage();
  return user + system;
}

function mainThreadUs(): number {
  const ns = threadTimes().get(process.pid);
  return ns === undefined ? processUs() : ns / 1000;
}

/** Calls `fire` every millisecond for `ms`, and returns the microseconds of CPU time per call. */
async function cpuPerFiring(fire: () => void, ms: number, cpuUs: () => number): Promise<number> {
  let firings = 0;
  const before = cpuUs();
  const timer = setInterval(() => {
    firings += 1;
    fire();
  }, 1);
  await delay(Math.max(ms, 2));
  clearInterval(timer);
  return (cpuUs() - before) / firings;
}
