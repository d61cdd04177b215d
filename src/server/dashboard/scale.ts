/**
 * Computes the scales of the dashboard's plots: the upper limit of a chart's value axis, and how many shards share one
 * column in the plot of shard leaders.
 */
const SCALE_STEPS = [1, 1.5, 2, 3, 4, 5, 6, 8, 10];

/**
 * Returns a round upper limit for the value axis. The previous limit, `before`, is kept until the values exceed it or
 * fall below about half of it, so that the plot does not keep rescaling.
 */
export function scaleFor(values: readonly (number | null)[], before = 0): number {
  const most = values.reduce<number>((max, value) => Math.max(max, value ?? 0), 0) * 1.08 || 1;
  if (most <= before && most > before * 0.45) return before;
  const power = 10 ** Math.floor(Math.log10(most));
  return power * (SCALE_STEPS.find((step) => step * power >= most) ?? 10);
}

/**
 * Lays out the plot of shard leaders. Returns its number of columns, and the number of adjacent shards in each column
 * (`size`), which is 1 if all shards fit the width.
 */
export function columnsOf(shards: number, width: number): { size: number; columns: number } {
  const size = Math.ceil(shards / (width < 600 ? 64 : 128));
  return { size, columns: Math.ceil(shards / size) };
}
