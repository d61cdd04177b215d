/** Formats the results of the default run as one table, followed by what its columns mean. */

import { describeUnchanged } from '../../src/cli/load/store-changes.ts';
import { HEADLINE } from '../harness/flags.ts';
import type { Row } from '../harness/row.ts';
import { FLOORS, type Floor, PEERS } from '../suites/headline/cases.ts';
import { cell, rounded, table, timesText, timeText } from './text.ts';

export function headlineTable(rows: readonly Row[]): string[] {
  const own = rows.filter(({ suite }) => suite === HEADLINE);
  if (own.length === 0) return [];
  const others = [{ key: 'base', title: 'base build' }, ...PEERS].filter(({ key }) => has(own, `${key}Times`));
  const head = [
    '',
    'per second',
    'median',
    '99th pct',
    'spread',
    ...others.map(({ title }) => `vs ${title}`),
    'vs a baseline',
  ];
  const body = own.flatMap((row, index) => {
    const heading = row['setup'] === own[index - 1]?.['setup'] ? [] : [String(row['setup'])];
    const title = `  ${String(row['title'])}`;
    if (!row.ok) return [...heading, `${title}: FAILED: ${String(row['error'])}`];
    const figures = [
      ...[cell(row.opsPerSecond, rounded), cell(row['p50Us'], timeText), cell(row['p99Us'], timeText)],
      cell(row['spreadPercent'], (percent) => `± ${Math.round(percent)} %`),
      ...others.map(({ key }) => cell(row[`${key}Times`], timesText)),
    ];
    return [...heading, [title, ...figures, besideText(row)]];
  });
  return ['', ...table([head, ...body]), '', ...legend(own), ...warnings(own)];
}

const has = (rows: readonly Row[], field: string): boolean => rows.some((row) => row[field] !== undefined);

function besideText({ floor, floorTimes, inProcessTimes, unshardedTimes }: Row): string {
  if (typeof floorTimes === 'number') return `${timesText(floorTimes)} ${FLOORS[floor as Floor].title}`;
  if (typeof unshardedTimes === 'number') return `${timesText(unshardedTimes)} the default shards`;
  return typeof inProcessTimes === 'number' ? `${timesText(inProcessTimes)} one process` : '';
}

function legend(rows: readonly Row[]): string[] {
  const floors = Object.entries(FLOORS).filter(([name]) => rows.some(({ floor }) => floor === name));
  const terms: { title: string; meaning: string }[] = [
    ...PEERS.filter(({ key }) => has(rows, `${key}Times`)),
    ...floors.map(([, floor]) => floor),
  ];
  if (has(rows, 'inProcessTimes'))
    terms.push({ title: 'one process', meaning: 'the same calls with all replicas in one process' });
  return [
    'A batch counts each of its entries. The median and the 99th percentile are the latency of a call at that full rate.',
    'The spread is how much the rate varied between rounds. Ratios compare rates, so above 1 × Synod is faster than:',
    ...table([['', ''], ...terms.map(({ title, meaning }) => [`  ${title}`, meaning])]).slice(1),
  ];
}

/** Returns the lines that say why figures are missing or should not be trusted. */
export function warnings(rows: readonly Row[]): string[] {
  const lines = rows.flatMap((row) => [
    ...[{ key: 'base', title: 'The base build' }, { key: 'floor', title: 'The floor' }, ...PEERS].flatMap(
      ({ key, title }) => {
        const [missing, failed] = [row[`${key}Missing`], row[`${key}Failed`]];
        if (missing !== undefined) return `${title} is optional and was left out, because ${String(missing)}`;
        return failed === undefined
          ? []
          : `${title} failed in at least one round, which was left out: ${String(failed)}`;
      },
    ),
    ...(Number(row['rejectedShare']) > 0
      ? [
          `The machine rejected up to ${rounded(100 * Number(row['rejectedShare']), 2)} % of a round of ${row.case}; rejected calls are counted.`,
        ]
      : []),
    ...describeUnchanged(Number(row['unchangedShare'] ?? 0)).map((text) => `${row.case}: ${text}`),
    ...(PEERS.some(({ key }) => has([row], `${key}Times`)) && (row['durability'] === 'memory' || row['replicas'] !== 3)
      ? ['The peers ignore the settings for durability and replicas, so they did other work than Synod.']
      : []),
    ...(row['disturbed'] === true
      ? [
          'DISTURBED: other programs or virtual machines used the processors during this run. Repeat it on an idle machine.',
        ]
      : []),
  ]);
  return lines.length === 0 ? [] : ['', ...new Set(lines)];
}
