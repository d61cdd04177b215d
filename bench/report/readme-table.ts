/** Formats the table of the README from the saved runs of the suites `service` and `workloads`. */
import type { Row } from '../harness/row.ts';
import { cell, rounded, timesText, timeText } from './text.ts';

/** Default settings and callers at every node come first, also where Synod is behind. */
export const README_CASES = [
  ...['put-48', 'put-3', 'mix-48', 'wallet-48', 'grants-48'].map((name) => `service/${name}`),
  ...['workloads/ycsb-a', 'workloads/jobs'],
];

function headingOf({ suite, setup, inFlight, workers }: Row): string {
  return suite === 'service'
    ? String(setup)
    : `${inFlight} callers at the leader only, workers: ${workers}, preferredNodes: [1]`;
}

/** Throws if a case is missing. */
export function readmeTable(rows: readonly Row[]): string[] {
  const own = README_CASES.map((name) => {
    const found = rows.find((row) => row.ok && `${row.suite}/${row.case}` === name);
    if (found === undefined)
      throw new Error(`The runs lack ${name}. Run that suite with --save, and name its file too.`);
    return found;
  });
  const head = ['Load', 'per second', 'vs Redis', 'median', "Redis's median", '99th pct'];
  const body = own.flatMap((row, index) => [
    ...(index > 0 && headingOf(row) === headingOf(own[index - 1]) ? [] : [[`**${headingOf(row)}**`]]),
    [
      ...[
        `${row['title']}${row.case === 'jobs' ? ', beside BullMQ' : ''}`,
        cell(row.opsPerSecond, rounded),
        cell(row['redisTimes'], timesText),
      ],
      ...['p50Us', 'redisP50Us', 'p99Us'].map((field) => cell(row[field], timeText)),
    ],
  ]);
  return [head, head.map(() => '---'), ...body].map(
    (cells) => `| ${cells.join(' | ')} |${' |'.repeat(head.length - cells.length)}`,
  );
}
