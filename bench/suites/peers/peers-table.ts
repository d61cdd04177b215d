/**
 * Formats the comparison of Synod with other engines (C raft and Redis) as a table, followed by a line for each engine
 * that is not installed or has failed.
 */
import { grouped, type Row } from '../../harness/row.ts';
import { aligned } from '../shards/sweep-table.ts';

const PEERS: readonly (readonly [string, string])[] = [
  ['cRaft', 'C raft'],
  ['redis', 'redis, no replicas'],
];

export function peersTable(rows: readonly Row[]): string[] {
  const measured = rows.filter((row) => row.suite === 'peers' && row.ok);
  if (measured.length === 0) return [];
  const cell = (value: unknown, unit = ''): string => (typeof value === 'number' ? `${grouped(value)}${unit}` : '-');
  const head = ['load', 'Synod/s', 'p50 µs', ...PEERS.flatMap(([, title]) => [`${title}/s`, 'p50 µs', 'Synod is'])];
  const body = measured.map((row) => [
    row.case,
    cell(row.opsPerSecond),
    cell(row['p50Us']),
    ...PEERS.flatMap(([name]) => [
      cell(row[`${name}PerSecond`]),
      cell(row[`${name}P50Us`]),
      cell(row[`${name}Times`], ' x'),
    ]),
  ]);
  const missing = PEERS.flatMap(([name, title]) => {
    const reason = measured[0]?.[`${name}Missing`];
    const failed = measured.filter((row) => row[`${name}Failed`] !== undefined);
    const failures = failed.map((row) => `${title} failed in ${row.case}: ${String(row[`${name}Failed`])}`);
    return reason === undefined ? failures : [`${title} did not run: ${String(reason)}`];
  });
  return [...aligned([head, ...body]), ...missing];
}
