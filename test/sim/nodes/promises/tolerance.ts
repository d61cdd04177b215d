/**
 * Everything that the model leaves open about time. A deadline is a window of real time, and an expected number may be a
 * range. Callers keep their calls out of all windows, so each call has one right answer.
 */

/** A deadline takes effect at most this late while a leader runs: a tick, and the round trips of a slot. */
export const LATE_MS = 200;
/** A start, or a transfer of the leadership, may postpone a delay by this much. Nothing may bring a delay forward. */
export const CHANGE_MS = 1500;
/** The same for the loss of a leader while other nodes run. */
export const FAILOVER_MS = 3000;
/** A query's log time may be this old, so a time to live may read this much too high. */
export const STALE_MS = 1000;
/** A wall clock that counts as right differs from real time by at most this much. */
export const SKEW_MS = 200;
/** A date may pass this early by the leader's wall clock. */
export const DATE_EARLY_MS = 100;

/** An interval of real time, in Unix milliseconds, within which something happens. */
export interface Span {
  from: number;
  to: number;
}

/** Two events are so close that the manual allows either order. The run ends there, without a verdict on that call. */
export class Undecided extends Error {}

/** Stands for any number in a range, also after a copy through JSON. */
export const between = (low: number, high: number): { between: number[] } => ({
  between: [Math.floor(low), Math.ceil(high)],
});

/** Describes the first place where `actual` is not what `expected` allows. Returns undefined if there is none. */
export function difference(actual: unknown, expected: unknown, path = ''): string | undefined {
  const text = (): string =>
    `${path || 'the result'} is ${JSON.stringify(actual)}, but must be ${JSON.stringify(expected)}`;
  if (typeof expected !== 'object' || expected === null) return actual === expected ? undefined : text();
  if ('between' in expected) {
    const [low, high] = expected.between as number[];
    return typeof actual === 'number' && actual >= low && actual <= high ? undefined : text();
  }
  if (typeof actual !== 'object' || actual === null || Array.isArray(actual) !== Array.isArray(expected)) return text();
  for (const name of new Set([...Object.keys(expected), ...Object.keys(actual)])) {
    const found = difference(Reflect.get(actual, name), Reflect.get(expected, name), `${path}[${name}]`);
    if (found !== undefined) return found;
  }
  return undefined;
}
