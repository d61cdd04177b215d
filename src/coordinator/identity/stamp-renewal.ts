/**
 * Periodically renews the generation stamp in the data directory while the WALs grow. Peers remember the newest stamp
 * that they have seen, so an older stamp tells them that this node's disk was rolled back.
 */
import { STAMP_RENEWAL_MS } from '../../base/limits.ts';
import { durableWordOf } from '../../rings/layout.ts';
import type { WorkerMemory } from '../workers/shared-memory.ts';

export interface StampRenewalPorts {
  workers: readonly Pick<WorkerMemory, 'block' | 'logs'>[];
  /** Renews the generation stamp. `worked` is true if a WAL was written since the last renewal. */
  renew(worked: boolean): Promise<unknown>;
  warn(text: string): void;
}

export class StampRenewal {
  readonly #ports: StampRenewalPorts;
  readonly #timer: NodeJS.Timeout;
  #written: number;
  #renewal: Promise<void> = Promise.resolve();
  #isWarned = false;

  constructor(ports: StampRenewalPorts, everyMs = STAMP_RENEWAL_MS) {
    this.#ports = ports;
    this.#written = this.#submissions();
    this.#timer = setInterval(() => this.#renew(), everyMs);
    this.#timer.unref();
  }

  /** Stops the timer and renews the generation stamp a last time. Call it after the workers have stopped. */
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
          // Failing to renew the generation stamp only makes a disk rollback harder to detect, so the node keeps
          // running and warns once per series of failures.
          if (!this.#isWarned)
            this.#ports.warn(`Could not renew the generation stamp in the data directory: ${String(error)}`);
          this.#isWarned = true;
        },
      );
  }

  /**
   * Returns the number of completed writes, summed over all local WALs. The counters wrap around and are reset when a
   * worker restarts, so only a change of the sum is meaningful.
   */
  #submissions(): number {
    let sum = 0;
    for (const { block, logs } of this.#ports.workers) {
      const words = new Int32Array(block);
      for (const index of logs.keys()) sum += Atomics.load(words, durableWordOf(index));
    }
    return sum;
  }
}
