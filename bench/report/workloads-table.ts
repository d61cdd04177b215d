/** Formats the results of the suite `workloads` as one table. */
import type { Row } from '../harness/row.ts';
import { warnings } from './headline-table.ts';
import { cell, rounded, table, timesText, timeText } from './text.ts';

const COLUMNS: readonly (readonly [title: string, field: string, format: (value: number) => string])[] = [
  ['3 nodes/s', 'opsPerSecond', rounded],
  ['99th pct', 'p99Us', timeText],
  ['spread', 'spreadPercent', (percent) => `± ${Math.round(percent)} %`],
  ['vs base build', 'baseTimes', timesText],
  ['vs Redis', 'redisTimes', timesText],
  ['one process/s', 'inProcessPerSecond', rounded],
  ['vs Redis', 'inProcessRedisTimes', timesText],
  ['Redis/s', 'redisPerSecond', rounded],
  ['99th pct', 'redisP99Us', timeText],
];

export function workloadsTable(rows: readonly Row[]): string[] {
  const own = rows.filter(({ suite, ok }) => suite === 'workloads' && ok);
  if (own.length === 0) return [];
  const columns = COLUMNS.filter(([, field]) => own.some((row) => typeof row[field] === 'number'));
  const body = own.map((row) => [
    String(row['title']),
    ...columns.map(([, field, format]) => cell(row[field], format)),
    '',
  ]);
  return [
    '',
    ...table([['', ...columns.map(([title]) => title), ''], ...body]),
    '',
    `Each load has ${own[0]['inFlight']} callers. Redis is one server without replicas, with appendfsync always. Above 1 ×, Synod is faster.`,
    ...warnings(own),
  ];
}
