/**
 * Decides when a replica that has started answers promptly, so that its node may become ready. In each round, it applies
 * what its leader had applied when the round began. It has caught up once a round takes at most READY_LAG_MS, and gives up
 * if the rounds stop getting shorter. Both results are final, so that later overload does not take readiness away.
 */
import { CATCH_UP_SPEED_MIN, READY_LAG_MS } from '../../base/queueing.ts';
import type { Slot } from '../../base/types.ts';

/** Progress is judged over at least this time. */
const JUDGED_MS = 10_000;
/** A round is an improvement if it takes at most this share of the best one. */
const SHORTER = 0.95;

export interface CatchUpSample {
  nowMs: number;
  applied: Slot;
  /** The watermark to reach, or -1 if the leader has not reported it yet. */
  head: Slot;
  logTimeMs: number;
  /** True within a slot or the transfer of a snapshot, whose progress `applied` does not show. */
  isBusy: boolean;
}

export type CatchUpResult = 'pending' | 'caughtUp' | 'gaveUp';

function hasFallenBack(before: CatchUpSample, after: CatchUpSample): boolean {
  return after.head - after.applied > before.head - before.applied;
}

/** The groups of a worker take turns, so the busiest one may fall back until the others have caught up. */
export class WorkerCatchUp {
  /** When a round of any group was last an improvement. */
  improvedAtMs = Number.NEGATIVE_INFINITY;
  /** The same, without first rounds in which a group fell back. Those are the best ones only for lack of others. */
  closerAtMs = Number.NEGATIVE_INFINITY;
  caughtUp = 0;
}

export class FirstCatchUp {
  readonly #worker: WorkerCatchUp;
  /** The samples at the start of the current round, and of the period over which progress is judged. */
  #round: CatchUpSample | undefined;
  #period: CatchUpSample | undefined;
  #bestMs = Number.POSITIVE_INFINITY;
  /** The worker's `caughtUp` at the best round. */
  #bestAmong = 0;

  constructor(worker: WorkerCatchUp) {
    this.#worker = worker;
  }

  /** Call this while no leader is known or a snapshot is needed, because that time says nothing about the pace. */
  restart(): void {
    this.#round = this.#period = undefined;
    this.#bestMs = Number.POSITIVE_INFINITY;
  }

  observe(sample: CatchUpSample): CatchUpResult {
    const worker = this.#worker;
    if (this.#advance(sample)) {
      worker.caughtUp += 1;
      worker.improvedAtMs = worker.closerAtMs = sample.nowMs;
      return 'caughtUp';
    }
    if (this.#isTooSlow(sample) && sample.nowMs - worker.closerAtMs >= JUDGED_MS) return 'gaveUp';
    const sinceMs = sample.nowMs - worker.improvedAtMs;
    const isStagnant = this.#bestAmong === worker.caughtUp && sinceMs > 1.25 * this.#bestMs;
    return sinceMs >= JUDGED_MS && isStagnant ? 'gaveUp' : 'pending';
  }

  /** Ends the round if it is complete, and returns true if the replica has caught up. */
  #advance(sample: CatchUpSample): boolean {
    const { nowMs, applied, head } = sample;
    if (head < 0) return false;
    this.#round ??= sample;
    if (applied < Math.min(head, this.#round.head)) return false;
    const tookMs = nowMs - this.#round.nowMs;
    if (tookMs <= SHORTER * this.#bestMs || this.#bestAmong !== this.#worker.caughtUp) {
      if (Number.isFinite(this.#bestMs) || !hasFallenBack(this.#round, sample)) this.#worker.closerAtMs = nowMs;
      this.#bestMs = tookMs;
      this.#bestAmong = this.#worker.caughtUp;
      this.#worker.improvedAtMs = nowMs;
    }
    this.#round = sample;
    return tookMs <= READY_LAG_MS || applied >= head;
  }

  /** A very slow replica could take hours for its first two rounds. */
  #isTooSlow(sample: CatchUpSample): boolean {
    if (this.#period === undefined || (this.#period.head < 0 && sample.head >= 0)) this.#period = sample;
    const before = this.#period;
    const elapsedMs = sample.nowMs - before.nowMs;
    if (elapsedMs < JUDGED_MS) return false;
    this.#period = sample;
    if (sample.applied === before.applied) return !sample.isBusy;
    return hasFallenBack(before, sample) && sample.logTimeMs - before.logTimeMs < CATCH_UP_SPEED_MIN * elapsedMs;
  }
}
