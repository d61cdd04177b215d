/**
 * Decides whether a leader keeps to the pace of one voter. All amounts of work are in the time that the leader's machine
 * took, so a voter with a speed of 1 applies as fast as the leader.
 *
 *   awaited ── silent, or has exceeded the leader's timeout ──▶ left behind
 *      ▲                                                            │
 *      └──────── measured to apply at least half as fast ───────────┘
 *
 * While the voter lags, the leader may add only a share of the work that the voter completes. A small backlog therefore
 * stays small, and a large one shrinks without stopping the leader.
 * @hot
 */
import { APPLY_LAG_MS_MAX, AWAITED_SPEED_MIN, PATIENCE_PER_WORK, VOTER_PATIENCE_MS } from '../../base/queueing.ts';

/** A saturated leader's share is the least within these bounds that leaves it LEADER_RATE of its capacity. */
const SHARE_MIN = 0.6;
const SHARE_MAX = 0.85;
const LEADER_RATE = 0.42;
/** Below this demand a backlog shrinks by itself, and a low share would refuse calls that the cluster can answer. */
const SATURATED = 0.86;
const UNSATURATED_SHARE = 0.92;
/** A speed is measured for at least this long. The time doubles whenever the voter has exceeded the leader's timeout. */
const MEASURE_MS_MIN = 1000;
const MEASURE_MS_MAX = 32_000;
/** Timers keep a held leader busy, so its idle time alone would not end the wait for a voter. */
const HOLD_MS_MAX = 1500;
/** A voter is in step again once its backlog has been small for this long. */
const IN_STEP_MS = 2000;

/** What the leading worker has done since the last update. */
export class PaceInterval {
  elapsedMs = 0;
  /** The work on the groups that it leads. */
  workMs = 0;
  /** The part of a voter's machine time that those groups get. */
  ledShare = 1;
  /** The longest recent time for which a machine ran without a pause. Reports are late by a few of those. */
  stepMs = 0;
  /** The same over a longer time, within which a voter reaches that command too. */
  longestMs = 0;
  /** The part of the recent time in which its machines were busy, or its leaders were held. */
  demand = 0;
  wasHeld = false;
}

export class VoterPace {
  /** The inputs of the next update, summed over the groups in which the voter has answered recently. */
  isHeard = false;
  backlogMs = 0;
  completedMs = 0;
  roundTripMs = 0;

  isAwaited = true;
  /** True from a backlog that has been large for APPLY_LAG_MS_MAX until the voter is in step again. */
  isLagging = false;
  /** True if new commands would outrun this voter. */
  isOutrun = false;
  #speed = 1;
  /** The work that the leader may still add. */
  #creditMs = 0;
  /** The time for which the voter has left the leader idle, less what it has earned. */
  #waitedMs = 0;
  /** The time for which the voter has held the leader without a break. */
  #holdMs = 0;
  /** How long the backlog has been large, or small. One of them is 0. */
  #largeMs = 0;
  #smallMs = 0;
  #measureMs = MEASURE_MS_MIN;
  #measuredMs = 0;
  #measuredWorkMs = 0;
  /** True if the voter was left behind for its speed. Catching up during a lull then proves nothing. */
  #isSlow = false;

  update(interval: PaceInterval): void {
    if (!this.isHeard) {
      // The rest is kept, because long commands can make a voter that the majority needs seem silent.
      this.isAwaited = false;
      this.#largeMs = this.#measuredMs = this.#measuredWorkMs = 0;
      return;
    }
    const smallMs = (APPLY_LAG_MS_MAX + 4 * interval.stepMs + this.roundTripMs) * Math.min(1, this.#speed);
    const isLarge = this.backlogMs > Math.max(smallMs, interval.stepMs);
    if (this.#largeMs > 0) this.#measure(interval);
    this.#spendPatience(interval);
    this.#largeMs = isLarge ? this.#largeMs + interval.elapsedMs : 0;
    this.#smallMs = isLarge ? 0 : this.#smallMs + interval.elapsedMs;
    // A large slot looks like a backlog until the voter's next report.
    if (this.#largeMs > APPLY_LAG_MS_MAX + this.roundTripMs) this.isLagging = true;
    else if (this.#smallMs > IN_STEP_MS) this.#onInStep();
    this.isAwaited ||= !isLarge && !this.#isSlow;
    const share =
      interval.demand < SATURATED
        ? UNSATURATED_SHARE
        : Math.min(SHARE_MAX, Math.max(SHARE_MIN, LEADER_RATE / this.#speed));
    // A voter owes nothing for the time in which the leader has done without it.
    const creditMs = this.isOutrun && !interval.wasHeld ? -1 : this.#creditMs;
    const earnedMs = creditMs < APPLY_LAG_MS_MAX ? share * this.completedMs : 0;
    this.#creditMs = isLarge ? creditMs + earnedMs - interval.workMs : 0;
    this.isOutrun = this.isLagging && this.#creditMs < 0;
  }

  #onInStep(): void {
    this.isLagging = false;
    this.#speed = 1;
    this.#waitedMs = this.#measuredMs = this.#measuredWorkMs = 0;
    if (!this.#isSlow) this.#measureMs = MEASURE_MS_MIN;
  }

  /** Measures the speed while the voter has work. A voter reports only whole slots, so a measurement ends with one. */
  #measure({ elapsedMs, ledShare }: PaceInterval): void {
    this.#measuredMs += elapsedMs;
    this.#measuredWorkMs += this.completedMs / ledShare;
    if (this.completedMs === 0 || this.#measuredMs < this.#measureMs) return;
    this.#speed = this.#measuredWorkMs / this.#measuredMs;
    this.#measuredMs = this.#measuredWorkMs = 0;
    this.isAwaited ||= this.#speed >= AWAITED_SPEED_MIN;
    this.#isSlow = !this.isAwaited;
  }

  #spendPatience({ elapsedMs, workMs, ledShare, longestMs }: PaceInterval): void {
    this.#holdMs = this.isAwaited && this.isOutrun ? this.#holdMs + elapsedMs : 0;
    const idleMs = this.#holdMs > 0 ? Math.max(0, elapsedMs - workMs / ledShare) : 0;
    this.#waitedMs = Math.max(0, this.#waitedMs + idleMs - (PATIENCE_PER_WORK * this.completedMs) / ledShare);
    const commandMs = this.backlogMs >= 0.8 * longestMs ? longestMs : 0;
    if (this.#waitedMs <= VOTER_PATIENCE_MS + 1.5 * commandMs && this.#holdMs <= HOLD_MS_MAX + 3 * commandMs) return;
    this.isAwaited = false;
    this.#isSlow = true;
    this.#measureMs = Math.min(2 * this.#measureMs, MEASURE_MS_MAX);
    this.#waitedMs = this.#measuredMs = this.#measuredWorkMs = 0;
  }
}
