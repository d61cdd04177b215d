/** Decides which test files each kind of run includes, and at which effort (support/effort.ts). */
import { LONG_IN_CI, LONG_STORIES, NOT_IN_CI } from './long-stories.ts';

/**
 * | Scope     | Files                                       | Effort                       |
 * | --------- | ------------------------------------------- | ---------------------------- |
 * | `quick`   | the short files that cost little (isQuick)  | short                        |
 * | `short`   | the short files                             | short                        |
 * | `ci`      | the short and long files, but no NOT_IN_CI  | short, or long in LONG_IN_CI |
 * | `ci-full` | the short and long files                    | as in `ci`                   |
 * | `long`    | the long files, and those that use `effort` | long                         |
 * | `all`     | the short and long files                    | long                         |
 * | `release` | the `*.release.test.ts` files               | long                         |
 */
export type Scope = 'quick' | 'short' | 'ci' | 'ci-full' | 'long' | 'all' | 'release';
export type Effort = 'short' | 'long';

/** The files below this cost take about a minute together on two cores. */
const QUICK_SECONDS = 1.2;
const LONG_SUFFIX = '.long.test.js';
const RELEASE_SUFFIX = '.release.test.js';

/** True if the file's name marks it as a long or a release file. */
export const hasSlowSuffix = (path: string): boolean => path.endsWith(LONG_SUFFIX) || path.endsWith(RELEASE_SUFFIX);

export const isLong = (path: string): boolean => path.endsWith(LONG_SUFFIX) || LONG_STORIES.includes(path);

/**
 * `seconds` is the file's recorded cost with short effort, if it has one. CI runs a quick file only in its first step,
 * so one that needs long effort there is not quick.
 */
export const isQuick = (path: string, seconds: number | undefined): boolean =>
  isInScope(path, 'short') && !LONG_IN_CI.includes(path) && (seconds ?? 0) < QUICK_SECONDS;

/** `path` is below `dist/test`. The caller narrows `quick` by the file's cost, and `long` by its text. */
export function isInScope(path: string, scope: Scope): boolean {
  if (path.endsWith(RELEASE_SUFFIX) !== (scope === 'release')) return false;
  if (scope === 'quick' || scope === 'short') return !isLong(path);
  return scope !== 'ci' || !NOT_IN_CI.includes(path);
}

export function effortOf(path: string, scope: Scope): Effort {
  if (scope === 'ci' || scope === 'ci-full') return LONG_IN_CI.includes(path) ? 'long' : 'short';
  return scope === 'quick' || scope === 'short' ? 'short' : 'long';
}
