/**
 * Assertions are always on. Contracts (`requires` and `ensures`) are on in tests and in the simulator, and off in
 * production. Messages must be constant strings, because an interpolated one allocates 24 bytes per call even if the
 * condition holds.
 */
import { SynodError } from './errors.ts';

/** True if the environment variable SYNOD_CONTRACTS was 1 when this module loaded. Tests and the simulator set it. */
export const CONTRACTS: boolean =
  (globalThis as { process?: { env: Record<string, string | undefined> } }).process?.env['SYNOD_CONTRACTS'] === '1';

/** Throws ERR_SYNOD_INVARIANT unless the condition holds. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) fail(message);
}

/** Checks a numbered precondition. Write `if (CONTRACTS) requires(…)`, so that production skips the check. */
export function requires(condition: boolean, message: string): asserts condition {
  if (!condition) fail(message);
}

/** Checks a numbered postcondition. Write `if (CONTRACTS) ensures(…)`, so that production skips the check. */
export function ensures(condition: boolean, message: string): asserts condition {
  if (!condition) fail(message);
}

function fail(message: string): never {
  throw new SynodError('ERR_SYNOD_INVARIANT', `Internal check failed: ${message}`);
}
