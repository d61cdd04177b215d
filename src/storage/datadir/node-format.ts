/** The format numbers of `node.json`. A file has the lowest one that keeps out the releases that would misread it. */
import { allowsTransactions, RULES_06, RULES_07, RULES_08, RULES_13 } from '../../base/rules.ts';
import type { NodeFile } from './stored-formats.ts';

export const FORMAT_FIRST = 1;
/** The membership has changed. */
export const FORMAT_CHANGED = 2;
/** A change of the shard count is prepared or being installed, so the old data must not be served. */
const FORMAT_RESHARDING = 3;
/** The cluster has logged the rules of 0.7. */
const FORMAT_07 = 4;
const FORMAT_07_RESHARDING = 5;
/** The cluster has logged the rules of 0.8. */
const FORMAT_08 = 6;
const FORMAT_08_RESHARDING = 7;
/** The cluster has logged transactions, which release 0.10 has added. */
const FORMAT_10 = 8;
const FORMAT_10_RESHARDING = 9;
/** The cluster has logged the rules of 0.13, with or without transactions. */
export const FORMAT_13 = 10;
const FORMAT_13_RESHARDING = 11;

export const ORDINARY_FORMATS: readonly number[] = [
  FORMAT_FIRST,
  FORMAT_CHANGED,
  FORMAT_07,
  FORMAT_08,
  FORMAT_10,
  FORMAT_13,
];
export const RESHARDING_FORMATS: readonly number[] = [
  FORMAT_RESHARDING,
  FORMAT_07_RESHARDING,
  FORMAT_08_RESHARDING,
  FORMAT_10_RESHARDING,
  FORMAT_13_RESHARDING,
];

export function formatOf({ members, prepared, isInstalling, rules = RULES_06 }: NodeFile): number {
  const isResharding = prepared !== undefined || isInstalling === true;
  if (rules >= RULES_13) return isResharding ? FORMAT_13_RESHARDING : FORMAT_13;
  if (allowsTransactions(rules)) return isResharding ? FORMAT_10_RESHARDING : FORMAT_10;
  if (rules >= RULES_08) return isResharding ? FORMAT_08_RESHARDING : FORMAT_08;
  if (rules >= RULES_07) return isResharding ? FORMAT_07_RESHARDING : FORMAT_07;
  if (isResharding) return FORMAT_RESHARDING;
  return members === undefined ? FORMAT_FIRST : FORMAT_CHANGED;
}
