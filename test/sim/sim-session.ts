/**
 * Tracks the session of a simulated client across the client's restarts. Resuming a session reports its last applied
 * command number. That number must include every acknowledged command, and later commands must never take effect.
 *
 *   client dies, writes unanswered ─▶ outcome unknown ─▶ session resumed ─▶ each write was applied, or never will be
 */
import type { LaneClient } from '../../src/coordinator/calls/lane-client.ts';
import { REPLY_SESSION_EXPIRED } from '../../src/rings/layout.ts';
import type { History } from './history.ts';
import type { RegisterOperation } from './linearizability.ts';

type PendingWrite = RegisterOperation & { key: number };

/**
 * The cluster remembers this many recent attempts to resume a session. A late duplicate of an older attempt takes the
 * session over.
 */
const ATTEMPTS_REMEMBERED = 2;

export class SimSession {
  /** Identifies the session across restarts of its client. */
  readonly name: number;
  /** The number of the last command that is known to have been applied. */
  acknowledged = 0;
  readonly #history: History;
  #isOpened = false;
  #isResuming = false;
  #attempts = 0;
  /**
   * The number of resume attempts whose client died before they completed. Each may still be applied and take the
   * session over.
   */
  #rivals = 0;
  #unsettled: { number: number; write: PendingWrite }[] = [];

  constructor(name: number, history: History) {
    this.name = name;
    this.#history = history;
  }

  /** Records that the client died with the given writes unanswered, in the order in which they were sent. */
  end(lane: LaneClient, unanswered: readonly PendingWrite[], isFencing = false): void {
    this.#isOpened ||= lane.isOpen;
    if (this.#isResuming || isFencing) this.#rivals += 1;
    this.#isResuming = false;
    this.#history.pending.push(...unanswered);
    this.#unsettled.push(...unanswered.map((write, i) => ({ number: this.acknowledged + 1 + i, write })));
  }

  /** True if the session was opened in the log, so that a restarted client can resume it. */
  get canResume(): boolean {
    return this.#isOpened;
  }

  resume(): void {
    this.#isResuming = true;
    this.#attempts += 1;
  }

  /** Records a fence, which is one more attempt to resume the session. */
  fence(): void {
    this.#attempts += 1;
  }

  /** True if `status` is an expiry that a late resume attempt could have caused by taking the session over. */
  mayBeLost(status: number): boolean {
    return status === REPLY_SESSION_EXPIRED && (this.#rivals > 0 || this.#attempts > ATTEMPTS_REMEMBERED);
  }

  /**
   * If a resume has just completed, decides the outcome of the writes that were unanswered before it. Returns a
   * violation, or ''.
   */
  look(lane: LaneClient, now: number): string {
    if (!this.#isResuming || !lane.isOpen) return '';
    this.#isResuming = false;
    const { lastApplied } = lane;
    const last = this.#unsettled.at(-1)?.number ?? this.acknowledged;
    if (lastApplied < this.acknowledged)
      return `session ${this.name} was resumed at ${lastApplied}, after ${this.acknowledged} was acknowledged`;
    if (lastApplied > last)
      return `session ${this.name} was resumed at ${lastApplied}, and ${last} was the last one sent`;
    const never = new Set<PendingWrite>();
    for (const { number, write } of this.#unsettled) {
      if (number > lastApplied) never.add(write);
      else write.respondedAt = now;
    }
    this.#history.pending = this.#history.pending.filter((write) => !never.has(write));
    this.#unsettled = [];
    this.acknowledged = lastApplied;
    return '';
  }
}
