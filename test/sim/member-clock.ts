/**
 * Simulates a member's monotonic clock, which has its own rate and keeps running while the member is paused or down.
 * The member sees only its last reading, so a paused process resumes with a stale one (rule S21). The member's ticks
 * are separate from this clock, and can jump or stall.
 */

import {
  ELECTION_JITTER_TICKS,
  ELECTION_TIMEOUT_TICKS,
  HEARTBEAT_TICKS,
  QUIESCE_TICKS,
  RETRY_TICKS,
  WINDOW_SLOTS_MAX,
} from '../../src/base/limits.ts';
import type { LeaseTerms, Timing } from '../../src/paxos/replica-state.ts';
import type { WorkerClock } from '../../src/replica/worker/group-builder.ts';
import type { FaultMix } from './faults.ts';

/**
 * Short timeouts and a small window, so that runs often hit those limits. `REAL` has the production values, to test
 * them against high latency.
 */
const SHORT: Timing = {
  heartbeatTicks: HEARTBEAT_TICKS,
  electionTimeoutTicks: ELECTION_TIMEOUT_TICKS,
  electionJitterTicks: ELECTION_JITTER_TICKS,
  retryTicks: 10,
  windowSlotsMax: 32,
  quiesceTicks: 15,
};
const REAL: Timing = {
  ...SHORT,
  retryTicks: RETRY_TICKS,
  windowSlotsMax: WINDOW_SLOTS_MAX,
  quiesceTicks: QUIESCE_TICKS,
};

const timingOf = ({ realTiming }: FaultMix): Timing => (realTiming === 0 ? SHORT : REAL);
export const TICK_MS = 10;
/** The offset between the clocks of different members, so that their readings are not comparable. */
const APART_MS = 1e7;

export class MemberClock implements WorkerClock {
  readonly countsSuspend = true;
  readonly ms = new Float64Array(1);
  /**
   * `rate` is the number of the member's ticks per virtual tick, and `debt` the number that are due but have not run.
   */
  rate = 1;
  debt = 0;
  /** True if the member was paused after its last clock reading. */
  wasStopped = false;
  /** The cost of the calls that have run but whose time has not passed yet (member-costs.ts). */
  workMs = 0;
  readonly timing: Timing;
  readonly lease: LeaseTerms;
  #now: number;

  constructor(index: number, faults: FaultMix) {
    this.timing = timingOf(faults);
    this.lease = leaseTerms(faults);
    this.#now = (index + 1) * APART_MS;
    this.read();
  }

  /** What another thread of the member would read now. */
  get now(): number {
    return this.#now;
  }

  /** True if the member's work fills the present tick, so that it neither reads frames nor ticks. */
  get isBusy(): boolean {
    return this.workMs >= TICK_MS;
  }

  /** Stores the current time in `ms`. */
  read(): void {
    this.ms[0] = this.#now;
  }

  /** Runs `action` while the clock shows the time at which the member's work ends. */
  afterWork<Result>(action: () => Result): Result {
    const [now, reading] = [this.#now, this.ms[0]];
    this.#now += this.workMs;
    const result = action();
    [this.#now, this.ms[0]] = [now, reading];
    return result;
  }

  /**
   * Reads the clock at the start of an event loop iteration. The first iteration after a pause keeps the stale reading,
   * as if the pause had interrupted it.
   */
  beginTurn(): void {
    if (this.wasStopped) this.wasStopped = false;
    else this.read();
  }

  /** Advances the clock by one virtual tick, scaled by its rate. */
  pass(): void {
    this.#now += TICK_MS * this.rate;
    this.workMs = Math.max(0, this.workMs - TICK_MS);
  }

  /** Consumes one of the member's due ticks. Returns false if none is due. */
  takeTick(): boolean {
    if (this.debt < 1) return false;
    this.debt -= 1;
    return true;
  }

  /** Removes all clock faults. */
  heal(): void {
    this.rate = 1;
    this.debt = 0;
    this.wasStopped = false;
  }
}

/** Returns lease settings that allow for the clock drift of a run. */
export function leaseTerms({ drift, leaseTicks }: FaultMix): LeaseTerms {
  return { leaseMs: leaseTicks * TICK_MS, driftPpm: drift * 1e6, countsSuspend: true };
}
