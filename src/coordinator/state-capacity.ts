/** Derives what the state can really hold. The budget limits all of it, and each shard's store also has a limit of its own. */

import { MEMORY_PERCENT_MAX, SHARD_BYTES_MAX } from '../base/limits.ts';

export interface StateFigures {
  usedBytes: number;
  /** What the budget allows, or 0 if there is none. */
  limitBytes: number;
  /** The number of shards, times the replicas in this process. */
  stores: number;
  /** The fraction of a shard's memory that the fullest one uses. */
  fullestShare: number;
  /** True if the machine's state is a plain value, to which the limit of a shard does not apply. */
  isPlain: boolean;
}

/** From this part of its limit on, a shard shows how the state grows. It must be below the share of every warning. */
const TELLING_PART = 0.5;

/**
 * Returns the most that `usedBytes` can reach, or 0 if there is no limit.
 *
 * Indexes, tables and plain states count in `usedBytes` but not toward a shard's limit, and shards may differ in size. The
 * result therefore assumes that everything grows in proportion, so that `usedBytes` is at 80 % of it just when the fullest
 * shard is at 80 % of its own limit. A small state says little about proportions, and is taken to fill all shards evenly.
 */
export function capacityOf({ usedBytes, limitBytes, stores, fullestShare, isPlain }: StateFigures): number {
  const part = (100 * fullestShare) / MEMORY_PERCENT_MAX;
  const isTelling = part >= TELLING_PART && usedBytes > 0;
  if (isPlain && !isTelling) return limitBytes;
  const byShards = isTelling ? usedBytes / part : Math.max(stores * SHARD_BYTES_MAX, usedBytes / TELLING_PART);
  return Math.min(limitBytes || Number.POSITIVE_INFINITY, Math.floor(byShards));
}
