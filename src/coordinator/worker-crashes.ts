/** Remembers why group workers crashed, so that the log and the calls that time out afterwards can name the cause. */
import type { WorkerSlot } from './workers/supervisor.ts';

/** A crash is offered as the cause of a timeout for this long. */
const RECENT_MS = 60_000;

type Worker = Pick<WorkerSlot, 'replica' | 'worker'>;

export class WorkerCrashes {
  /** The last crash of each worker index, on any replica. */
  readonly #last = new Map<number, { text: string; atMs: number }>();

  /** Records a crash and returns its description. */
  note({ replica, worker }: Worker, error: unknown, nowMs = performance.now()): string {
    const text = `Worker ${worker} of replica ${replica} crashed: ${causeOf(error)}`;
    this.#last.set(worker, { text, atMs: nowMs });
    return text;
  }

  /** Returns the description of a recent crash of this worker index. */
  recent(worker: number, nowMs = performance.now()): string | undefined {
    const crash = this.#last.get(worker);
    return crash !== undefined && nowMs - crash.atMs < RECENT_MS ? crash.text : undefined;
  }
}

function causeOf(error: unknown): string {
  const { code, message, cause } = (error ?? {}) as NodeJS.ErrnoException;
  if (code === 'ERR_WORKER_OUT_OF_MEMORY' || (cause as NodeJS.ErrnoException)?.code === 'ERR_WORKER_OUT_OF_MEMORY')
    return "its heap is out of memory. Raise memoryBytesMax or --max-old-space-size, and make the machine's state smaller.";
  return `${(message ?? 'its thread ended').replace(/\.$/, '')}.`;
}
