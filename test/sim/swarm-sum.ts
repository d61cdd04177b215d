/**
 * Sums up the results of many simulator runs. They fail on a violation, if a run chose no value, or if some fault class
 * never occurred.
 */
import { type FileCoverage, mergeCoverage, percentOf } from './coverage.ts';
import { FaultCounts } from './fault-counts.ts';
import { describeBound, NO_TIMES, type Part, speedOf, TICKS_PER_SECOND } from './speed.ts';
import type { JobReport } from './swarm-job.ts';

/** A smaller swarm can miss a rare class of faults by chance. */
export const RUNS_FOR_EVERY_FAULT = 400;

export class SwarmSum {
  /** The fault classes that the shape of the runs rules out. */
  impossibleFaults: readonly string[] = [];
  readonly violations: string[] = [];
  readonly coverage: FileCoverage[] = [];
  readonly #faults = new FaultCounts();
  readonly #sum = { runs: 0, ticks: 0, events: 0, slotsChosen: 0, acknowledged: 0, elections: 0, judgements: 0 };
  readonly #times = { ...NO_TIMES };
  #emptyRuns = 0;
  #changedRuns = 0;
  #leastFaults = Number.POSITIVE_INFINITY;
  #cpuSeconds = 0;
  #garbageSeconds = 0;

  add(run: JobReport): void {
    const sum = this.#sum;
    sum.runs += 1;
    sum.ticks += run.ticks;
    sum.events += run.events;
    sum.slotsChosen += run.chosen;
    sum.acknowledged += run.acknowledged;
    sum.elections += run.elections;
    sum.judgements += run.judgements;
    if (run.chosen === 0) this.#emptyRuns += 1;
    if (run.counts.reconfiguration > 0) this.#changedRuns += 1;
    if (run.violation !== '') this.violations.push(`seed ${run.seed}: ${run.violation}`);
    const struck = new FaultCounts();
    struck.add(run.counts);
    this.#leastFaults = Math.min(this.#leastFaults, struck.total);
    this.#faults.add(run.counts);
    this.#cpuSeconds += run.cpuSeconds;
    this.#garbageSeconds += run.cpuSeconds * run.garbageShare;
    for (const part of Object.keys(NO_TIMES) as Part[]) this.#times[part] += run.times[part];
  }

  /** The names of the fault classes that never occurred. */
  get missedFaults(): string[] {
    return Object.entries(this.#faults)
      .filter(([name, count]) => count === 0 && !this.#faults.isReport(name) && !this.impossibleFaults.includes(name))
      .map(([name]) => name);
  }

  /** The reasons why the swarm fails, one per line. It is empty if the swarm passes. */
  get failures(): string[] {
    const failures = [...this.violations];
    if (this.#sum.runs === 0) failures.push('no seed ran');
    if (this.#emptyRuns > 0) failures.push(`${this.#emptyRuns} runs chose nothing`);
    if (this.#sum.runs >= RUNS_FOR_EVERY_FAULT && this.missedFaults.length > 0)
      failures.push(`fault classes that never struck: ${this.missedFaults.join(', ')}`);
    return failures;
  }

  get passed(): number {
    return this.#sum.runs - this.violations.length;
  }

  /** Returns the statistics for the swarm's report. */
  figures(seconds: number): Record<string, unknown> {
    const { ticks, events, acknowledged } = this.#sum;
    const files = mergeCoverage(this.coverage);
    const missed = files.filter((file) => file.missed.length > 0).map((file) => [file.file, file.missed]);
    return {
      ...this.#sum,
      violations: this.violations.length,
      emptyRuns: this.#emptyRuns,
      leastFaults: this.#leastFaults,
      snapshots: this.#faults.snapshot,
      runsWithChange: this.#changedRuns,
      reconfigurations: this.#faults.reconfiguration,
      commandsPerVirtualSecond: Math.round((10 * TICKS_PER_SECOND * acknowledged) / ticks) / 10,
      virtualHours: Number((ticks / TICKS_PER_SECOND / 3600).toFixed(2)),
      ...speedOf(ticks, events, seconds, this.#cpuSeconds),
      boundBy: describeBound(this.#times, this.#garbageSeconds / this.#cpuSeconds),
      faults: this.#faults,
      missedFaults: this.missedFaults,
      ...(files.length > 0 && { paxosLinesPercent: percentOf(files), paxosLinesMissed: Object.fromEntries(missed) }),
    };
  }
}
