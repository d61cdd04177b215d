/** Defines the options that all adapters share, and converts them to options of Synod's key-value store. */

import { checkOptionNames } from '../api/option-names.ts';
import type { Consistency } from '../api/options.ts';
import { describeUnixTime, looksLikeUnixTime } from '../base/durations.ts';
import { SynodError } from '../base/errors.ts';
import { ProcessWarnings } from '../base/process-warnings.ts';
import { isUndefinedIn, undefinedOption } from '../base/undefined-option.ts';
import type { StoreOptions } from '../store/open.ts';
import { TTL_MS_MAX } from '../store/operations.ts';
import type { PutOptions } from '../store/types.ts';

/** The options that the adapters for Keyv, unstorage and web sessions share. */
export interface AdapterOptions {
  /**
   * The prefix of every key that the adapter stores. It must not be empty, because `clear` deletes all keys that have
   * this prefix.
   */
  prefix?: string;
  /** The consistency of reads. The default is `'linearizable'`. */
  consistency?: Consistency;
}

/** Returns the options for `kv()`. Throws ERR_SYNOD_CONFIG for an unknown option, or an empty or undefined prefix. */
export function checkAdapterOptions(
  options: AdapterOptions,
  defaultPrefix: string,
  own: readonly string[] = [],
): StoreOptions {
  checkOptionNames('the adapter', options, ['prefix', 'consistency', ...own]);
  const { prefix = defaultPrefix, consistency } = options ?? {};
  if (isUndefinedIn(options, 'prefix'))
    throw undefinedOption('prefix', `Omit it to share the default, '${defaultPrefix}'.`);
  if (prefix === '')
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      "Invalid prefix '': clearing the adapter would delete every key of the cluster. Pass a prefix such as 'cache/'.",
    );
  return consistency === undefined ? { prefix } : { prefix, consistency };
}

const warnings = new ProcessWarnings();

/**
 * Converts a time to live from a third-party library, such as Keyv or unstorage, to the options of `store.put`. In
 * those libraries, a missing value, zero and Infinity all mean that the key does not expire, and programs also pass
 * `Number.MAX_SAFE_INTEGER` for that. Fractions of a millisecond are rounded up.
 *
 * The libraries accept 50 years, which the store would refuse as a Unix time. Keyv would hide that error, and go on
 * serving the old value.
 */
export function expiryAfter(ttlMs: number | null | undefined): Pick<PutOptions, 'ttlMs' | 'expiresAt'> {
  if (ttlMs === undefined || ttlMs === null || ttlMs === 0 || ttlMs > TTL_MS_MAX) return {};
  const wholeMs = Math.max(1, Math.ceil(ttlMs));
  if (!looksLikeUnixTime(wholeMs)) return { ttlMs: wholeMs };
  warnings.emit(describeUnixTime("An entry's time to live in milliseconds", wholeMs));
  return { expiresAt: Date.now() + wholeMs };
}
