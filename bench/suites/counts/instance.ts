/** A node with callers of its own, which counts what it does between the tasks `begin` and `end`. */
import { setTimeout as pause } from 'node:timers/promises';
import { HeapMeter } from '../../../src/platform/allocation-meter.ts';
import { serveTasks } from '../../loads/instance-process.ts';
import type { CallersPlan } from '../replicated/backend.ts';
import { Callers } from '../replicated/callers.ts';
import { leadsAllShards, openSynod } from '../replicated/synod-backend.ts';
import { INSTANCES } from '../service/cases.ts';
import { countCalls } from './call-counter.ts';
import { type Counts, countsOfCalls } from './counts.ts';

process.on('disconnect', () => process.exit());
const plan: CallersPlan = JSON.parse(process.argv[2]);
if (plan.side.system !== 'synod') throw new Error(`Only Synod can be counted, and not ${plan.side.system}.`);
const takeCalls = await countCalls(plan.side.dist);
const backend = await openSynod(plan, plan.side);
const { node } = backend;
const callers = new Callers(plan, backend);
await callers.fill();

const heap = new HeapMeter();
const switches = (): number => process.resourceUsage().voluntaryContextSwitches;
let switchesBefore = 0;

const tasks = {
  /** Returns the number of commands. A single caller runs at the leader. */
  async round(count: number, ms: number): Promise<number> {
    if (count === 1 && !leadsAllShards(node)) return pause(ms, 0);
    return (await callers.round(Math.max(count, INSTANCES), ms)).calls;
  },

  /** Taking the coverage allocates, so it stays outside the measurement of the heaps. */
  async begin(): Promise<void> {
    await takeCalls();
    await node.measureAllocation('start');
    heap.start();
    switchesBefore = switches();
  },

  async end(): Promise<{ isLeader: boolean; counts: Counts }> {
    const own = { contextSwitches: switches() - switchesBefore, callerBytes: heap.stop() };
    const workerBytes = (await node.measureAllocation('stop')).reduce((sum, { bytes }) => sum + bytes, 0);
    return { counts: { ...countsOfCalls(await takeCalls()), ...own, workerBytes }, isLeader: leadsAllShards(node) };
  },
};
export type Tasks = typeof tasks;
serveTasks(tasks);
