/**
 * Syncs, verifies and renames snapshot files, one at a time. This is slow, so it runs on a separate thread, where it
 * delays no command.
 */

import { explainAllocation } from '../../platform/address-space.ts';
import { helperFlags } from '../../platform/helper-flags.ts';
import { moduleUrl } from '../../platform/module-url.ts';
import { makeThreadPool, type ThreadPool, threadFile } from '../../platform/thread-pool.ts';
import type { WorkerMessage } from '../../replica/worker/protocol.ts';
import { withQuotaCode } from '../../storage/quota-error.ts';
import { THREAD_FAILED } from '../../storage/snapshot/file-store.ts';

export type PublishTask = Extract<WorkerMessage, { kind: 'publish' }>['task'];

const IDLE_MS = 10_000;

export class SnapshotPublisher {
  /** Counts the tasks that have succeeded. A large snapshot has one for each part. */
  steps = 0;
  readonly #pool: ThreadPool;
  readonly #native: 'auto' | 'required' | 'off';
  /** The latest failure of the thread outside a task, and the end of the clean-up after it. */
  #failure: { error: unknown; ended: Promise<void> } | undefined;

  /** If `keepsThread` is true, the thread starts now and stays while it is idle. */
  constructor(native: 'auto' | 'required' | 'off', keepsThread = false) {
    this.#native = native;
    this.#pool = makeThreadPool({
      ...helperFlags(),
      filename: threadFile(moduleUrl('workers/snapshot-worker')),
      name: 'publish',
      minThreads: keepsThread ? 1 : 0,
      maxThreads: 1,
      idleTimeout: IDLE_MS,
      recordTiming: false,
      // The tasks for one snapshot file must run in the order of submission: first the flush of each part, and last the
      // rename to the final name.
      stricterFIFO: true,
    });
    // The thread starts on demand, and may fail to: the package's files, a preload or the working directory may be gone
    // by then. Destroying the pool fails the queued tasks, and the next task starts a new thread.
    this.#pool.on('error', (error) => {
      this.#failure = { error, ended: this.#pool.destroy() };
    });
  }

  /**
   * Runs one step of flushing, verifying or renaming a snapshot file on the snapshot thread. Resolves with '' on
   * success, and otherwise with the error message; it never rejects.
   */
  async publish(task: PublishTask): Promise<string> {
    const earlier = this.#failure;
    try {
      await this.#pool.run({ ...task, native: this.#native });
      this.steps += 1;
      return '';
    } catch (error) {
      if (this.#failure !== earlier) return `${THREAD_FAILED}: ${String(this.#failure?.error)}`;
      if (isOutOfMemory(error)) return `${THREAD_FAILED}: ${String(error)}`;
      return error instanceof Error ? (withQuotaCode(error) as Error).message : String(error);
    }
  }

  /**
   * Waits for pending snapshot files and stops the thread. If the wait times out on an overloaded host, the thread is
   * terminated.
   */
  async close(): Promise<void> {
    // The pool reports its timeout as an error.
    await this.#pool.close();
    await this.#failure?.ended;
  }
}

/** Such a failure must not be taken for damage to the snapshot. */
function isOutOfMemory(error: unknown): boolean {
  const { code } = (explainAllocation(error) ?? {}) as NodeJS.ErrnoException;
  return code === 'ERR_SYNOD_CONFIG' || code === 'ERR_WORKER_OUT_OF_MEMORY';
}
