/** Formats the results of the suite `counts` as one table, with a line for each role and build of each case. */
import type { Row } from '../harness/row.ts';
import { COUNTS, fieldOf, ROLES } from '../suites/counts/counts.ts';
import { warnings } from './headline-table.ts';
import { cell, rounded, table } from './text.ts';

const BUILDS = { own: '', base: ', base build' };

export function countsTable(rows: readonly Row[]): string[] {
  const own = rows.filter(({ suite, ok }) => suite === 'counts' && ok);
  if (own.length === 0) return [];
  const body = own.flatMap((row) => [
    String(row['title']),
    ...ROLES.flatMap((role) =>
      Object.entries(BUILDS)
        .filter(([build]) => row[fieldOf(build, role, 'iterations')] !== undefined)
        .map(([build, suffix]) => [
          `  ${role}${suffix}`,
          ...Object.keys(COUNTS).map((count) => cell(row[fieldOf(build, role, count)], rounded)),
          '',
        ]),
    ),
  ]);
  return [
    '',
    ...table([['per command', ...Object.values(COUNTS), ''], ...body]),
    '',
    'Each figure is that of one node, divided by the commands of all three.',
    ...warnings(own),
  ];
}
