/**
 * A member's clock: monotonic, at a rate of its own, going on while the member is paused or down. What the member knows of it is its last
 * reading; a process that was stopped goes on with the reading of before (S21). Its ticks are another matter: they jump and stand still.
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

/** Short waits and a small window reach their ends often; those of a real engine outlast the way between far members, or do not. */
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
const TICK_MS = 10;
/** Clocks of different members have nothing to do with each other. */
const APART_MS = 1e7;

export class MemberClock implements WorkerClock {
  readonly countsSuspend = true;
  readonly ms = new Float64Array(1);
  /** Ticks of this member per virtual tick, and what is owed to it. */
  rate = 1;
  debt = 0;
  /** The member was stopped behind its last reading. */
  wasStopped = false;
  readonly timing: Timing;
  readonly lease: LeaseTerms;
  #now: number;

  constructor(index: number, faults: FaultMix) {
    this.timing = timingOf(faults);
    this.lease = leaseTerms(faults);
    this.#now = (index + 1) * APART_MS;
    this.read();
  }

  /** What it shows now. */
  read(): void {
    this.ms[0] = this.#now;
  }

  /** A duty cycle begins; one that was stopped in the middle goes on instead. */
  beginTurn(): void {
    if (this.wasStopped) this.wasStopped = false;
    else this.read();
  }

  /** Virtual time passes. */
  pass(): void {
    this.#now += TICK_MS * this.rate;
  }

  /** True while another tick of the member is due. */
  takeTick(): boolean {
    if (this.debt < 1) return false;
    this.debt -= 1;
    return true;
  }

  /** It runs true from now on. */
  heal(): void {
    this.rate = 1;
    this.debt = 0;
    this.wasStopped = false;
  }
}

/** Leases that are right for the clocks of a run. */
export function leaseTerms({ drift, leaseTicks }: FaultMix): LeaseTerms {
  return { leaseMs: leaseTicks * TICK_MS, driftPpm: drift * 1e6, countsSuspend: true };
}
