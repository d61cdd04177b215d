/**
 * Measures the speed of a simulation, and where its time goes. CPU time is measured as well as wall-clock time, because
 * other load on the machine distorts only the latter.
 *
 *   Stopwatch: times the parts of one tick in every SAMPLE       CpuMeter: user and system time of this process
 */
import { PerformanceObserver, performance } from 'node:perf_hooks';

const SAMPLE = 16;
/** A tick is ten virtual milliseconds. */
export const TICKS_PER_SECOND = 100;

/** Names of the parts of a tick. */
export type Part = 'faults' | 'recoveries' | 'turns' | 'time' | 'checks';

/** Milliseconds per part of the timed ticks. */
export type PartTimes = Record<Part, number>;

export const NO_TIMES: PartTimes = { faults: 0, recoveries: 0, turns: 0, time: 0, checks: 0 };

export class Stopwatch {
  readonly times: PartTimes = { ...NO_TIMES };
  #isOn = false;
  #last = 0;

  /** Called at the start of a tick. Starts timing if the tick is sampled. */
  begin(tick: number): void {
    this.#isOn = tick % SAMPLE === 0;
    if (this.#isOn) this.#last = performance.now();
  }

  /** Adds the time since the previous call to `part`. */
  lap(part: Part): void {
    if (!this.#isOn) return;
    const now = performance.now();
    this.times[part] += now - this.#last;
    this.#last = now;
  }
}

/** Measures the CPU time of this process, and the time spent in garbage collection. */
export class CpuMeter {
  readonly #started = performance.now();
  readonly #cpu = process.cpuUsage();
  readonly #observer: PerformanceObserver;
  #garbageMs = 0;

  constructor() {
    this.#observer = new PerformanceObserver((list) => {
      for (const { duration } of list.getEntries()) this.#garbageMs += duration;
    });
    this.#observer.observe({ entryTypes: ['gc'] });
  }

  get seconds(): number {
    return (performance.now() - this.#started) / 1000;
  }

  get cpuSeconds(): number {
    const { user, system } = process.cpuUsage(this.#cpu);
    return (user + system) / 1e6;
  }

  /**
   * Returns the fraction of the time spent in garbage collection. It yields to the event loop first, so that the
   * observer receives its entries.
   */
  async garbageShare(): Promise<number> {
    await new Promise(setImmediate);
    for (const { duration } of this.#observer.takeRecords()) this.#garbageMs += duration;
    return this.#garbageMs / 1000 / Math.max(this.seconds, 1e-9);
  }

  close(): void {
    this.#observer.disconnect();
  }
}

/** Computes the speed figures for a simulation's report. */
export function speedOf(ticks: number, events: number, seconds: number, cpuSeconds: number): Record<string, number> {
  return {
    ticksPerSecond: Math.round(ticks / seconds),
    eventsPerSecond: Math.round(events / seconds),
    timesRealTime: Math.round(ticks / TICKS_PER_SECOND / seconds),
    cpuSeconds: Number(cpuSeconds.toFixed(1)),
    eventsPerCpuSecond: Math.round(events / cpuSeconds),
    timesRealTimePerCore: Math.round(ticks / TICKS_PER_SECOND / cpuSeconds),
  };
}

/** Describes the share of time of each part, largest first: `turns 46 %, recoveries 33 %, …; garbage 15 % of all`. */
export function describeBound(times: PartTimes, garbageShare: number): string {
  const sum = Math.max(
    Object.values(times).reduce((all, ms) => all + ms, 0),
    1e-9,
  );
  const parts = (Object.entries(times) as [Part, number][])
    .sort(([, a], [, b]) => b - a)
    .map(([part, ms]) => `${part} ${Math.round((100 * ms) / sum)} %`);
  return `${parts.join(', ')}; garbage ${Math.round(100 * garbageShare)} % of all`;
}
