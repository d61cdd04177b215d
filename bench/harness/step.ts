/** A run consists of steps, each of which has an estimated duration. */
import type { Machine } from './machine.ts';
import type { Row } from './row.ts';

/** Tells the person who waits what is being measured. */
export type Progress = (text: string) => void;

/** One case, or several that share their clusters. */
export interface Step {
  suite: string;
  names: readonly string[];
  /** The estimated duration on an idle machine. */
  seconds: number;
  run(machine: Machine, progress: Progress): Promise<Row[]>;
}

export const secondsOf = (steps: readonly Step[]): number => steps.reduce((sum, { seconds }) => sum + seconds, 0);

/** Rounds a duration as a person would, such as "about 2 minutes". */
export function durationText(seconds: number): string {
  if (seconds < 88) return `about ${Math.max(5, 5 * Math.round(seconds / 5))} seconds`;
  return `about ${Math.max(2, Math.round(seconds / 60))} minutes`;
}
