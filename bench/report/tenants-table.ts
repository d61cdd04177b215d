/** Formats the results of the suite `tenants` as one table, with a line for each layout of each setup. */
import type { Row } from '../harness/row.ts';
import { warnings } from './headline-table.ts';
import { cell, rounded, table, timesText, timeText } from './text.ts';

const HEADER = [
  '',
  'per second',
  'spread',
  'vs one shard',
  'CPU per call',
  'vs one shard',
  'busiest thread',
  'vs SQLite',
];

const counted = (count: unknown, noun: string): string => `${String(count)} ${noun}${count === 1 ? '' : 's'}`;

export const layoutTitle = (row: Row): string =>
  `${counted(row['shards'], 'shard')}, ${counted(row['workers'], 'worker')}`;

export function tenantsTable(rows: readonly Row[]): string[] {
  const own = rows.filter(({ suite, ok }) => suite === 'tenants' && ok);
  if (own.length === 0) return [];
  const body = [...new Set(own.map((row) => String(row['setup'])))].flatMap((setup) => {
    const layouts = own.filter((row) => row['setup'] === setup);
    const { sqlitePerSecond, sqliteCpuUs } = layouts[0];
    const sqlite = ['  SQLite, no replicas', cell(sqlitePerSecond, rounded), '', '', cell(sqliteCpuUs, timeText)];
    return [setup, ...layouts.map(cellsOf), [...sqlite, '', '', '']];
  });
  return [
    '',
    ...table([HEADER, ...body]),
    '',
    "Each line has the right sums. The CPU time is that of all processes, and includes the callers'.",
    "The busiest thread is shown as a share of its process's CPU time. Further cores can help only as far as it is small.",
    ...warnings(own),
  ];
}

function cellsOf(row: Row): string[] {
  return [
    `  ${layoutTitle(row)}`,
    cell(row.opsPerSecond, rounded),
    cell(row['spreadPercent'], (percent) => `± ${Math.round(percent)} %`),
    cell(row['oneShardTimes'], timesText),
    cell(row['cpuUs'], timeText),
    cell(row['oneShardCpuTimes'], timesText),
    cell(row['busiestShare'], (share) => `${Math.round(100 * share)} %`),
    cell(row['sqliteTimes'], timesText),
  ];
}
