/** Summarizes the results of several rounds or runs. */

/** Returns the median of an array that is already sorted. */
export function median(sorted: readonly number[]): number {
  const middle = sorted.length >> 1;
  return sorted.length % 2 === 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2;
}

/** With at least this many values, the best and the worst do not count toward the spread. */
const TRIMMED_FROM = 5;

/** Returns half of the range of the values, as a percentage of their median. A single value has no spread. */
export function spreadPercent(values: readonly number[]): number | undefined {
  if (values.length < 2) return undefined;
  const sorted = values.toSorted((a, b) => a - b);
  const trimmed = values.length >= TRIMMED_FROM ? 1 : 0;
  return (50 * (sorted[sorted.length - 1 - trimmed] - sorted[trimmed])) / median(sorted);
}
