/**
 * Implements `--repeat N`: it runs the benchmark in N processes, and prints each case's median and range. The cases run
 * in the order A B C, A B C, so a slow period of the machine affects all of them.
 */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import type { Settings } from './flags.ts';
import { grouped, type Row, toJson, toText } from './row.ts';

const OUTPUT_BYTES_MAX = 1 << 26;

export function repeat(args: readonly string[], settings: Settings): number {
  const main = fileURLToPath(new URL('../main.js', import.meta.url));
  const rows: Row[] = [];
  let status = 0;
  for (let repetition = 1; repetition <= settings.repeat; repetition++) {
    const child = [main, ...withoutRepeat(args), ...(settings.json ? [] : ['--json'])];
    const run = spawnSync(process.execPath, child, {
      encoding: 'utf8',
      maxBuffer: OUTPUT_BYTES_MAX,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    if (run.status !== 0) status = 1;
    for (const line of run.stdout.split('\n').filter((text) => text.startsWith('{'))) {
      const row: Row = { ...(JSON.parse(line) as Row), repetition };
      rows.push(row);
      console.log(settings.json ? toJson(row) : toText(row));
    }
  }
  if (!settings.json) for (const line of medianLines(rows)) console.log(line);
  return status;
}

export function withoutRepeat(args: readonly string[]): string[] {
  return args.filter((arg, index) => !arg.startsWith('--repeat') && args[index - 1] !== '--repeat');
}

/**
 * Formats the median and range of each case's rate. Runs that were disturbed by other programs' CPU use are ignored,
 * unless all runs of the case were disturbed.
 */
export function medianLines(rows: readonly Row[]): string[] {
  const cases = new Map<string, Row[]>();
  for (const row of rows.filter(({ ok, opsPerSecond }) => ok && typeof opsPerSecond === 'number')) {
    const key = `${row.suite}/${row.case}`;
    cases.set(key, [...(cases.get(key) ?? []), row]);
  }
  return [...cases].map(([key, all]) => {
    const undisturbed = all.filter((row) => row['disturbed'] !== true);
    const counted = undisturbed.length > 0 ? undisturbed : all;
    const rates = counted.map((row) => row.opsPerSecond as number).sort((a, b) => a - b);
    const range = `${grouped(rates[0])} to ${grouped(rates[rates.length - 1])}`;
    const note = counted.length < all.length ? `, ${all.length - counted.length} excluded as disturbed` : '';
    return `median ${key.padEnd(34)} ${grouped(median(rates)).padStart(13)}/s  (${range}, ${counted.length} runs${note})`;
  });
}

/** Returns the median of an array that is already sorted. */
export function median(sorted: readonly number[]): number {
  const middle = sorted.length >> 1;
  return sorted.length % 2 === 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2;
}
