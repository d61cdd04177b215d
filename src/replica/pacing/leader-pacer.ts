/**
 * Keeps the leaders of one worker from outrunning their followers' machines. A follower votes without applying, so
 * nothing else bounds its backlog, for which its own callers and a failover would have to wait.
 *
 *   heartbeat responses ─▶ GroupProgress, per group ─▶ VoterPace, per voter ─▶ holds
 *
 * The leaders take no commands while they would outrun an awaited voter, or so many voters that the others are no
 * majority. The groups of a worker share a thread at the followers too, so they are paced together. This affects only timing.
 * @hot
 */
import { MEMBERS_MAX, TICK_MS } from '../../base/limits.ts';
import { APPLY_LAG_MS_MAX, PACING_STALL_MS } from '../../base/queueing.ts';
import type { GroupProgress, PacedGroup } from './group-progress.ts';
import { PaceInterval, VoterPace } from './voter-pace.ts';

/** After PACING_STALL_MS, the leaders may use this share of their machine's time, which is enough for renewals. */
const STALLED_SHARE = 0.02;
/** Averages cover about this much work. */
const RECENT_WORK_MS = 2000;
/** The times over which the demand and the longest command fade. */
const LONGEST_KEPT_MS = 20_000;
const DEMAND_MS = 3000;
/** A voter is reported as setting the pace for this long after it has held the leaders, or has had a backlog this large. */
const REPORTED_MS = 3000;
const REPORTED_BACKLOG_MS = 1500;
/** A longer gap between two updates, less the machine's time, means that this thread slept. */
const GAP_MS_MAX = 200;

export class LeaderPacer {
  /** The masks of the lagging voters for which the leaders wait, and of those for which they do not. */
  pacedBy = 0;
  leftBehind = 0;
  readonly #clockMs: Float64Array;
  readonly #usedMs: Float64Array;
  readonly #groups: GroupProgress[] = [];
  readonly #paces = Array.from({ length: MEMBERS_MAX }, () => new VoterPace());
  readonly #heldAtMs = new Float64Array(MEMBERS_MAX).fill(Number.NEGATIVE_INFINITY);
  readonly #interval = new PaceInterval();
  /** The clock and the machine times at the last update. */
  readonly #updated = new Float64Array(3);
  #recentMs = 0;
  #recentLedMs = 0;
  /** How long the leaders have been held without any progress of a voter that they outrun. */
  #heldMs = 0;
  #heldTimersMs = 0;
  #stalledCreditMs = 0;
  #holds = false;

  /** `usedMs[0]` is the time for which the worker has run its machines, and `usedMs[1]` the part for timers. */
  constructor(clockMs: Float64Array, usedMs: Float64Array) {
    this.#clockMs = clockMs;
    this.#usedMs = usedMs;
  }

  /** Each group calls this at its ticks, and is then visited until it quiesces. */
  onTick(group: GroupProgress): void {
    this.holds();
    if (group.isListed) return;
    group.isListed = true;
    group.countedMs = group.history.totalMs[0];
    this.#groups.push(group);
  }

  /** Returns true if the leaders must take no commands now. */
  holds(): boolean {
    if (Math.abs(this.#clockMs[0] - this.#updated[0]) >= TICK_MS) this.#update();
    return this.#holds;
  }

  #update(): void {
    const interval = this.#interval;
    const gapMs = Math.max(0, this.#clockMs[0] - this.#updated[0]);
    const usedMs = this.#usedMs[0] - this.#updated[1];
    this.#updated[0] = this.#clockMs[0];
    this.#updated[1] = this.#usedMs[0];
    const timersMs = this.#usedMs[1] - this.#updated[2];
    this.#updated[2] = this.#usedMs[1];
    interval.elapsedMs = Math.min(gapMs, usedMs + GAP_MS_MAX);
    interval.stepMs = Math.max(
      this.#groups.length > 0 ? usedMs : 0,
      interval.stepMs * Math.max(0, 1 - gapMs / RECENT_WORK_MS),
    );
    interval.longestMs = Math.max(interval.stepMs, interval.longestMs * Math.max(0, 1 - gapMs / LONGEST_KEPT_MS));
    const demand = interval.wasHeld ? 1 : usedMs / (gapMs || 1);
    interval.demand += (demand - interval.demand) * Math.min(1, gapMs / DEMAND_MS);
    const led = this.#visitGroups();
    this.pacedBy = this.leftBehind = 0;
    interval.wasHeld = led !== undefined && this.#decide(led);
    // A voter that the majority needs may report nothing for long, as while it restores a snapshot. It may also never
    // keep up with the timers, which are not held because they would pile up into long slots.
    this.#heldTimersMs = interval.wasHeld ? this.#heldTimersMs + timersMs : 0;
    this.#heldMs = interval.wasHeld ? this.#heldMs + interval.elapsedMs : 0;
    const creditMs =
      this.#stalledCreditMs + STALLED_SHARE * interval.elapsedMs - Math.max(0, interval.workMs - timersMs);
    this.#stalledCreditMs = this.#heldMs > PACING_STALL_MS ? Math.min(creditMs, TICK_MS) : 0;
    this.#holds = interval.wasHeld && this.#stalledCreditMs <= 0;
  }

  /** Collects the inputs of this update, and returns one of the groups that this worker leads. */
  #visitGroups(): PacedGroup | undefined {
    const groups = this.#groups;
    const interval = this.#interval;
    let led: PacedGroup | undefined;
    let ledCount = 0;
    interval.workMs = 0;
    for (let i = groups.length - 1; i >= 0; i--) {
      const group = groups[i];
      const workMs = group.history.totalMs[0] - group.countedMs;
      group.countedMs += workMs;
      this.#recentMs += workMs;
      if (group.replica.state.isQuiesced) {
        group.isListed = false;
        groups[i] = groups[groups.length - 1];
        groups.pop();
      } else if (group.replica.isLeader) {
        led = group.replica;
        ledCount += 1;
        interval.workMs += workMs;
        group.addTo(this.#paces, interval);
      }
    }
    const kept = Math.min(1, RECENT_WORK_MS / this.#recentMs);
    this.#recentLedMs = kept * (this.#recentLedMs + interval.workMs);
    this.#recentMs *= kept;
    // Busy groups take turns, so each gets at least an equal share.
    if (ledCount > 0) interval.ledShare = Math.max(ledCount / groups.length, this.#recentLedMs / (this.#recentMs || 1));
    return led;
  }

  /** Updates each voter's pace, and returns true if the leaders must wait. */
  #decide({ state }: PacedGroup): boolean {
    const { nodeIds, quorums } = state.configuration;
    const mayEndSoon = this.#heldMs <= PACING_STALL_MS && this.#heldTimersMs < APPLY_LAG_MS_MAX;
    let heard = state.selfBit;
    let outrun = 0;
    let awaited = 0;
    for (let m = 0; m < nodeIds.length; m++) {
      const pace = this.#paces[m];
      pace.update(this.#interval);
      if (pace.isHeard) heard |= 1 << m;
      if (pace.isOutrun) outrun |= 1 << m;
      if (pace.isAwaited) awaited |= 1 << m;
      if (pace.isOutrun && pace.completedMs > 0 && mayEndSoon) this.#heldMs = 0;
      if (pace.backlogMs > REPORTED_BACKLOG_MS) this.#heldAtMs[m] = this.#clockMs[0];
      pace.isHeard = false;
      pace.backlogMs = pace.completedMs = 0;
    }
    const holding = quorums.isLeaderQuorum(heard & ~outrun) ? outrun & awaited : outrun;
    for (let m = 0; m < nodeIds.length; m++) {
      const bit = 1 << m;
      if ((holding & bit) !== 0) this.#heldAtMs[m] = this.#clockMs[0];
      if ((heard & bit) === 0 || !this.#paces[m].isLagging) continue;
      if ((awaited & bit) === 0 && quorums.isLeaderQuorum(awaited | state.selfBit)) this.leftBehind |= bit;
      else if (this.#clockMs[0] - this.#heldAtMs[m] < REPORTED_MS) this.pacedBy |= bit;
    }
    return holding !== 0;
  }
}
