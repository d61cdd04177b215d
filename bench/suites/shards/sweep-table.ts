/** Formats the results of the shards suite as a table. */
import { grouped, type Row } from '../../harness/row.ts';

/**
 * Returns one table line per shard count, and a last line that names the fastest. Results that were disturbed by other
 * programs' CPU use are eligible as fastest only if all were disturbed.
 */
export function sweepTable(rows: readonly Row[]): string[] {
  const measured = rows.filter((row) => row.suite === 'shards' && row.ok && row.case.startsWith('shards-'));
  if (measured.length === 0) return [];
  const head = ['shards', 'commands/s', 'p50 µs', 'p99 µs', 'leaders per replica'];
  const body = measured.map((row) => [
    String(row['shards']),
    grouped(row.opsPerSecond as number),
    grouped(row.latencyUs?.p50 ?? 0),
    grouped(row.latencyUs?.p99 ?? 0),
    String(row['leaders'] ?? ''),
  ]);
  const undisturbed = measured.filter((row) => row['disturbed'] !== true);
  const candidates = undisturbed.length > 0 ? undisturbed : measured;
  const best = candidates.reduce((a, b) => ((b.opsPerSecond as number) > (a.opsPerSecond as number) ? b : a));
  return [
    ...aligned([head, ...body]),
    `best here: --shards ${String(best['shards'])}, ${grouped(best.opsPerSecond as number)} commands/s`,
  ];
}

export function aligned(lines: readonly (readonly string[])[]): string[] {
  const widths = (lines[0] ?? []).map((_, column) => Math.max(...lines.map((line) => (line[column] ?? '').length)));
  return lines.map((line) => line.map((text, column) => text.padStart(widths[column] ?? 0)).join('  '));
}
