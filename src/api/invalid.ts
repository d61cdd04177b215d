/** The error for an argument or option with an invalid value. */
import { inspect } from 'node:util';
import { SynodError } from '../base/errors.ts';

/** Formats a caller's value for an error message, on one short line. */
export function show(value: unknown): string {
  return inspect(value, { depth: 1, maxStringLength: 80, maxArrayLength: 8, breakLength: Number.POSITIVE_INFINITY });
}

/** Creates the ERR_SYNOD_CONFIG error for an argument or option that has an invalid value. */
export function invalid(name: string, expected: string, value: unknown): SynodError {
  return new SynodError('ERR_SYNOD_CONFIG', `Invalid ${name}: expected ${expected}, got ${show(value)}.`);
}

/** Returns `value` if it is an integer of at least `min`, and throws ERR_SYNOD_CONFIG otherwise. */
export function checkInteger(name: string, value: number | undefined, min: number): number {
  if (Number.isSafeInteger(value) && (value as number) >= min) return value as number;
  throw invalid(name, `an integer of at least ${min}`, value);
}
