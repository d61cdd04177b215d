/** Exclusive and shared locks. */
import { checkOptions, invalid } from '../check-options.ts';
import type { Host } from '../kv-calls.ts';
import type { HoldOptions, Lock } from '../types.ts';
import { recipeStore } from './namespace.ts';
import { enter } from './wait-queue.ts';

/** The options of `lock`. */
export interface LockOptions extends Partial<HoldOptions> {
  /** Default: 'exclusive'. */
  mode?: 'exclusive' | 'shared';
}

/**
 * Waits for a lock, in order of arrival, and renews it until it is released. With `mode: 'shared'`, any number of
 * readers hold it together while no writer does.
 * @throws {SynodError} `ERR_SYNOD_ABORTED` or `ERR_SYNOD_TIMEOUT`: `signal` or `timeout` ended the wait.
 * @example
 * await using held = await lock(cluster, 'report', { ttlMs: 10_000 });
 */
export function lock(host: Host, name: string, options?: LockOptions & { ifAvailable?: false }): Promise<Lock>;
/** With `ifAvailable`, resolves with undefined instead of waiting. */
export function lock(
  host: Host,
  name: string,
  options: LockOptions & { ifAvailable: boolean },
): Promise<Lock | undefined>;
export async function lock(
  host: Host,
  name: string,
  given?: LockOptions & { ifAvailable?: boolean },
): Promise<Lock | undefined> {
  checkOptions('lock', given);
  const options = given ?? {};
  const { mode = 'exclusive' } = options;
  if (mode !== 'exclusive' && mode !== 'shared') throw invalid('mode', "'exclusive' or 'shared'", mode);
  return enter(recipeStore(host, 'lock', name), { mode }, options);
}
