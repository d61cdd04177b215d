/**
 * Estimates what a call to a group costs without load, for the windows of the group's lanes.
 * @hot
 */
import { TICK_MS } from '../../base/limits.ts';
import type { GroupDriver } from '../group/driver.ts';
import type { WindowSurroundings } from '../requests/lane-window.ts';

export class GroupLatencies implements WindowSurroundings {
  readonly clockMs: Float64Array;
  /** Set by the scheduler of the group's WAL. */
  flushTimes = { flushTicks: 0, smallFlushTicks: 0 };
  readonly #driver: GroupDriver;

  constructor(driver: GroupDriver, clockMs: Float64Array) {
    this.#driver = driver;
    this.clockMs = clockMs;
  }

  get machineMs(): Float64Array | undefined {
    return this.#driver.applier.slice?.usedMs;
  }

  get idleLatencyMs(): number {
    const { isLeader, state } = this.#driver.replica;
    const toLeaderUs = isLeader || state.leaderHint < 0 ? 0 : state.roundTripsUs[state.leaderHint];
    // However few the calls are, a write may first wait for the one in flight.
    return ((toLeaderUs + state.quorumRoundTripUs) / 1000 + 2 * this.flushTimes.smallFlushTicks * this.tickMs) | 0;
  }

  get flushMs(): number {
    return (this.flushTimes.flushTicks * this.tickMs) | 0;
  }

  get applyLagMs(): number {
    return (this.#driver.unappliedTicks * this.tickMs) | 0;
  }

  get tickMs(): number {
    return this.#driver.replica.state.timing.tickMs ?? TICK_MS;
  }
}
