/**
 * Generates load from several application threads. Each calls the cluster through its own handle, opened from
 * `cluster.port()`.
 */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import type { Cluster } from '../../../src/index.ts';

const LOOK_MS = 5;

export class ThreadLoad {
  readonly #threads: Worker[];
  readonly #completed: Int32Array[] = [];

  constructor(cluster: Cluster, threads: number, inFlight: number, payload: number) {
    this.#threads = Array.from({ length: threads }, (_, name) => {
      const port = cluster.port();
      const completed = new Int32Array(new SharedArrayBuffer(4));
      this.#completed.push(completed);
      const workerData = { port, completed, payload, inFlight: Math.ceil(inFlight / threads), name };
      return new Worker(new URL('./calling-thread.js', import.meta.url), { workerData, transferList: [port] });
    });
  }

  #count(): number {
    return this.#completed.reduce((sum, completed) => sum + Atomics.load(completed, 0), 0);
  }

  /** Returns the number of calls answered within `ms`. It waits for at least one. */
  async window(ms: number): Promise<number> {
    const before = this.#count();
    const end = performance.now() + ms;
    while (performance.now() < end || this.#count() === before)
      await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
    return this.#count() - before;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#threads.map((thread) => Promise.all([once(thread, 'exit'), thread.terminate()])));
  }
}
