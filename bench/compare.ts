/**
 * Measures Synod and its floors or peers in alternating rounds, so that a slow period of the machine affects all of
 * them. The result is the median of each, and Synod's ratio to it. A peer that fails is reported and left out.
 */
import { median } from './repeat.ts';
import type { Figures } from './row.ts';

/** Runs for about `ms`, and returns a rate or a time. */
export type Measure = (ms: number) => Promise<number>;

/**
 * The measurements to compare with, keyed by the prefix of their result fields. A string value is the reason why that
 * measurement cannot run on this machine.
 */
export type Others = Readonly<Record<string, Measure | string | undefined>>;

export interface Rounds {
  rounds: number;
  ms: number;
  /** The suffix of the figures: operations per second, or the median time in microseconds. */
  unit: 'PerSecond' | 'P50Us';
}

const middle = (values: number[]): number => median(values.sort((a, b) => a - b));

/** The first line of what a peer's process wrote, or else of the error. */
export function failureOf(error: unknown): string {
  const { stderr, message } = error as { stderr?: string; message?: string };
  return (stderr?.trim() || message || String(error)).split('\n', 1)[0];
}

export async function compare(own: Measure, others: Others, { rounds, ms, unit }: Rounds): Promise<Figures> {
  const results: number[] = [];
  const peers = Object.entries(others).map(([name, measure]) => ({ name, measure, results: [] as number[] }));
  const figures: Figures = {};
  for (let round = 0; round < rounds; round++) {
    results.push(await own(ms));
    for (const peer of peers) {
      if (typeof peer.measure === 'string') figures[`${peer.name}Missing`] = peer.measure;
      if (typeof peer.measure !== 'function') continue;
      try {
        peer.results.push(await peer.measure(ms));
      } catch (error) {
        figures[`${peer.name}Failed`] = failureOf(error);
      }
    }
  }
  const result = middle(results);
  figures[unit === 'PerSecond' ? 'opsPerSecond' : 'p50Us'] = result;
  for (const { name, results: theirs } of peers) {
    if (theirs.length === 0) continue;
    figures[`${name}${unit}`] = middle(theirs);
    figures[`${name}Times`] = result / middle(theirs);
  }
  return figures;
}
