/**
 * The options that each call of a store knows. A misspelt one would be passed over in silence, and a key without its time to live, or a write without its
 * condition, looks like any other.
 */

import type { ReadOptions } from '../../api/options.ts';
import { SynodError } from '../../base/errors.ts';
import type { AnyKey } from './keyspace.ts';
import type { GuardOptions, HoldOptions, ListOptions, Named, PutOptions, WatchOptions, WriteOptions } from './types.ts';

/** Complete by its type: an option that is new must be named here too. */
export type Names<Options> = Readonly<Record<keyof Options, true>>;

export const CALL: Names<ReadOptions> = { timeout: true, signal: true, consistency: true };
export const GUARD: Names<GuardOptions> = { held: true, ...CALL };
export const WRITE: Names<WriteOptions> = { ttlMs: true, ...GUARD };
export const NAMED_WRITE: Names<WriteOptions & Named> = { id: true, ...WRITE };
export const PUT: Names<PutOptions & Named & { if: unknown }> = { if: true, lease: true, ...NAMED_WRITE };
export const COMMIT: Names<GuardOptions & Named> = { id: true, ...GUARD };
export const DELETE: Names<GuardOptions & Named & { if: unknown }> = { if: true, ...COMMIT };
/** Of a put that is part of a command. */
export const PART: Names<Pick<PutOptions, 'ttlMs' | 'lease'>> = { ttlMs: true, lease: true };
export const LIST: Names<ListOptions<AnyKey>> = { after: true, limit: true, reverse: true, ...CALL };
export const WATCH: Names<WatchOptions> = { from: true, after: true, initial: true, signal: true };
export const HOLD: Names<HoldOptions> = { ttlMs: true, signal: true };

/** One object may serve several calls: what another one knows means nothing here, and is no mistake. */
const ELSEWHERE: Readonly<Record<string, true>> = { ...PUT, ...LIST, ...WATCH };

/** Throws ERR_SYNOD_CONFIG for an option that no call knows. */
export function checkNames(options: object | null | undefined, known: Readonly<Record<string, true>>): void {
  if (options === undefined || options === null) return;
  for (const name of Object.keys(options)) {
    if (Object.hasOwn(known, name) || Object.hasOwn(ELSEWHERE, name)) continue;
    if ((options as Record<string, unknown>)[name] === undefined) continue;
    throw new SynodError('ERR_SYNOD_CONFIG', `${name}: unknown option; known are ${Object.keys(known).join(', ')}`);
  }
}
