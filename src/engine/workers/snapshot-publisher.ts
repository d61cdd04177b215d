/**
 * Flushes, verifies and names snapshots on a thread of its own, one after the other: that takes long, and nobody waits for it.
 */
import { moduleUrl } from '../../platform/module-url.ts';
import { makeThreadPool, type ThreadPool } from '../../platform/thread-pool.ts';
import type { WorkerMessage } from '../../replica/worker/protocol.ts';

export type PublishTask = Extract<WorkerMessage, { kind: 'publish' }>['task'];

const IDLE_MS = 10_000;

export class SnapshotPublisher {
  readonly #pool: ThreadPool;
  readonly #native: 'auto' | 'required' | 'off';

  constructor(native: 'auto' | 'required' | 'off') {
    this.#native = native;
    this.#pool = makeThreadPool({
      filename: moduleUrl('workers/snapshot-worker').href,
      name: 'publish',
      minThreads: 0,
      maxThreads: 1,
      idleTimeout: IDLE_MS,
      recordTiming: false,
      // Parts of a file in order, and its name last.
      stricterFIFO: true,
    });
  }

  /** Resolves to the empty string, or to why it failed; never rejects. */
  async publish(task: PublishTask): Promise<string> {
    try {
      await this.#pool.run({ ...task, native: this.#native });
      return '';
    } catch (error) {
      return error instanceof Error ? error.message : String(error);
    }
  }

  /** Waits for what is under way, but not for ever: on a busy machine the thread may not answer in time. */
  async close(): Promise<void> {
    try {
      await this.#pool.close();
    } catch {
      await this.#pool.destroy();
    }
  }
}
