/**
 * Tracks the longest gap between acknowledgements of each shard, and how long each shard of a killed worker takes to
 * recover.
 *
 *   acknowledgements of
 *   a shard that it led   |   | |  ||  ┼ kill       first |  |||  | |
 *                                      ├──── failover ────┤
 *   another shard         || | ||| | ──┼──| |||  |──────| || |       the longest gap is reported
 * @hot
 */
import { assert } from '../../base/assert.ts';

const NEVER = -1;

export class GapTracker {
  readonly shards: number;
  /**
   * A one-element array with the current time in milliseconds, written by the load loop. Passing the time as an
   * argument would allocate a heap number.
   */
  readonly #now: Float64Array;
  readonly #lastMs: Float64Array;
  readonly #gapMaxMs: Float64Array;
  readonly #failoverMs: Float64Array;
  readonly #isLed: Uint8Array;
  /** A one-element array with the time at which the worker was killed, or NEVER. */
  readonly #times = new Float64Array(1).fill(NEVER);
  #armed = false;

  constructor(shards: number, now: Float64Array) {
    assert(shards > 0, 'a gap tracker must have at least one shard');
    this.shards = shards;
    this.#now = now;
    this.#lastMs = new Float64Array(shards).fill(now[0]);
    this.#gapMaxMs = new Float64Array(shards);
    this.#failoverMs = new Float64Array(shards).fill(NEVER);
    this.#isLed = new Uint8Array(shards);
  }

  /** Records that the worker leading the shards in `led` was killed. Gaps are measured from now on. */
  killed(led: readonly number[]): void {
    for (let i = 0; i < led.length; i++) this.#isLed[led[i]] = 1;
    this.#times[0] = this.#now[0];
    this.#gapMaxMs.fill(0);
  }

  /**
   * Records that the killed worker has exited and that all its replies have been read. The next acknowledgement for any
   * shard that it led therefore comes from a new leader.
   */
  arm(): void {
    assert(this.#times[0] !== NEVER, 'a kill must be recorded before a failover is measured');
    this.#armed = true;
  }

  /** Records that `shard` got acknowledgements. */
  acknowledged(shard: number): void {
    const nowMs = this.#now[0];
    const gap = nowMs - this.#lastMs[shard];
    if (gap > this.#gapMaxMs[shard]) this.#gapMaxMs[shard] = gap;
    this.#lastMs[shard] = nowMs;
    if (this.#armed && this.#isLed[shard] === 1 && this.#failoverMs[shard] === NEVER) {
      this.#failoverMs[shard] = nowMs - this.#times[0];
    }
  }

  /** Records the end of the load, so that gaps that are still open count too. */
  finish(): void {
    const nowMs = this.#now[0];
    for (let shard = 0; shard < this.shards; shard++) {
      const gap = nowMs - this.#lastMs[shard];
      if (gap > this.#gapMaxMs[shard]) this.#gapMaxMs[shard] = gap;
    }
  }

  /**
   * Returns the milliseconds from the kill to the first acknowledgement by a new leader, or undefined if there was
   * none.
   */
  failoverMs(shard: number): number | undefined {
    const value = this.#failoverMs[shard];
    return value === NEVER ? undefined : value;
  }

  /** The fail-over time of the slowest shard. It is null if nothing was killed or a shard has not recovered. */
  get failoverMsMax(): number | null {
    let max = NEVER;
    for (let shard = 0; shard < this.shards; shard++) {
      if (this.#isLed[shard] === 0) continue;
      if (this.#failoverMs[shard] === NEVER) return null;
      max = Math.max(max, this.#failoverMs[shard]);
    }
    return max === NEVER ? null : max;
  }

  get isFailingOver(): boolean {
    return this.#times[0] !== NEVER && this.failoverMsMax === null;
  }

  /**
   * The longest gap between acknowledgements since the kill, among the shards that the killed worker did not lead. It
   * is null if there are no such shards or nothing was killed.
   */
  get otherShardsMaxGapMs(): number | null {
    if (this.#times[0] === NEVER) return null;
    let max = NEVER;
    for (let shard = 0; shard < this.shards; shard++) {
      if (this.#isLed[shard] === 0) max = Math.max(max, this.#gapMaxMs[shard]);
    }
    return max === NEVER ? null : max;
  }
}
