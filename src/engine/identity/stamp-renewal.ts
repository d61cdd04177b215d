/** Renews the stamps of the members here while their logs grow, so that an older state of a disk can be told from the newest one. */
import { STAMP_RENEWAL_MS } from '../../base/limits.ts';
import { durableWordOf } from '../../platform/memory/layout.ts';
import type { WorkerMemory } from '../workers/shared-memory.ts';

export interface StampKeeperPorts {
  workers: readonly Pick<WorkerMemory, 'block' | 'logs'>[];
  /** `worked`: something was written since the last time. */
  renew(worked: boolean): Promise<unknown>;
  warn(text: string): void;
}

export class StampRenewal {
  readonly #ports: StampKeeperPorts;
  readonly #timer: NodeJS.Timeout;
  #written: number;
  #renewal: Promise<void> = Promise.resolve();
  #isWarned = false;

  constructor(ports: StampKeeperPorts, everyMs = STAMP_RENEWAL_MS) {
    this.#ports = ports;
    this.#written = this.#submissions();
    this.#timer = setInterval(() => this.#renew(), everyMs);
    this.#timer.unref();
  }

  /** The last renewal: the members have stopped. */
  async close(): Promise<void> {
    clearInterval(this.#timer);
    this.#renew();
    await this.#renewal;
  }

  #renew(): void {
    const written = this.#submissions();
    const worked = written !== this.#written;
    this.#written = written;
    this.#renewal = this.#renewal
      .then(() => this.#ports.renew(worked))
      .then(
        () => {
          this.#isWarned = false;
        },
        (error: unknown) => {
          // A copy that is made meanwhile cannot be told from the disk: worth a word, and no more.
          if (!this.#isWarned) this.#ports.warn(`the stamp of the directory cannot be renewed: ${String(error)}`);
          this.#isWarned = true;
        },
      );
  }

  /** Durable ones, of all logs here; it wraps, and starts anew with a worker. */
  #submissions(): number {
    let sum = 0;
    for (const { block, logs } of this.#ports.workers) {
      const words = new Int32Array(block);
      for (const index of logs.keys()) sum += Atomics.load(words, durableWordOf(index));
    }
    return sum;
  }
}
