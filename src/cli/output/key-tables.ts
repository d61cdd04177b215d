/** Formats the result of `topKeys` as two tables. */
import table from 'text-table';
import type { TopKey, TopKeys } from '../../api/top-keys.ts';
import { formatBytes } from '../../base/format-bytes.ts';
import { printable } from '../../base/printable.ts';

const count = (number: number): string => number.toLocaleString('en-US');

export function keyTables({ busiest, largest }: TopKeys): string {
  return [
    section('Busiest', ['writes/s', 'reads/s'], busiest, (row) => [
      count(row.writesPerSecond),
      count(row.readsPerSecond),
    ]),
    section('Largest', ['size', 'values'], largest, (row) => [formatBytes(row.bytes), count(row.values)]),
  ].join('\n\n');
}

function section<Row extends TopKey>(
  title: string,
  head: string[],
  rows: Row[],
  figures: (row: Row) => string[],
): string {
  if (rows.length === 0) return `${title}: none`;
  const cells = rows.map((row) => [...figures(row), row.shard, printable(row.type), printable(row.key)]);
  return `${title}\n${table([[...head, 'shard', 'type', 'key'], ...cells], { align: ['r', 'r', 'r'] })}`;
}
