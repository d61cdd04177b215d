/**
 * Measures Synod and its baselines or competing engines in alternating rounds, so that a slow period of the host
 * affects all of them. The result is the median of each, and the median of Synod's ratios to each of the others within
 * a round. If another engine fails, its error is reported and that round is ignored.
 */

import type { Figures } from './row.ts';
import { median, spreadPercent } from './statistics.ts';

/** Runs a measurement for about `ms` milliseconds, and returns a rate or a time. */
export type Measure = (ms: number) => Promise<number>;

/**
 * The measurements to compare with, keyed by the prefix of their result fields. A string value is the reason why that
 * measurement cannot run on this machine.
 */
export type Others = Readonly<Record<string, Measure | string | undefined>>;

export interface Rounds {
  rounds: number;
  ms: number;
  /**
   * What the measurements return: operations per second, or the median latency or CPU time in microseconds. It is also
   * the suffix of the result fields' names.
   */
  unit: keyof typeof OWN_FIELDS;
}

const OWN_FIELDS = { PerSecond: 'opsPerSecond', P50Us: 'p50Us', CpuUs: 'cpuUs' } as const;

export const middle = (values: number[]): number => median(values.toSorted((a, b) => a - b));

/**
 * Returns a one-line description of a failed run: the first line of the child process's stderr, or else of the error
 * message.
 */
export function failureOf(error: unknown): string {
  const { stderr, message } = error as { stderr?: string; message?: string };
  return (stderr?.trim() || message || String(error)).split('\n', 1)[0];
}

export async function compare(own: Measure, others: Others, { rounds, ms, unit }: Rounds): Promise<Figures> {
  const results: number[] = [];
  const peers = Object.entries(others).map(([name, measure]) => ({
    name,
    measure,
    results: [] as number[],
    ratios: [] as number[],
  }));
  const figures: Figures = {};
  for (let round = 0; round < rounds; round++) {
    results.push(await own(ms));
    for (const peer of peers) {
      if (typeof peer.measure === 'string') figures[`${peer.name}Missing`] = peer.measure;
      if (typeof peer.measure !== 'function') continue;
      try {
        const theirs = await peer.measure(ms);
        peer.results.push(theirs);
        peer.ratios.push(results[round] / theirs);
      } catch (error) {
        figures[`${peer.name}Failed`] = failureOf(error);
      }
    }
  }
  figures[OWN_FIELDS[unit]] = middle(results);
  if (rounds > 1) figures['spreadPercent'] = spreadPercent(results);
  for (const { name, results: theirs, ratios } of peers) {
    if (theirs.length === 0) continue;
    figures[`${name}${unit}`] = middle(theirs);
    figures[`${name}Times`] = middle(ratios);
  }
  return figures;
}
