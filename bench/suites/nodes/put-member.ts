/** The process of an embedded node whose callers put without a pause. It counts their successes per step of the clock. */
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import type { NodeOptions } from '../../../src/index.ts';
import { serveTasks } from '../../loads/instance-process.ts';
import type { Build } from '../calls/setup.ts';

export interface MemberPlan {
  /** The URL of a build's folder. */
  dist: string;
  index: number;
  /** The port at which this node reaches each member, and its own. */
  ports: number[];
  directory: string;
  options: NodeOptions;
  keys: number;
  valueBytes: number;
  stepMs: number;
  /** The number of cores that the node is told it has. */
  claimedCores?: number;
}

const READY_MS_MAX = 120_000;

const tasks = {
  ready: (): Promise<void> => node.ready(READY_MS_MAX),
  close: (): Promise<void> => node.close(),
  shards: () => node.status().shards.map(({ ballot, leader }) => ({ ballot, leader })),

  /** The callers run until the process ends. A failed put ends it, and so fails the case. */
  startCallers(callers: number): void {
    const [store, value] = [kv(node), Buffer.alloc(plan.valueBytes, 'v').toString()];
    let started = 0;
    const call = async (): Promise<void> => {
      for (;;) {
        await store.put(`key-${(7919 * started++ + plan.index) % plan.keys}`, value, { timeout: READY_MS_MAX });
        const step = Math.floor(Date.now() / plan.stepMs);
        done.set(step, (done.get(step) ?? 0) + 1);
      }
    };
    for (let caller = 0; caller < callers; caller++) void call();
  },

  /** Returns the successes in each step from `first` up to `end`. */
  counts: (first: number, end: number): number[] =>
    Array.from({ length: end - first }, (_, at) => done.get(first + at) ?? 0),
};

export type Tasks = typeof tasks;

process.on('disconnect', () => process.exit());
const plan: MemberPlan = JSON.parse(process.argv[2]);
const done = new Map<number, number>();
const { claimedCores } = plan;
if (claimedCores !== undefined) {
  os.availableParallelism = () => claimedCores;
  syncBuiltinESMExports();
}
const { kv, openNode }: Build = await import(new URL('src/index.js', plan.dist).href);
const node = await openNode({
  id: plan.index + 1,
  members: plan.ports.map((port, at) => `${at + 1}@127.0.0.1:${port}`),
  directory: plan.directory,
  bootstrap: true,
  transport: 'tcp',
  workers: 1,
  ...plan.options,
});
serveTasks(tasks);
