/** How tasks share the iterations of the event loop, on a clock that only their work advances. */
import { setImmediate as turn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LoopBudget } from '../../../../src/server/http/loop-budget.ts';
import { VirtualTimers } from '../../../support/virtual-timers.ts';

const test = suite('server/http/loop-budget');

test('tasks take turns, and together stay within the slice of each iteration', async () => {
  using time = new VirtualTimers();
  const budget = new LoopBudget(3);
  const steps: number[] = [];
  const work = async (task: number): Promise<void> => {
    await turn();
    for (let step = 0; step < 6; step++) {
      const wait = budget.turn();
      if (wait !== undefined) await wait;
      time.nowMs += 1;
      steps.push(task);
      await undefined;
    }
  };
  const tasks = Array.from({ length: 50 }, (_, task) => work(task));
  let longestMs = 0;
  while (steps.length < 300) {
    const beforeMs = time.nowMs;
    await turn();
    longestMs = Math.max(longestMs, time.nowMs - beforeMs);
  }
  await Promise.all(tasks);
  assert.is(longestMs, 3);
  assert.is(new Set(steps.slice(0, 160)).size, 50, 'no task waits until the others have ended');
});

/** Runs tasks with a backlog on a thread that blocks for `blockMs` per iteration. Returns each iteration's steps. */
async function stepsOnBusyThread(blockMs: number, budgets: LoopBudget[]): Promise<number[][]> {
  using time = new VirtualTimers();
  const iterations: number[][] = [[]];
  const work = async (task: number): Promise<void> => {
    while (iterations.length <= 12) {
      await budgets[task % budgets.length].turn();
      time.nowMs += 1;
      iterations.at(-1)?.push(task);
    }
  };
  const tasks = Array.from({ length: 20 }, (_, task) => work(task));
  while (iterations.length <= 12) {
    await turn();
    time.nowMs += blockMs;
    iterations.push([]);
  }
  await Promise.all(tasks);
  return iterations.slice(2, 12);
}

test('on a thread that seldom yields, the slice grows, and every task with a backlog gets a part of it', async () => {
  for (const steps of await stepsOnBusyThread(250, [new LoopBudget(3)]))
    assert.equal([steps.length, new Set(steps).size], [100, 20]);
});

test("two budgets do not lengthen each other's slices without end", async () => {
  for (const steps of await stepsOnBusyThread(10, [new LoopBudget(3), new LoopBudget(3)]))
    assert.ok(steps.length <= 24);
});

test.run();
