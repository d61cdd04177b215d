/** Saves a run as JSON lines, the format of `--json`, and compares a run with a saved one. */
import { readFileSync, writeFileSync } from 'node:fs';
import { FlagError } from '../../src/cli/args/flags.ts';
import { decodeText, NOT_TEXT } from '../../src/config/decode-text.ts';
import { middle } from '../harness/compare.ts';
import { type Row, toJson } from '../harness/row.ts';
import { spreadPercent } from '../harness/statistics.ts';
import { cell, rounded, table, timeText } from './text.ts';

/** Two processes of one build differ by this much even if the rounds within each agree. */
const NOISE_PERCENT_MIN = 10;
/** The spread that is assumed for a case that reports none. */
const UNKNOWN_SPREAD_PERCENT = 10;
/** The fields that say what was measured, and where. */
const CONDITIONS = [
  'cpuModel',
  'cpus',
  'nodeVersion',
  'replicas',
  'shards',
  'workers',
  'payloadBytes',
  'keys',
  'durability',
  'machine',
  'command',
  'peerInFlight',
  'options',
];

export function saveRun(file: string, rows: readonly Row[]): void {
  writeFileSync(file, rows.map((row) => `${toJson(row)}\n`).join(''));
}

/** Reads a saved run. Other lines, such as npm's banner above redirected output, are skipped. Throws FlagError. */
export async function readRun(file: string): Promise<Row[]> {
  let rows: Row[];
  try {
    const text = await decodeText(readFileSync(file));
    if (text === undefined) throw new Error(NOT_TEXT);
    const lines = text.split(/\r?\n/).filter((line) => line.startsWith('{"name":"bench"'));
    rows = lines.map((line) => JSON.parse(line) as Row);
  } catch (error) {
    throw new FlagError(
      '--compare',
      `cannot read '${file}' (${(error as Error).message}); pass a file that --save wrote`,
    );
  }
  if (rows.length === 0) throw new FlagError('--compare', `'${file}' has no results; pass a file that --save wrote`);
  return rows;
}

const keyOf = (row: Row): string => `${row.suite}/${row.case}`;

/** Returns the figure by which a row is judged: its rate, or else its median latency. It is NaN if there is neither. */
const resultOf = (row: Row): number => Number(row.opsPerSecond ?? row['p50Us']);
const spreadOf = (row: Row): number =>
  Number(row['spreadPercent'] ?? row['windowSpreadPercent'] ?? UNKNOWN_SPREAD_PERCENT);

/**
 * Returns one row per case. Of several runs of a case, it takes the one with the middle result, and widens its spread
 * to that between the runs. A failure in any run is the case's result.
 */
export function onePerCase(rows: readonly Row[]): Row[] {
  return [...new Set(rows.map(keyOf))].map((key) => {
    const runs = rows.filter((row) => keyOf(row) === key).toSorted((a, b) => resultOf(a) - resultOf(b));
    const row = runs.find(({ ok }) => !ok) ?? runs[runs.length >> 1];
    const between = spreadPercent(runs.map(resultOf));
    if (between === undefined || Number.isNaN(between)) return row;
    return { ...row, spreadPercent: Math.max(between, middle(runs.map(spreadOf))) };
  });
}

/** Says how `now` differs from `saved`. A difference counts only if it exceeds the two spreads together. */
export function verdict(saved: Row, now: Row): string {
  const speed =
    typeof now.opsPerSecond === 'number' ? resultOf(now) / resultOf(saved) : resultOf(saved) / resultOf(now);
  const noise = Math.max(NOISE_PERCENT_MIN, spreadOf(saved) + spreadOf(now));
  // The larger figure is divided by the smaller, so that the order of the two runs does not change the verdict.
  if (100 * (Math.max(speed, 1 / speed) - 1) <= noise) return `none (the noise is ${Math.round(noise)} %)`;
  if (speed >= 3) return `${rounded(speed, 2)} times as fast`;
  return `${Math.round(100 * Math.abs(speed - 1))} % ${speed > 1 ? 'faster' : 'slower'}`;
}

export function comparisonTable(savedRows: readonly Row[], rows: readonly Row[], file: string): string[] {
  const saved = new Map(onePerCase(savedRows).map((row) => [keyOf(row), row]));
  const pairs: [Row, Row][] = [];
  const body = onePerCase(rows).flatMap((now) => {
    if (!(resultOf(now) > 0)) return [];
    const before = saved.get(keyOf(now));
    const format = typeof now.opsPerSecond === 'number' ? (rate: number) => `${rounded(rate)}/s` : timeText;
    const label = now['title'] === undefined ? keyOf(now) : `${now.case}: ${String(now['title'])}`;
    if (before === undefined || !(resultOf(before) > 0))
      return [[label, '-', cell(resultOf(now), format), 'not in the saved run']];
    pairs.push([before, now]);
    return [[label, format(resultOf(before)), format(resultOf(now)), verdict(before, now)]];
  });
  if (body.length === 0) return ['', `No case of this run has a rate or a latency to compare with ${file}.`];
  return ['', ...table([[`Compared with ${file}`, 'saved', 'now', 'difference'], ...body]), ...caveats(pairs)];
}

/** Names what else differs between the two runs, so that it is not mistaken for a change of the code. */
function caveats(pairs: readonly [Row, Row][]): string[] {
  const changes = new Map<string, string>();
  for (const [before, now] of pairs) {
    for (const name of CONDITIONS.filter((one) => (before[one] ?? null) !== (now[one] ?? null)))
      if (!changes.has(name)) changes.set(name, `${name} from ${String(before[name])} to ${String(now[name])}`);
  }
  const lines = changes.size === 0 ? [] : [`Changed since the saved run: ${[...changes.values()].join('; ')}.`];
  const floors = new Map(
    pairs.map(([a, b]) => [b['floor'], Number(b['floorPerSecond']) / Number(a['floorPerSecond'])]),
  );
  const drift = middle([...floors.values()].filter(Number.isFinite));
  if (100 * Math.abs(drift - 1) > NOISE_PERCENT_MIN)
    lines.push(`The host itself changed: the bare floors ran at ${drift.toFixed(2)} × their saved rate.`);
  if (pairs.flat().some((row) => row['disturbed'] === true))
    lines.push('Other programs disturbed at least one of the two runs, so a difference may be theirs.');
  return lines;
}
