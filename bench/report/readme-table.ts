/** Formats the table of the README from the saved runs of the default run and of the other suites in README_PARTS. */
import type { Row } from '../harness/row.ts';
import { PEERS } from '../suites/headline/cases.ts';
import { cell, rounded, timesText, timeText } from './text.ts';

interface Part {
  heading: string;
  suite: string;
  cases: readonly string[];
  cells(row: Row): string[];
}

/** Each part also has the cases in which Synod is furthest behind. */
export const README_PARTS: readonly Part[] = [
  {
    heading: 'Peak throughput: three replicas in one process, 64-byte values',
    suite: 'headline',
    cases: ['lanes', 'put-many', 'put-4096', 'machine-4096', 'put-alone'],
    cells: rateCells,
  },
  {
    heading: 'A service: three node processes with callers at each, default settings',
    suite: 'service',
    cases: ['put-3', 'put-48', 'put-255', 'mix-48', 'wallet-48'],
    cells: rateCells,
  },
  {
    heading: 'Transactions: three nodes, 768 callers',
    suite: 'transfers',
    cases: ['uniform'],
    cells: (row) => rateCells({ ...row, title: 'a transfer with an id' }),
  },
  {
    heading: 'Distance: three nodes with simulated 60 ms round trips, called at a follower',
    suite: 'distance',
    cases: ['put-60ms', 'get-60ms', 'update-60ms', 'transaction-60ms'],
    cells: tripCells,
  },
  {
    heading: 'Overload: three nodes, commands that sleep 2 ms',
    suite: 'overload',
    cases: ['costly-commands'],
    cells: goodputCells,
  },
];

function rateCells(row: Row): string[] {
  const peers = PEERS.filter(({ key }) => row[`${key}Times`] !== undefined);
  return [
    `${row.case.startsWith('machine-') ? "a machine's " : ''}${row['title']}`,
    `${cell(row.opsPerSecond, rounded)}/s`,
    cell(row['p50Us'], timeText),
    peers.map(({ key, title }) => `${cell(row[`${key}Times`], timesText)} ${title}`).join(', '),
  ];
}

function tripCells(row: Row): string[] {
  const trips = (count: number): string => `${count.toFixed(2)} round trips`;
  const etcd = row['etcdFollowerTrips'];
  return [
    row.case.replace(/-\d+ms$/, ''),
    cell(row['followerTrips'], trips),
    cell(row['followerP50Us'], timeText),
    etcd === undefined ? '' : `etcd takes ${cell(etcd, (count) => count.toFixed(2))}`,
  ];
}

function goodputCells(row: Row): string[] {
  const share = Number(row['at1000Goodput']);
  return [
    'ten times the capacity',
    `${rounded(share * Number(row.opsPerSecond))}/s`,
    '',
    `${timesText(share)} the capacity`,
  ];
}

/** Throws if a case is missing. */
export function readmeTable(rows: readonly Row[]): string[] {
  const find = (suite: string, name: string): Row => {
    const found = rows.find((row) => row.ok && row.suite === suite && row.case === name);
    if (found === undefined)
      throw new Error(`The runs lack ${suite}/${name}. Run that suite with --save, and name its file too.`);
    return found;
  };
  const head = ['Load', 'Synod', 'median', 'compared with'];
  const body = README_PARTS.flatMap(({ heading, suite, cases, cells }) => [
    [`**${heading}**`, '', '', ''],
    ...cases.map((name) => cells(find(suite, name))),
  ]);
  return [head, head.map(() => '---'), ...body].map((cells) => `| ${cells.join(' | ')} |`.replaceAll('  ', ' '));
}
