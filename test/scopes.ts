/** Decides which test files each kind of run includes, and at which effort (support/effort.ts). */
import { LONG_IN_CI, LONG_STORIES, NOT_IN_CI } from './long-stories.ts';

/**
 * | Scope     | Files                                       | Effort                       |
 * | --------- | ------------------------------------------- | ---------------------------- |
 * | `short`   | the short files                             | short                        |
 * | `ci`      | the short and long files, but no NOT_IN_CI  | short, or long in LONG_IN_CI |
 * | `long`    | the long files, and those that use `effort` | long                         |
 * | `all`     | the short and long files                    | long                         |
 * | `release` | the `*.release.test.ts` files               | long                         |
 */
export type Scope = 'short' | 'ci' | 'long' | 'all' | 'release';
export type Effort = 'short' | 'long';

const LONG_SUFFIX = '.long.test.js';
const RELEASE_SUFFIX = '.release.test.js';

/** True if the file's name marks it as a long or a release file. */
export const hasSlowSuffix = (path: string): boolean => path.endsWith(LONG_SUFFIX) || path.endsWith(RELEASE_SUFFIX);

export const isLong = (path: string): boolean => path.endsWith(LONG_SUFFIX) || LONG_STORIES.includes(path);

/** `path` is below `dist/test`. The caller narrows the scope `long`, because that needs the file's text. */
export function isInScope(path: string, scope: Scope): boolean {
  if (path.endsWith(RELEASE_SUFFIX) !== (scope === 'release')) return false;
  if (scope === 'short') return !isLong(path);
  return scope !== 'ci' || !NOT_IN_CI.includes(path);
}

export function effortOf(path: string, scope: Scope): Effort {
  return scope === 'short' || (scope === 'ci' && !LONG_IN_CI.includes(path)) ? 'short' : 'long';
}
