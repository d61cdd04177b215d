/**
 * Runtime checks. `assert` is always on. The contract checks `requires` and `ensures` are on in tests and in the
 * simulator, and off in production. The message of a check must be a constant string, because an interpolated string
 * allocates 24 bytes per call even if the condition holds.
 */
import { SynodError } from './errors.ts';

/** True if the environment variable SYNOD_CONTRACTS was 1 when this module loaded. Tests and the simulator set it. */
export const CONTRACTS: boolean =
  (globalThis as { process?: { env: Record<string, string | undefined> } }).process?.env['SYNOD_CONTRACTS'] === '1';

/** Throws ERR_SYNOD_INVARIANT unless the condition holds. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) fail(message);
}

/**
 * Throws ERR_SYNOD_INVARIANT unless a precondition holds. The message gives the contract's number, such as C4. Write
 * `if (CONTRACTS) requires(…)`, so that production skips the check.
 */
export function requires(condition: boolean, message: string): asserts condition {
  if (!condition) fail(message);
}

/**
 * Throws ERR_SYNOD_INVARIANT unless a postcondition holds. The message gives the contract's number, such as C4. Write
 * `if (CONTRACTS) ensures(…)`, so that production skips the check.
 */
export function ensures(condition: boolean, message: string): asserts condition {
  if (!condition) fail(message);
}

function fail(message: string): never {
  throw new SynodError('ERR_SYNOD_INVARIANT', `Internal check failed: ${message}`);
}
