/**
 * The threads on which supervised tasks run.
 *
 *   PoolThread      a worker thread that is replaced when it dies; it runs one task, or both tasks of a node
 *   CallingThread   the opening thread, under `synod node`, which is itself supervised, and in a test cluster
 */

import type { MessagePort, Worker } from 'node:worker_threads';
import { helperFlags } from '../../platform/helper-flags.ts';
import { makeThreadPool, type ThreadPool, threadFile, transferListOf } from '../../platform/thread-pool.ts';

/** The longest wait for a task to stop at close. After that its thread is terminated. */
export const CLOSE_MS_MAX = 5000;
const HEAP_BYTES_DEFAULT = 2 ** 32;

export interface TaskThread {
  /** Registers a task. `onError` is called if the thread fails outside a task, for example while it starts. */
  join(onError: (error: unknown) => void): void;
  /**
   * Calls the `run` function of the module `entry` with a copy of `data`. A task that blocks the calling thread calls
   * `onProgress` after each progress message, which would otherwise stay queued until its start has ended.
   */
  run(entry: URL, data: { control: MessagePort }, onProgress?: () => void): Promise<void>;
  /** Terminates the thread with this id, which ends all its tasks. Resolves when it has exited. */
  terminate(id: number): Promise<unknown> | undefined;
  /** Resolves when the threads that have died are gone, so that they touch no shared memory any more. */
  reap(): Promise<unknown>;
  /** Unregisters a task, and ends the thread after the last one. `hasEnded` is false if that task still runs. */
  leave(hasEnded: boolean): Promise<void>;
}

export interface ThreadOptions {
  tasks?: number;
  heapBytes?: number | undefined;
  /** True if the thread needs none of the application's preloads. */
  isHelper?: boolean;
}

export class PoolThread implements TaskThread {
  readonly #pool: ThreadPool;
  /** The pool's threads that have not exited yet, by thread id, including those that the pool has discarded. */
  readonly #threads = new Map<number, Worker>();
  #tasks = 0;

  /** `entry` is loaded as soon as the thread starts. */
  constructor(entry: URL, { tasks = 1, heapBytes = HEAP_BYTES_DEFAULT, isHelper = false }: ThreadOptions) {
    this.#pool = makeThreadPool({
      ...(isHelper && helperFlags()),
      filename: threadFile(entry),
      minThreads: 1,
      maxThreads: 1,
      concurrentTasksPerWorker: tasks,
      atomics: 'disabled',
      recordTiming: false,
      closeTimeout: CLOSE_MS_MAX,
      resourceLimits: { maxOldGenerationSizeMb: Math.ceil(heapBytes / 2 ** 20) },
    });
    this.#pool.on('workerCreate', () => this.#noteThreads());
  }

  /** Calls the `preload` function of each module, before any task has joined. */
  preload(entries: readonly URL[], data: object): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#pool.on('error', reject);
      const loads = entries.map((entry) => this.#pool.run(data, { filename: threadFile(entry), name: 'preload' }));
      Promise.all(loads).then(resolve, reject);
    });
  }

  /** Ends a thread that no task has joined. */
  discard(): Promise<void> {
    return this.#pool.destroy();
  }

  join(onError: (error: unknown) => void): void {
    this.#tasks += 1;
    this.#pool.on('error', onError);
  }

  run(entry: URL, data: { control: MessagePort }): Promise<void> {
    return this.#pool.run(data, {
      filename: threadFile(entry),
      name: 'run',
      transferList: transferListOf(data.control),
    });
  }

  async terminate(id: number): Promise<void> {
    this.#noteThreads();
    await this.#threads.get(id)?.terminate();
  }

  reap(): Promise<unknown> {
    const discarded = [...this.#threads.values()].filter((thread) => !this.#pool.threads.includes(thread));
    return terminateAll(discarded);
  }

  async leave(hasEnded: boolean): Promise<void> {
    this.#tasks -= 1;
    if (this.#tasks === 0) await (hasEnded ? this.#pool.close({ force: true }) : this.#pool.destroy());
    else if (!hasEnded) await terminateAll(this.#pool.threads);
  }

  #noteThreads(): void {
    for (const thread of this.#pool.threads) {
      const id = thread.threadId;
      if (id < 0 || this.#threads.has(id)) continue;
      this.#threads.set(id, thread);
      thread.once('exit', () => this.#threads.delete(id));
    }
  }
}

async function terminateAll(threads: readonly Worker[]): Promise<void> {
  await Promise.all(threads.map((thread) => thread.terminate()));
}

/** Its tasks need no terminating: while the supervisor runs, they do not, and they stop at their next iteration. */
export class CallingThread implements TaskThread {
  readonly #uncopied: object;

  /** `uncopied` is added to the data of each task as it is. */
  constructor(uncopied: object = {}) {
    this.#uncopied = uncopied;
  }

  join(): void {}

  async run(entry: URL, data: { control: MessagePort }, onProgress?: () => void): Promise<void> {
    const copy = { ...structuredClone(data, { transfer: [data.control] }), ...this.#uncopied, onProgress };
    const task = (await import(entry.href)) as { run(data: unknown): Promise<void> };
    await task.run(copy);
  }

  terminate(): undefined {}

  async reap(): Promise<void> {}

  async leave(): Promise<void> {}
}
