/**
 * The thread on which a node runs scripts, started at the first script. Counting steps does not stop every script: one
 * can catch that error, or spend its time in a pattern match. Such a script is ended together with the thread, and the
 * other tasks are repeated on a new one.
 */
import { checkRoomForThreads } from '../../../platform/address-space.ts';
import { moduleUrl } from '../../../platform/module-url.ts';
import { makeThreadPool, type ThreadPool, threadFile } from '../../../platform/thread-pool.ts';
import { CommandError } from '../replies.ts';
import { type Outcome, PROGRESS_JOB, PROGRESS_SERIAL, PROGRESS_TASK, type Task } from './protocol.ts';

/** A job's time is counted in checks instead of by a clock, so that a pause of the process does not end it. */
const CHECKS = 10;
const BUNDLE_TASKS_MAX = 64;
const HEAP_MB = 256;

interface Waiting {
  task: Task;
  resolve(outcome: Outcome): void;
  reject(error: Error): void;
}

export class ScriptThread {
  readonly #jobMs: number;
  #pool: ThreadPool | undefined;
  #progress = newProgress();
  #waiting: Waiting[] = [];
  #isBusy = false;
  #isClosed = false;

  /** `jobMs` is the time that one job may take. */
  constructor(jobMs: number) {
    this.#jobMs = jobMs;
  }

  run(task: Task): Promise<Outcome> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ task, resolve, reject });
      if (!this.#isBusy) setImmediate(() => void this.#drain());
      this.#isBusy = true;
    });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#pool?.destroy();
  }

  async #drain(): Promise<void> {
    while (this.#waiting.length > 0) {
      const bundle = this.#waiting.splice(0, BUNDLE_TASKS_MAX);
      const left = await this.#runBundle(bundle);
      this.#waiting.unshift(...left);
    }
    this.#isBusy = false;
  }

  /** Settles some of the tasks, and returns the others. */
  async #runBundle(bundle: Waiting[]): Promise<Waiting[]> {
    const progress = this.#progress;
    const running = (): number[] | undefined =>
      Atomics.load(progress, PROGRESS_SERIAL) === 0
        ? undefined
        : [Atomics.load(progress, PROGRESS_TASK), Atomics.load(progress, PROGRESS_JOB)];
    let [serial, checks] = [0, 0];
    let overdue: number[] | undefined;
    const watchdog = setInterval(() => {
      const [job, now] = [running(), Atomics.load(progress, PROGRESS_SERIAL)];
      checks = job !== undefined && now === serial ? checks + 1 : 0;
      serial = now;
      if (checks !== CHECKS) return;
      overdue = job;
      this.#discard();
    }, this.#jobMs / CHECKS);
    try {
      const outcomes: Outcome[] = await this.#open().run({ tasks: bundle.map(({ task }) => task), progress });
      for (const [i, outcome] of outcomes.entries()) bundle[i].resolve(outcome);
      return bundle.slice(outcomes.length);
    } catch (error) {
      this.#discard();
      const culprit = overdue ?? running();
      if (culprit === undefined || this.#isClosed) {
        const prefix = this.#isClosed ? 'TRYAGAIN the node is shutting down' : 'ERR scripts cannot run on this node';
        for (const { reject } of bundle) reject(new CommandError(`${prefix}: ${(error as Error).message}`));
        return [];
      }
      const message = `ERR the script ${overdue ? `exceeded ${this.#jobMs} ms` : 'ran out of memory or stack'}`;
      bundle.splice(culprit[0], 1)[0].resolve({ kind: 'failed', index: culprit[1], message });
      return bundle;
    } finally {
      clearInterval(watchdog);
    }
  }

  #open(): ThreadPool {
    if (this.#isClosed) throw new Error('the script was not run');
    if (this.#pool === undefined) checkRoomForThreads(1);
    this.#pool ??= makeThreadPool({
      filename: threadFile(moduleUrl('workers/script-worker')),
      name: 'runBundle',
      minThreads: 1,
      maxThreads: 1,
      recordTiming: false,
      resourceLimits: { maxOldGenerationSizeMb: HEAP_MB },
    }).on('error', () => {});
    return this.#pool;
  }

  #discard(): void {
    this.#pool?.destroy().catch(() => {});
    this.#pool = undefined;
    this.#progress = newProgress();
  }
}

const newProgress = (): Int32Array => new Int32Array(new SharedArrayBuffer(12));
