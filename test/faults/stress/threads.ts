/**
 * Runs stress tests on real threads. A test file starts itself in one worker per task, and collects the results. A
 * stalled thread fails on its own, because `Patience` limits its consecutive idle steps rather than its time.
 */
import { Worker } from 'node:worker_threads';

/** Starts one thread of `url` per task and waits for all results; the first failure ends the other threads. */
export async function runThreads<Result>(url: string, tasks: readonly object[]): Promise<Result[]> {
  const workers = tasks.map((task) => new Worker(new URL(url), { workerData: task }));
  const results = workers.map(
    (worker) =>
      new Promise<Result>((resolve, reject) => {
        worker.once('message', resolve);
        worker.once('error', reject);
        worker.once('exit', () => reject(new Error('a thread ended without a result')));
      }),
  );
  try {
    return await Promise.all(results);
  } finally {
    await Promise.all(workers.map((worker) => worker.terminate()));
  }
}

const SPINS = 100;
const IDLE_STEPS_MAX = 60_000;

/** The back-off of an idle thread: a few spins, and then short waits that yield the CPU. */
export class Patience {
  private readonly nobodyStoresHere = new Int32Array(new SharedArrayBuffer(4));
  private steps = 0;

  progress(): void {
    this.steps = 0;
  }

  idle(): void {
    this.steps += 1;
    if (this.steps > IDLE_STEPS_MAX) throw new Error('the other thread stands still');
    if (this.steps > SPINS) Atomics.wait(this.nobodyStoresHere, 0, 0, 0.2);
  }
}
