/**
 * Decides by measurement whether the leaders of the shards should be spread over the members. Shards with one leader
 * share round trips and WAL writes, and every member applies all commands wherever they are led. Spreading can therefore
 * help only if the leader is limited by the bytes that it must copy and send.
 *
 *   one leader ── a heavy period ──▶ spread ── a period without a gain over one leader ──▶ one leader, for a pause
 *
 * Each pause is longer than the one before, so a steady load that gains nothing is disturbed ever more rarely.
 */

/** The logged bytes per second from which a leader may be the limit. */
const HEAVY_BYTES = 16e6;
/** Spread leaders must log this multiple of what one leader did. */
const GAIN = 1.15;
/** The samples, of a second each, whose median is a period's rate. The median ignores bursts and the transfers' own cost. */
const PERIOD = 7;
const PAUSE_MIN = 60;
const PAUSE_MAX = 3600;
const PAUSE_GROWTH = 4;

export class SpreadTrial {
  isSpread = false;
  readonly #rates: number[] = [];
  /** The rate of the last period with one leader. */
  #baseline = 0;
  #nextPause = PAUSE_MIN;
  #pauseLeft = 0;
  #spreadSamples = 0;

  /** Takes the bytes that were logged in the last second. */
  sample(bytesPerSecond: number): void {
    if (this.#pauseLeft > 0) this.#pauseLeft -= 1;
    else if (this.#rates.push(bytesPerSecond) === PERIOD) this.#endPeriod(this.#rates.splice(0).sort((a, b) => a - b));
  }

  #endPeriod(sorted: readonly number[]): void {
    const median = sorted[PERIOD >> 1];
    if (!this.isSpread) {
      this.isSpread = sorted[0] >= HEAVY_BYTES;
      this.#baseline = median;
      this.#spreadSamples = 0;
    } else if (median >= GAIN * this.#baseline) {
      this.#spreadSamples += PERIOD;
    } else {
      this.isSpread = false;
      this.#pauseLeft = this.#spreadSamples >= PAUSE_MIN ? PAUSE_MIN : this.#nextPause;
      this.#nextPause = Math.min(PAUSE_GROWTH * this.#pauseLeft, PAUSE_MAX);
    }
  }
}
