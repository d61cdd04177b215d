/** The process of one member's callers. It opens its backend, and measures on request. */
import { setTimeout as pause } from 'node:timers/promises';
import { Bench } from 'tinybench';
import { Histogram } from '../../../src/base/histogram.ts';
import type { Reading } from '../../harness/rounds.ts';
import { backToBack, runCallers } from '../../loads/callers.ts';
import { serveTasks } from '../../loads/instance-process.ts';
import { type CallName, type MemberPlan, openBackend } from './calls.ts';

/** etcd takes no more writes in one transaction. */
const BATCH = 128;

const tasks = {
  isLeader: (): Promise<boolean> => backend.isLeader(),

  /** Returns the median milliseconds of a call that runs alone, or null if the backend has no such call. */
  async time(name: CallName, iterations: number, pauseMs: number): Promise<number | null> {
    const call = backend.calls[name];
    if (call === undefined) return null;
    const warmupIterations = Math.ceil(iterations / 4);
    const bench = new Bench({ time: 0, iterations, warmupTime: 0, warmupIterations, throws: true });
    const afterEach = async (): Promise<void> => {
      await backend.cleanUp?.();
      await pause(pauseMs);
    };
    const [{ result }] = await bench.add(name, call, { async: true, afterEach }).run();
    if (result.state !== 'completed') throw new Error(`${name} did not complete: its state is ${result.state}.`);
    return result.latency.p50;
  },

  /** Keeps `inFlight` puts in flight, in batches. The latency is that of a batch. */
  async fill(inFlight: number, ms: number): Promise<Reading> {
    const callers = Math.ceil(inFlight / BATCH);
    const idle = Array.from({ length: callers }, (_, batch) =>
      Array.from({ length: BATCH }, (_, n) => `user-${batch * BATCH + n}`),
    );
    const write = async (latency: Histogram): Promise<void> => {
      const [keys, start] = [idle.pop() as string[], performance.now()];
      await backend.putMany(keys);
      latency.record(1000 * (performance.now() - start));
      idle.push(keys);
    };
    const result = await runCallers(write, backToBack(callers), ms);
    const latency = new Histogram(result.latency);
    return { perSecond: BATCH * result.perSecond, p50Us: latency.quantile(0.5), p99Us: latency.quantile(0.99) };
  },
};

export type Tasks = typeof tasks;
export type Request = [task: keyof Tasks, ...args: unknown[]];

process.on('disconnect', () => process.exit());
const backend = await openBackend(JSON.parse(process.argv[2]) as MemberPlan);
serveTasks(tasks);
