/** Formats the results of the suite `distance`: tables of the calls, the pipelines and the mixes. */
import type { Row } from '../harness/row.ts';
import { warnings } from './headline-table.ts';
import { cell, rounded, table, timesText, timeText } from './text.ts';

/** The prefix of each column's figures, and its title. */
const COLUMNS = [
  ['leader', 'leader'],
  ['follower', 'follower'],
  ['baseLeader', 'base leader'],
  ['baseFollower', 'base follower'],
  ['etcdLeader', 'etcd leader'],
  ['etcdFollower', 'etcd follower'],
] as const;

const MIX_COLUMNS = [
  ['put', 'put'],
  ['command', 'command'],
  ['id', 'with id'],
  ['putAndCommand', 'put + command'],
  ['putAndId', 'put + with id'],
  ['commandAndId', 'command + with id'],
] as const;

export function distanceTable(rows: readonly Row[]): string[] {
  const own = rows.filter(({ suite, ok }) => suite === 'distance' && ok);
  if (own.length === 0) return [];
  const trips = (row: Row, prefix: string): string =>
    cell(row[`${prefix}Trips`], (count) => `${count.toFixed(2)} (${cell(row[`${prefix}P50Us`], timeText)})`);
  const rate = (row: Row, prefix: string): string => {
    const share = row[`${prefix}OfLoopback`] ?? row[`${prefix}OfSlower`];
    return cell(row[`${prefix}PerSecond`], rounded) + (share === undefined ? '' : ` (${cell(share, timesText)})`);
  };
  const notes = own.flatMap((row) =>
    ['etcdMissing', 'etcdFailed', 'baseFailed'].flatMap((name) =>
      row[name] === undefined ? [] : `No figures for ${name.slice(0, 4)}: ${row[name]}`,
    ),
  );
  return [
    ...section('round trips (median)', own, 'Trips', trips),
    ...section('puts per second (of loopback)', own, 'PerSecond', rate),
    ...section('writes per second (of the slower kind)', own, 'PerSecond', rate, MIX_COLUMNS),
    ...new Set(notes),
    ...warnings(own),
  ];
}

function section(
  title: string,
  all: Row[],
  figure: string,
  format: (row: Row, prefix: string) => string,
  known: readonly (readonly [prefix: string, title: string])[] = COLUMNS,
): string[] {
  const rows = all.filter((row) => row[known[0][0] + figure] !== undefined);
  if (rows.length === 0) return [];
  const columns = known.filter(([prefix]) => rows.some((row) => row[prefix + figure] !== undefined));
  const body = rows.map((row) => [row.case, ...columns.map(([prefix]) => format(row, prefix)), '']);
  return ['', ...table([[title, ...columns.map(([, heading]) => heading), ''], ...body])];
}
