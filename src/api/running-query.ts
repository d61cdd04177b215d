/**
 * How a caller learns that a worker is running its query. Such a query must not be repeated elsewhere, because it could
 * block or crash every replica. The pipelined protocol has a push for this (wire/resp-runs).
 *
 * Over HTTP, a client lists RUNNING_TYPE in the `accept` header of `POST /read`. At the first notice, the node begins a
 * response of that type with status 200. Proxies pass that on, unlike an informational status.
 *
 *   body   STILL_RUNNING, for each notice │ ANSWERED │ the reply
 *                                         │ FAILED │ a WireError as JSON
 */
import type { ReadOptions } from './options.ts';

export const RUNNING_TYPE = 'application/vnd.synod.running';
export const STILL_RUNNING = 0;
export const ANSWERED = 1;
export const FAILED = 2;

/**
 * The internal option of a read whose caller keeps the deadline. It is called repeatedly while a worker is running the
 * query, and the read does not time out meanwhile.
 */
export const ON_RUNNING = Symbol.for('synod.onRunning');

export type ObservedReadOptions = ReadOptions & { [ON_RUNNING]?: () => void };
