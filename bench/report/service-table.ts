/** Formats the results of the suite `service` as one table, with a line for each side of each case. */
import type { Row } from '../harness/row.ts';
import { SHARDED } from '../suites/headline/cases.ts';
import { warnings } from './headline-table.ts';
import { cell, rounded, table, timesText, timeText } from './text.ts';

const OTHERS = { base: 'base build', sharded: `${SHARDED} shards`, redis: 'Redis', floor: 'floor' };
/** The title of each column, its field for Synod, and the suffix of its field for another side. */
const COLUMNS = [
  ['per second', 'opsPerSecond', 'PerSecond', rounded],
  ['slowest node', 'slowestPerSecond', 'SlowestPerSecond', rounded],
  ['median', 'p50Us', 'P50Us', timeText],
  ['99th pct', 'p99Us', 'P99Us', timeText],
  ['CPU per call', 'cpuUs', 'CpuUs', timeText],
] as const;

export function serviceTable(rows: readonly Row[]): string[] {
  const own = rows.filter(({ suite, ok }) => suite === 'service' && ok);
  if (own.length === 0) return [];
  const body = own.flatMap((row, index) => [
    ...(row['setup'] === own[index - 1]?.['setup'] ? [] : [String(row['setup'])]),
    [
      `  ${row['title']}`,
      ...COLUMNS.map(([, field, , format]) => cell(row[field], format)),
      cell(row['spreadPercent'], (percent) => `± ${Math.round(percent)} %`),
      '',
    ],
    ...Object.entries(OTHERS)
      .filter(([prefix]) => row[`${prefix}Times`] !== undefined)
      .map(([prefix, title]) => [
        `    ${title}`,
        ...COLUMNS.map(([, , suffix, format]) => cell(row[prefix + suffix], format)),
        '',
        row['offeredPerSecond'] === undefined ? cell(row[`${prefix}Times`], timesText) : '',
      ]),
  ]);
  return [
    '',
    ...table([['', ...COLUMNS.map(([title]) => title), 'spread', "Synod's rate"], ...body]),
    '',
    'The median is that of the middle node, and the 99th percentile that of the worst. CPU time is that of all processes.',
    'Redis is one server without replicas, with appendfsync always. The floor is a bare exchange with three durable copies.',
    ...warnings(own),
  ];
}
