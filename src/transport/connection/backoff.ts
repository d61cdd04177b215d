/**
 * Schedules reconnection attempts. After a long-lived connection ends, the first attempt is immediate. Later attempts
 * use exponential backoff with jitter, so that nodes do not reconnect in lockstep.
 */

import { RECONNECT_MS_MAX, RECONNECT_MS_MIN } from '../../base/limits.ts';
import type { Prng } from '../../base/prng.ts';

/** A connection that lasted this long resets the back-off. */
const STABLE_MS = 5000;

export class Backoff {
  readonly #prng: Prng;
  #failures = 0;
  #upSinceMs = -1;
  #dueMs = 0;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  isDue(nowMs: number): boolean {
    return nowMs >= this.#dueMs;
  }

  connected(nowMs: number): void {
    this.#upSinceMs = nowMs;
  }

  /** Records that a connection, or an attempt to connect, has ended. */
  failed(nowMs: number): void {
    const wasStable = this.#upSinceMs >= 0 && nowMs - this.#upSinceMs >= STABLE_MS;
    this.#upSinceMs = -1;
    this.#failures = wasStable ? 0 : this.#failures + 1;
    const step = Math.min(RECONNECT_MS_MIN * 2 ** Math.min(this.#failures, 16), RECONNECT_MS_MAX);
    this.#dueMs = wasStable ? nowMs : nowMs + step * (0.5 + this.#prng.float() / 2);
  }

  /**
   * Clears the backoff, so that the next connection attempt is made at once. It is used when, for example, the peer's
   * address or a certificate has changed.
   */
  reset(): void {
    this.#failures = 0;
    this.#dueMs = 0;
  }
}
