/**
 * Keeps the termination of a worker thread from aborting the process on Node.js 20.
 *
 * Node.js removes the thread's task queue before V8 has waited for the thread's background compiler jobs. If such a job
 * allocates while the heap is near its limit, V8 posts an incremental marking task to that queue, and an assertion
 * fails. These tasks are therefore off while threads end. Meanwhile, marking still advances with allocation.
 */
import { setFlagsFromString } from 'node:v8';

/** From V8 12 on, the heap keeps its own reference to the queue. */
const IS_AFFECTED = Number.parseInt(process.versions.v8, 10) < 12;

let ending = 0;

/** Calls `end`, which terminates threads and resolves when they have exited. */
export async function endThreads(end: () => Promise<unknown> | undefined): Promise<void> {
  ending += 1;
  if (IS_AFFECTED && ending === 1) setFlagsFromString('--no-incremental-marking-task');
  try {
    await end();
  } finally {
    ending -= 1;
    if (IS_AFFECTED && ending === 0) setFlagsFromString('--incremental-marking-task');
  }
}
