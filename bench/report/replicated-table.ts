/** Formats the results of the suite `replicated` as one table, with a line for each system of each case. */
import type { Row } from '../harness/row.ts';
import { SHARDED } from '../suites/headline/cases.ts';
import { SYSTEMS } from '../suites/replicated/cases.ts';
import { warnings } from './headline-table.ts';
import { cell, rounded, table, timesText, timeText } from './text.ts';

const { synod: _, ...PEERS } = SYSTEMS;
const OTHERS = { base: 'base build', sharded: `Synod with ${SHARDED} shards`, ...PEERS };
const INSTALL = [
  'To install the peers from conda-forge:',
  '  micromamba create -y -p ~/synod-peers -c conda-forge postgresql valkey-server etcd',
  '  export PATH="$HOME/synod-peers/bin:$PATH"',
  'Or on Debian 13 and later:',
  '  apt install postgresql valkey-server etcd-server',
  '  export PATH="$(echo /usr/lib/postgresql/*/bin):$PATH"',
];

const spreadText = (percent: number): string => `± ${Math.round(percent)} %`;

export function replicatedTable(rows: readonly Row[]): string[] {
  const own = rows.filter(({ suite, ok }) => suite === 'replicated' && ok);
  if (own.length === 0) return [];
  const body = own.flatMap((row) => {
    const figures = (rate: string, p50: string, p99: string, spread: string): string[] => [
      cell(row[rate], rounded),
      cell(row[p50], timeText),
      cell(row[p99], timeText),
      cell(row[spread], spreadText),
    ];
    const others = Object.entries(OTHERS).filter(([key]) => row[`${key}Times`] !== undefined);
    return [
      String(row['title']),
      [`  ${SYSTEMS.synod}`, ...figures('opsPerSecond', 'p50Us', 'p99Us', 'spreadPercent'), ''],
      ...others.map(([key, title]) => [
        `  ${title} ${row[`${key}Version`] ?? ''}`,
        ...figures(`${key}PerSecond`, `${key}P50Us`, `${key}P99Us`, `${key}TimesSpreadPercent`),
        cell(row[`${key}Times`], timesText),
      ]),
    ];
  });
  const notes = (suffix: string, text: string): string[] =>
    own.flatMap((row) =>
      Object.entries(OTHERS).flatMap(([key, title]) =>
        row[key + suffix] === undefined ? [] : `${title} ${text} ${row[key + suffix]}`,
      ),
    );
  const missing = notes('Missing', 'is optional and was left out, because');
  return [
    '',
    ...table([['', 'per second', 'median', '99th pct', 'spread', "Synod's rate"], ...body]),
    '',
    'Each system shown has the right sums, and acknowledged no write while two of its three copies were stopped.',
    "The spread of a peer is that of the ratio. All processes share this host's cores and disk.",
    ...new Set([...notes('Failed', 'failed and was left out:'), ...missing]),
    ...(missing.length > 0 ? INSTALL : []),
    ...warnings(own),
  ];
}
