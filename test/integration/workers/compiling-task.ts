/** A task that returns while V8 optimizes a function in the background. That job allocates a number on the heap. */
import { runInThisContext } from 'node:vm';
import { threadId } from 'node:worker_threads';

export function run(): number {
  runInThisContext(`
    const constants = { half: 0.5 };
    const add = (x) => x + constants.half;
    %PrepareFunctionForOptimization(add); add(1.5); add(2.5);
    %OptimizeFunctionOnNextCall(add, 'concurrent'); add(3.5);`);
  return threadId;
}
