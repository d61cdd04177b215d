/** A process of the suite `cold`. Its callers use the node that it embeds, or PostgreSQL. */
import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises';
import { Prng } from '../../../src/base/prng.ts';
import type { NodeOptions } from '../../../src/index.ts';
import { type NodePlace, openEmbeddedNode } from '../../loads/embedded-node.ts';
import { serveTasks } from '../../loads/instance-process.ts';
import { scratchPaths, uncache } from './page-cache.ts';
import { postgresLedger } from './postgres-records.ts';
import { BATCH, type Kind, type Records, TENANTS, tenantOf } from './records.ts';
import { documentsAt, ledgerAt } from './synod-records.ts';

export interface NodePlan extends NodePlace {
  kind: Kind;
  dist: string;
  options: NodeOptions;
}

export type InstancePlan = NodePlan | { index: number; postgresPort: number };
export type CallerTasks = ReturnType<typeof callerTasks>;
export type NodeTasks = Awaited<ReturnType<typeof nodeTasks>>;

const LOOK_MS = 50;
const prng = new Prng(1);

/** Makes `count` calls, `callers` at a time, and returns their seconds. */
async function time(count: number, callers: number, call: (n: number) => Promise<unknown>): Promise<number> {
  const start = performance.now();
  let next = 0;
  const callInTurn = async (): Promise<void> => {
    for (; next < count; await nextTurn()) await call(next++);
  };
  await Promise.all(Array.from({ length: callers }, callInTurn));
  return (performance.now() - start) / 1000;
}

function callerTasks(records: Records) {
  const check = async (number: number): Promise<void> => {
    if (!(await records.has(number))) throw new Error(`The record ${number} is missing or wrong.`);
  };
  return {
    /** Both bounds are multiples of BATCH. */
    append: (from: number, to: number) => time((to - from) / BATCH, TENANTS, (n) => records.append(from + n * BATCH)),
    read: (stored: number, count: number, callers: number) => time(count, callers, () => check(prng.range(0, stored))),
    count: () => records.count(),
  };
}

async function nodeTasks(plan: NodePlan) {
  const { build, node } = await openEmbeddedNode(plan.dist, plan, plan.options);
  const records = plan.kind === 'ledger' ? ledgerAt(node) : documentsAt(node, build);
  return {
    ...callerTasks(records),
    list: (limit: number) => records.list(limit),
    /** The numbers belong to one tenant, so that one command can read them all. */
    callWidely(stored: number, width: number) {
      const numbers = Iterator.from({ next: () => ({ value: prng.range(0, stored) }) });
      const chosen = numbers.filter((number) => tenantOf(number) === 0).take(width);
      return time(1, 1, () => records.callWidely(chosen.toArray()));
    },
    uncache: () => uncache(scratchPaths()),
    async awaitIndexes(): Promise<void> {
      while (node.status().shards.some(({ indexes }) => indexes?.isBuilding)) await pause(LOOK_MS);
    },
    usage() {
      const { memory, shards } = node.status();
      const [{ userCPUTime, systemCPUTime, maxRSS }, callers] = [process.resourceUsage(), process.threadCpuUsage()];
      const cpuUs = userCPUTime + systemCPUTime;
      const elections = shards.reduce((sum, shard) => sum + shard.elections, 0);
      return { ...memory, cpuUs, engineUs: cpuUs - callers.user - callers.system, peakBytes: 1024 * maxRSS, elections };
    },
    close: (): Promise<void> => node.close(),
  };
}

process.on('disconnect', () => process.exit());
const plan: InstancePlan = JSON.parse(process.argv[2]);
serveTasks('postgresPort' in plan ? callerTasks(postgresLedger(plan.postgresPort)) : await nodeTasks(plan));
