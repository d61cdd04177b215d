/** Formats the table of the README from the saved runs of the default run and of the other suites in README_PARTS. */
import type { Row } from '../harness/row.ts';
import { PEERS } from '../suites/headline/cases.ts';
import { SYSTEMS } from '../suites/replicated/cases.ts';
import { cell, rounded, timesText } from './text.ts';

interface Part {
  heading: string;
  suite: string;
  cases: readonly string[];
  cells(row: Row): string[];
}

/** The systems with the same guarantee come first. The parts include the cases in which Synod is furthest behind. */
export const README_PARTS: readonly Part[] = [
  {
    heading: 'The same guarantee: three copies, of which two are durable before the answer',
    suite: 'replicated',
    cases: ['put-3', 'put-48', 'put-255', 'tpcb-3', 'tpcb-255'],
    cells: rateCells,
  },
  {
    heading: 'Three nodes, against one durable Redis without replicas',
    suite: 'service',
    cases: ['put-3', 'put-48', 'put-255', 'mix-48', 'wallet-48'],
    cells: rateCells,
  },
  {
    heading: 'Three replicas in one process',
    suite: 'headline',
    cases: ['lanes', 'put-4096', 'machine-4096', 'put-alone'],
    cells: rateCells,
  },
  {
    heading: 'Three nodes with 60 ms round trips, called at a follower',
    suite: 'distance',
    cases: ['put-60ms'],
    cells: tripCells,
  },
];

const { synod: _, ...REPLICATED_PEERS } = SYSTEMS;
const PEER_TITLES = [...Object.entries(REPLICATED_PEERS), ...PEERS.map(({ key, title }) => [key, title])];

function rateCells(row: Row): string[] {
  const peers = PEER_TITLES.filter(([key]) => row[`${key}Times`] !== undefined);
  return [
    `${row.case.startsWith('machine-') ? "a machine's " : ''}${row['title']}`,
    `${cell(row.opsPerSecond, rounded)}/s`,
    peers.map(([key, title]) => `${cell(row[`${key}Times`], timesText)} ${title}`).join(', '),
  ];
}

function tripCells(row: Row): string[] {
  const etcd = row['etcdFollowerTrips'];
  return [
    row.case.replace(/-\d+ms$/, ''),
    cell(row['followerTrips'], (count) => `${count.toFixed(2)} round trips`),
    etcd === undefined ? '' : `etcd takes ${cell(etcd, (count) => count.toFixed(2))}`,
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
  const head = ['Load', 'Synod', 'compared with'];
  const body = README_PARTS.flatMap(({ heading, suite, cases, cells }) => [
    [`**${heading}**`, '', ''],
    ...cases.map((name) => cells(find(suite, name))),
  ]);
  return [head, head.map(() => '---'), ...body].map((cells) => `| ${cells.join(' | ')} |`.replaceAll('  ', ' '));
}
