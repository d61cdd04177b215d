/**
 * Validates the arguments of a call before the call is sent or queued, so that an invalid call fails with a
 * `SynodError` and does not affect other calls. The checks avoid `instanceof`, which fails for byte arrays and signals
 * from another realm, such as a `vm` context.
 */

import { inspect, types } from 'node:util';
import type { CallOptions } from '../../api/options.ts';
import { SynodError } from '../../base/errors.ts';
import { LANE_READS, LANE_READS_LEASE, LANE_READS_SESSION, LANE_READS_STALE } from '../../rings/layout.ts';
import { refuseTooLarge } from '../../wire/command-size.ts';
import { forged } from './errors.ts';
import type { ForgeryTest } from './forgery.ts';

/** Returns an error unless `bytes` is a Uint8Array that fits (wire/command-size). */
export function validatePayload(bytes: unknown, bytesMax: number, recordBytesMax?: number): SynodError | undefined {
  if (!types.isUint8Array(bytes))
    return refused(`Invalid command or query: expected a Uint8Array, got ${shown(bytes)}.`);
  if (bytes.length === 0 && isTransferred(bytes))
    return refused('The buffer of the command or query was transferred to another thread. Pass a copy instead.');
  return refuseTooLarge(bytes, bytesMax, recordBytesMax);
}

/**
 * Throws if `bytes` is given but is not a valid payload. It checks commands that bypass the normal call path, such as
 * the last command of a leadership transfer.
 */
export function checkBytes(
  bytes: Uint8Array | undefined,
  { payloadBytesMax }: { payloadBytesMax: number },
  isForged: ForgeryTest,
): void {
  const refusal = bytes === undefined ? undefined : validatePayload(bytes, payloadBytesMax, payloadBytesMax);
  if (refusal !== undefined) throw refusal;
  if (bytes !== undefined && isForged(bytes, 0, bytes.length)) throw forged();
}

/** Returns an error if the options are invalid. Null counts as absent. */
export function validateCallOptions(options: CallOptions | null): SynodError | undefined {
  if (typeof options !== 'object') return invalidOption('options', options, 'an object such as { timeout: 5000 }');
  const { timeout, signal } = options ?? {};
  if (!isTime(timeout ?? 0)) return refusedTimeout(timeout);
  return isSignal(signal) ? undefined : invalidOption('signal', signal, 'an AbortSignal');
}

/**
 * Returns the timeout in milliseconds, with 0 (no timeout) converted to infinity. Throws ERR_SYNOD_CONFIG if `timeout`
 * is not a number.
 */
export function resolveTimeout(timeout: number): number {
  if (!isTime(timeout)) throw refusedTimeout(timeout);
  return timeout === 0 ? Number.POSITIVE_INFINITY : timeout;
}

function isTime(timeout: unknown): boolean {
  return typeof timeout === 'number' && !Number.isNaN(timeout);
}

function refusedTimeout(timeout: unknown): SynodError {
  return invalidOption('timeout', timeout, 'a number of milliseconds');
}

/** Returns the error for an option with an invalid value. */
export function invalidOption(name: string, value: unknown, allowed: string): SynodError {
  return refused(`Invalid ${name}: expected ${allowed}, got ${shown(value)}.`);
}

function refused(message: string): SynodError {
  return new SynodError('ERR_SYNOD_CONFIG', message);
}

function isSignal(signal: AbortSignal | null | undefined): boolean {
  if (signal === undefined || signal === null) return true;
  return typeof signal.aborted === 'boolean' && typeof signal.addEventListener === 'function';
}

/**
 * Returns true if the buffer of the empty view `bytes` was transferred to another thread. Such a view has length 0, and
 * copying it throws.
 */
function isTransferred(bytes: Uint8Array): boolean {
  try {
    return new Uint8Array(bytes).length > 0;
  } catch {
    return true;
  }
}

function shown(value: unknown): string {
  return inspect(value, { depth: 0, maxStringLength: 40, maxArrayLength: 4, breakLength: Number.POSITIVE_INFINITY });
}

const KINDS: ReadonlyMap<string, number> = new Map([
  ['linearizable', LANE_READS],
  ['lease', LANE_READS_LEASE],
  ['session', LANE_READS_SESSION],
  ['stale', LANE_READS_STALE],
]);

/**
 * Returns the LANE_READS* constant for a read consistency; the default is linearizable. Throws ERR_SYNOD_CONFIG if the
 * consistency is unknown.
 */
export function laneKindOf(consistency: string | undefined): number {
  if (consistency === undefined) return LANE_READS;
  const kind = KINDS.get(consistency);
  if (kind !== undefined) return kind;
  throw invalidOption('consistency', consistency, `one of ${[...KINDS.keys()].join(', ')}`);
}
