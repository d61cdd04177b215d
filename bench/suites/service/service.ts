/** Starts the three processes of a service, and combines their results of a round. */
import { Histogram } from '../../../src/base/histogram.ts';
import { freePorts } from '../../../test/support/node-process.ts';
import type { Context } from '../../harness/harness.ts';
import type { Reading, Round } from '../../harness/rounds.ts';
import { startInstance } from '../../loads/instance-process.ts';
import { startRedis } from '../../peers/redis.ts';
import type { Closers } from '../calls/setup.ts';
import type { InstancePlan } from './backends.ts';
import { INSTANCES, type Load } from './cases.ts';
import type { RoundRequest, RoundResult } from './instance.ts';

/** Returns a function that creates each load of the service. */
export async function openService(
  plan: Omit<InstancePlan, 'index' | 'ports' | 'directory'>,
  scratch: Context['scratch'],
  stack: Closers,
): Promise<(load: Load) => Round> {
  const server = plan.side.kind === 'redis' ? await startRedis(scratch()) : undefined;
  if (server !== undefined) stack.push(server.stop);
  const ports = server === undefined ? await freePorts(INSTANCES) : [Number(server.port)];
  const instances = await Promise.all(
    Array.from({ length: INSTANCES }, (_, index) => {
      const own: InstancePlan = { ...plan, index, ports, directory: scratch() };
      return startInstance<RoundRequest, RoundResult>(new URL('./instance.js', import.meta.url), own, stack);
    }),
  );
  return (load) => async (ms) => combine(await Promise.all(instances.map((run) => run({ load, ms }))));
}

export function combine(results: readonly RoundResult[]): Reading {
  const total = (field: 'calls' | 'perSecond' | 'cpuUs'): number => results.reduce((sum, one) => sum + one[field], 0);
  const quantiles = (q: number): number[] =>
    results.map(({ latency }) => new Histogram(latency).quantile(q)).sort((a, b) => a - b);
  // Merging the histograms would let the leader's many fast calls hide the latency at the followers.
  return {
    perSecond: total('perSecond'),
    p50Us: quantiles(0.5)[results.length >> 1],
    p99Us: Math.max(...quantiles(0.99)),
    cpuUs: total('cpuUs') / total('calls'),
    slowestPerSecond: Math.min(...results.map(({ perSecond }) => perSecond)),
  };
}
