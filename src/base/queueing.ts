/**
 * The time for which work may wait at each stage between a caller and a machine. Calls have no fixed cost, so each stage
 * measures how much work fits into its time. ARCHITECTURE.md draws the stages. The speeds at which a leader waits for a
 * voter are here too. The relations between the targets are asserted when the module loads.
 */
import { assert } from './assert.ts';

/** A call may wait this long in the log, from which it cannot be withdrawn. The calls beyond that stay in their lane. */
export const LOG_QUEUE_MS = 200;

/**
 * A leader takes no commands while a chosen slot has waited this long for its machine. It slows down for a voter whose
 * backlog has exceeded this much work for this long (replica/pacing/).
 */
export const APPLY_LAG_MS_MAX = 250;

/** A voter that the majority does not need may leave its leader idle for this long, beyond what its progress has earned. */
export const VOTER_PATIENCE_MS = 600;

/** A voter that the majority needs may stop all commands for this long. A few then pass, so that locks are renewed. */
export const PACING_STALL_MS = 2000;

/**
 * A voter that was left behind is awaited again once it applies at this share of its leader's speed. It is below a half to
 * allow for errors of measurement.
 */
export const AWAITED_SPEED_MIN = 0.47;

/** The waiting time that an awaited voter earns per completed work. */
export const PATIENCE_PER_WORK = 1.3;

/** At this speed, which is 0.43, a voter earns as much waiting time as it costs. A slower one is left behind in the end. */
const BREAK_EVEN_SPEED = 1 / (1 + PATIENCE_PER_WORK);

/** A starting replica that falls back gives up its catch-up if it applies less log time than this per time. */
export const CATCH_UP_SPEED_MIN = 0.35;

/** After a start, a node is ready once it has applied what its leader had applied this long before. */
export const READY_LAG_MS = 500;

/** The parcels of messages in flight hold about this much work together, so other calls may wait this long behind them. */
export const PARCELS_MS = 500;

/** The requests of a remote client may wait in the link and the node for this share of their timeout, within two bounds. */
export const REMOTE_QUEUE_SHARE = 1 / 4;
export const REMOTE_QUEUE_MS_MIN = 200;
export const REMOTE_QUEUE_MS_MAX = 1000;

/** A shard that has shown no progress for this long, beyond its usual latency, has an outage and is not overloaded. */
export const PROGRESS_GAP_MS_MAX = 1000;

/**
 * Returns the bytes that may be in flight before the rate of a link is known. Measuring it costs round trips, so a long
 * link is assumed to carry about 32 Mbit/s.
 */
export function firstWindowBytes(roundTripMs: number): number {
  return Math.min(Math.max(4096 * roundTripMs, 1 << 16), 1 << 20);
}

assert(LOG_QUEUE_MS < APPLY_LAG_MS_MAX, 'lanes that keep to their windows must not stop the leader');
assert(APPLY_LAG_MS_MAX < READY_LAG_MS, 'a voter that is in step must become ready');
assert(VOTER_PATIENCE_MS < PACING_STALL_MS, 'only a voter that the majority needs may stall the leader');
assert(BREAK_EVEN_SPEED < AWAITED_SPEED_MIN, 'a voter that is awaited again must be fast enough to stay awaited');
assert(CATCH_UP_SPEED_MIN < BREAK_EVEN_SPEED, 'a replica must not give up at a speed for which its leader waits');
assert(LOG_QUEUE_MS <= REMOTE_QUEUE_MS_MIN, "a remote client must be able to fill its lane's window");
assert(LOG_QUEUE_MS + PARCELS_MS <= REMOTE_QUEUE_MS_MAX, "messages alone must not close a patient client's window");
