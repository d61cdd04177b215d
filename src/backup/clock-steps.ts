/**
 * Finds the steps of the clock that has stamped a shard's batches, and the times that they make ambiguous.
 *
 * Under one leader, log time advances like real time, so any other change of the stamps is a step. Between two leaders
 * it may stand still, so only a step back shows. Nothing tells which side of a step was right. A time is therefore
 * ambiguous if the batch before or after a step precedes it by one clock, and follows it by the other.
 *
 *   real time   10   11   12   13
 *   stamp       10   71   72   13          steps of +60 and -60; the times from 10 to 73 are ambiguous
 */
import type { Slot } from '../base/types.ts';

/** A smaller difference is the ordinary error between two leaders' clocks. */
const CLOCK_ERROR_MS = 1000;
/** The most that a wall clock is slewed against the monotonic one. */
const DRIFT = 1 / 2000;

/** A batch with a known time. */
export interface Reading {
  slot: Slot;
  atMs: number;
  logTimeMs: number;
  /** True if log time has run without a pause since the reading before. */
  isMeasured: boolean;
}

export interface Ambiguity {
  /** The size of the step, which is negative for a step back. */
  stepMs: number;
  /** The times that this step makes ambiguous. */
  fromMs: number;
  toMs: number;
  /** The state of that time ends before one of these slots, or before one between them. */
  earliest: Slot;
  latest: Slot;
}

/** Returns the step between two consecutive readings, or 0. */
export function stepBetween(before: Reading, after: Reading): number {
  const elapsedMs = Math.max(0, after.logTimeMs - before.logTimeMs);
  const stepMs = after.atMs - before.atMs - elapsedMs;
  const isStep = Math.abs(stepMs) > CLOCK_ERROR_MS + DRIFT * elapsedMs && (stepMs < 0 || after.isMeasured);
  return isStep ? stepMs : 0;
}

/** Returns undefined if all clocks agree on the batches up to `timeMs`. `end` follows the slots of all readings. */
export function findAmbiguity(readings: readonly Reading[], end: Slot, timeMs: number): Ambiguity | undefined {
  // The sum of the steps up to each reading. Without it, the stamps are those of one steady clock.
  const shifts = new Float64Array(readings.length);
  for (let i = 1; i < readings.length; i++) shifts[i] = shifts[i - 1] + stepBetween(readings[i - 1], readings[i]);
  const cutByClockOf = (anchor: number): Slot => {
    const later = readings.findIndex(({ atMs }, i) => atMs - shifts[i] > timeMs - shifts[anchor]);
    return later < 0 ? end : (readings[later - 1]?.slot ?? readings[0].slot) + 1;
  };
  for (let i = 1; i < readings.length; i++) {
    const stepMs = shifts[i] - shifts[i - 1];
    if (stepMs === 0) continue;
    const spans = ambiguousSpans(readings, i, stepMs);
    if (!spans.some(([fromMs, toMs]) => fromMs <= timeMs && timeMs < toMs)) continue;
    const cuts = [cutByClockOf(i - 1), cutByClockOf(i), readings[i - 1].slot + 1];
    const [fromMs, toMs] = [Math.min(...spans.flat()), Math.max(...spans.flat())];
    return { stepMs, fromMs, toMs, earliest: Math.min(...cuts), latest: Math.max(...cuts) };
  }
  return undefined;
}

/** Returns the times at which the two clocks disagree about the reading before `at`, and those for the one at `at`. */
function ambiguousSpans(readings: readonly Reading[], at: number, stepMs: number): [number, number][] {
  const [beforeMs, afterMs] = [readings[at - 1].atMs, readings[at].atMs];
  if (stepMs > 0)
    return [
      [beforeMs, beforeMs + stepMs],
      [afterMs - stepMs, afterMs],
    ];
  // A leader with a wrong clock may have come or gone without a visible step, so all stamps that contradict the other
  // side are in doubt. A step across an election appears smaller by its duration, and so counts twice.
  const doubtMs = readings[at].isMeasured ? stepMs : 2 * stepMs;
  let [first, last] = [at, at - 1];
  while (readings[first - 1]?.atMs > afterMs) first -= 1;
  while (readings[last + 1]?.atMs < beforeMs) last += 1;
  const fromMs = Math.max(readings[first - 1]?.atMs ?? 0, readings[first].atMs + doubtMs);
  const toMs = Math.min(readings[last + 1]?.atMs ?? Number.POSITIVE_INFINITY, readings[last].atMs - doubtMs);
  return [
    [Math.min(beforeMs + stepMs, first < at ? fromMs : beforeMs), beforeMs],
    [afterMs, Math.max(afterMs - stepMs, last >= at ? toMs : afterMs)],
  ];
}
