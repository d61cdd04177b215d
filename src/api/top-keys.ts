/** The options and the result of `topKeys`, which handles and remote clients share. */
import { SynodError } from '../base/errors.ts';
import { OWNERS_MAX } from '../base/limits.ts';
import { show } from './invalid.ts';
import { checkOptionNames } from './option-names.ts';
import type { CallOptions } from './options.ts';

/** The time for which `topKeys` counts calls. It is not part of the call's timeout. */
export const MEASURED_MS = 1000;
export const TOP_KEYS_DEFAULT = 10;

/** The options of `topKeys`. */
export interface TopKeysOptions extends CallOptions {
  /** The length of each list, from 1 to 100. Default: 10. */
  limit?: number;
}

/** A key, a partition or a recipe in the result of `topKeys`. */
export interface TopKey {
  /**
   * 'store' for a key of the store, 'redis/1' for one of that Redis database, 'machine' for a routing key, 'partition',
   * or the kind of a recipe, such as 'queue'.
   */
  type: string;
  /** The key with its store's prefix, or the name of the partition or recipe. A binary key is in hexadecimal, after `0x`. */
  key: string;
  /** The shard that holds it. */
  shard: number;
}

/** The result of `topKeys`. Both lists are in descending order. */
export interface TopKeys {
  /** The keys with the most calls. Under heavy load the rates are estimated from a sample. */
  busiest: (TopKey & {
    /** Its rate of writes and commands. */
    writesPerSecond: number;
    /** Its rate of reads. */
    readsPerSecond: number;
  })[];
  /** The keys with the most data. */
  largest: (TopKey & {
    /** The length of its values and of their keys. */
    bytes: number;
    /** The number of its values. */
    values: number;
  })[];
}

/** Checks the options, and returns the length of the lists. */
export function checkedLimit(options: TopKeysOptions | undefined): number {
  checkOptionNames('topKeys', options, ['limit', 'timeout', 'signal']);
  const limit = options?.limit ?? TOP_KEYS_DEFAULT;
  if (Number.isInteger(limit) && limit >= 1 && limit <= OWNERS_MAX) return limit;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    `Invalid limit: expected an integer from 1 to ${OWNERS_MAX}, got ${show(limit)}.`,
  );
}

export function busiestOf(entries: Iterable<TopKeys['busiest'][number]>, limit: number): TopKeys['busiest'] {
  const callsOf = (entry: TopKeys['busiest'][number]): number => entry.writesPerSecond + entry.readsPerSecond;
  return [...entries].sort((one, other) => callsOf(other) - callsOf(one)).slice(0, limit);
}
