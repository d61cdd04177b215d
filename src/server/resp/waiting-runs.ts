/**
 * Tells clients that their runs are waiting for a busy shard. A client sends a copy to another node if its own is silent,
 * which would add to the load. The notice is sent only when the shard has just served a call of the same mode, so a
 * node that is cut off or stuck stays silent.
 */

import { InFlightMap } from '../../base/in-flight-map.ts';
import { NOTICE_BACKOFF, NOTICE_MS, RUN_MODES, type RunMode } from '../../wire/resp-runs.ts';

interface Notice {
  sinceMs: number;
  dueMs: number;
  send(tag: number): void;
}

/** The unanswered runs of all connections, for one shard and mode. */
export class WaitingRuns {
  readonly #runs = new InFlightMap<{ tag: number }, Notice>();
  #checkAtMs = 0;
  #isCheckDue = false;

  add(run: { tag: number }, send: Notice['send']): void {
    const sinceMs = performance.now();
    this.#runs.set(run, { sinceMs, dueMs: sinceMs + NOTICE_MS, send });
  }

  delete(run: { tag: number }): void {
    this.#runs.delete(run);
  }

  /** Notes a reply of the shard. Replies come in bursts, and each burst leads to one check. */
  onServed(): void {
    if (!this.#isCheckDue) process.nextTick(this.#check);
    this.#isCheckDue = true;
  }

  readonly #check = (): void => {
    this.#isCheckDue = false;
    const now = performance.now();
    if (now < this.#checkAtMs) return;
    this.#checkAtMs = now + NOTICE_MS / 2;
    for (const [{ tag }, notice] of this.#runs.entries()) {
      if (now < notice.dueMs) continue;
      notice.dueMs = now + NOTICE_MS + NOTICE_BACKOFF * (now - notice.sinceMs);
      notice.send(tag);
    }
  };
}

export class WaitingRunsByShard {
  readonly #all = new Map<number, WaitingRuns>();

  of(shard: number, mode: RunMode): WaitingRuns {
    const index = shard * RUN_MODES.length + RUN_MODES.indexOf(mode);
    if (!this.#all.has(index)) this.#all.set(index, new WaitingRuns());
    return this.#all.get(index) as WaitingRuns;
  }
}
