/**
 * Implements `--repeat N`: it runs the benchmark in N processes, and prints each case's median and range. The cases run
 * in the order A B C, A B C, so a slow period of the machine affects all of them.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import type { Settings } from './flags.ts';
import { STOP_SIGNALS } from './interrupt.ts';
import { grouped, type Row } from './row.ts';
import { median } from './statistics.ts';

/** The flags that this process handles for all runs together. */
const OWN_FLAGS = ['--repeat', '--save', '--compare'];
const EXIT_USAGE = 2;

/**
 * Each run has a new process, because results vary more between processes than within one. Returns false if one failed.
 */
export async function repeat(
  args: readonly string[],
  settings: Settings,
  onRow: (row: Row) => void,
  progress: (text: string) => void,
): Promise<boolean> {
  const command = [fileURLToPath(new URL('../main.js', import.meta.url)), ...withoutRepeat(args), '--json'];
  let isComplete = true;
  for (let repetition = 1; repetition <= settings.repeat; repetition++) {
    progress(`run ${repetition} of ${settings.repeat}`);
    const child = spawn(process.execPath, command, { stdio: ['ignore', 'pipe', 'inherit'] });
    const closed = once(child, 'close');
    // The child has the logs and the other processes, so it is the one to clean up.
    const forward = (signal: NodeJS.Signals): void => void child.kill(signal);
    for (const signal of STOP_SIGNALS) process.on(signal, forward);
    for await (const line of createInterface({ input: child.stdout }))
      if (line.startsWith('{')) onRow({ ...(JSON.parse(line) as Row), repetition });
    const [status, signal] = await closed;
    for (const one of STOP_SIGNALS) process.off(one, forward);
    if (STOP_SIGNALS.includes(signal)) process.kill(process.pid, signal);
    if (status === EXIT_USAGE) process.exit(status);
    if (status !== 0) isComplete = false;
  }
  return isComplete;
}

export function withoutRepeat(args: readonly string[]): string[] {
  return args.filter((arg, index) => !OWN_FLAGS.includes(arg.split('=', 1)[0]) && !OWN_FLAGS.includes(args[index - 1]));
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
