/** Formats figures and tables for people. */

/** Returns a number with three significant digits and thousands separators. */
export function rounded(value: number, digits = 3): string {
  return value.toLocaleString('en-US', { maximumSignificantDigits: digits });
}

export function timeText(us: number): string {
  if (us < 999.5) return `${rounded(us, us < 10 ? 2 : 3)} µs`;
  return us < 999_500 ? `${rounded(us / 1e3)} ms` : `${rounded(us / 1e6)} s`;
}

export const timesText = (ratio: number): string =>
  `${ratio < 0.01 ? rounded(ratio, 1) : ratio.toFixed(ratio < 10 ? 2 : 1)} ×`;

/** Formats a figure of a row, which may be absent. */
export const cell = (value: unknown, format: (value: number) => string): string =>
  typeof value === 'number' ? format(value) : '-';

/**
 * Aligns a table. The first and the last column are text, and the others are figures. A line that is a string, such as
 * a heading, does not affect the widths.
 */
export function table(lines: readonly (string | readonly string[])[]): string[] {
  const rows = lines.filter((line) => typeof line !== 'string');
  const widths = rows[0].map((_, column) => Math.max(...rows.map((row) => row[column].length)));
  const pad = (text: string, column: number): string =>
    column === 0 || column === widths.length - 1 ? text.padEnd(widths[column]) : text.padStart(widths[column]);
  return lines.map((line) => (typeof line === 'string' ? line : line.map(pad).join('  ').trimEnd()));
}
