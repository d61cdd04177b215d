/** Formats the results of the suite `breadth` as one table, with the worst ratios first. */
import type { Row } from '../harness/row.ts';
import { warnings } from './headline-table.ts';
import { cell, table, timesText, timeText } from './text.ts';

export function breadthTable(rows: readonly Row[]): string[] {
  const own = rows.filter(({ suite, ok }) => suite === 'breadth' && ok);
  if (own.length === 0) return [];
  const timesOf = (row: Row): number => Number(row['times'] ?? 0);
  const body = own
    .toSorted((one, other) => timesOf(other) - timesOf(one))
    .map((row) => [
      row.case,
      cell(row['times'], timesText),
      cell(row['cpuUs'], timeText),
      cell(row['otherCpuUs'], timeText),
      row['skipped'] === undefined ? String(row['beside']) : `skipped: ${String(row['skipped'])}`,
    ]);
  return [
    '',
    ...table([['CPU time per call or entry', 'ratio', 'Synod', 'other', 'beside'], ...body]),
    ...warnings(own),
  ];
}
