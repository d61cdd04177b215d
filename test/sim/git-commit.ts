/** Identifies the Git commit of a simulator run, and derives seeds from it. */
import { execFileSync } from 'node:child_process';

const SEED_SPAN = 1_000_000_000;

export function gitCommit(): string {
  try {
    return execFileSync('git', ['rev-parse', '--short', 'HEAD'], {
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'ignore'],
    }).trim();
  } catch {
    return 'unknown';
  }
}

/**
 * Derives the first seed of a run from the commit, so that each commit tests different seeds and a rerun tests the same
 * ones.
 */
export function seedOfCommit(commit = gitCommit()): number {
  const digits = Number.parseInt(commit.slice(0, 7), 16);
  return Number.isNaN(digits) ? Math.floor(Date.now() / 1000) % SEED_SPAN : 1000 * (digits % (SEED_SPAN / 1000));
}

/** Derives a number below `count` from the commit, in the same way. */
export const turnOfCommit = (count: number, commit = gitCommit()): number =>
  Math.floor(seedOfCommit(commit) / 1000) % count;
