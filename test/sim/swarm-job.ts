/**
 * One child process of a swarm, a parallel run of many simulator seeds. It runs its share of the seeds and reports each
 * result.
 */
import { CoverageMeter, type FileCoverage } from './coverage.ts';
import type { FaultCounts } from './fault-counts.ts';
import { Simulator } from './simulator.ts';
import { CpuMeter, type PartTimes } from './speed.ts';
import { type FixedShape, swarmShape } from './swarm-shape.ts';

export interface JobTask extends FixedShape {
  first: number;
  step: number;
  count: number;
  milliseconds: number;
  ticks: number;
  /** 1 to measure which lines of the core are executed, and 0 otherwise. */
  coverage: number;
}

export interface JobReport {
  seed: number;
  violation: string;
  ticks: number;
  events: number;
  chosen: number;
  acknowledged: number;
  elections: number;
  counts: FaultCounts;
  /** The number of keys whose history was checked for linearizability by values and times alone. */
  judgements: number;
  /** The CPU time of the run, and its breakdown by part of a tick and garbage collection. */
  cpuSeconds: number;
  times: PartTimes;
  garbageShare: number;
}

/** Sent once, at the end of a job that measured coverage. */
export interface CoverageReport {
  coverage: FileCoverage[];
}

const given = JSON.parse(process.argv[2] as string) as Record<keyof JobTask, string | number>;
const task: JobTask = {
  first: Number(given.first),
  step: Number(given.step),
  count: Number(given.count),
  milliseconds: Number(given.milliseconds),
  ticks: Number(given.ticks),
  replicas: Number(given.replicas),
  clients: Number(given.clients),
  groups: Number(given.groups),
  changes: Number(given.changes),
  grants: Number(given.grants),
  notices: Number(given.notices),
  coverage: Number(given.coverage),
};

const meter = new CoverageMeter();
if (task.coverage === 1) meter.start();

// Exit if the parent process is gone, because nothing would read the results.
process.on('disconnect', () => process.exit());

const end = performance.now() + task.milliseconds;
for (let n = 0; n < task.count && performance.now() < end; n++) {
  const seed = task.first + n * task.step;
  const cost = new CpuMeter();
  const simulator = new Simulator({
    seed,
    ticks: task.ticks,
    ...swarmShape(seed, task),
    swarm: true,
  });
  const result = simulator.run();
  const { violation, ticks, events, chosen, acknowledged, elections, counts, judgements } = result;
  const report: JobReport = {
    seed,
    violation,
    ticks,
    events,
    chosen,
    acknowledged,
    elections,
    counts,
    judgements,
    cpuSeconds: cost.cpuSeconds,
    times: simulator.times,
    garbageShare: await cost.garbageShare(),
  };
  cost.close();
  await send(report);
}
if (task.coverage === 1) await send({ coverage: meter.take('src/paxos/') });
process.disconnect?.();

function send(message: JobReport | CoverageReport): Promise<unknown> {
  return new Promise((resolve) => {
    process.send?.(message, undefined, {}, resolve);
  });
}
