/** The error with which a machine refuses a command or query. */
import { types } from 'node:util';
import { SynodError } from '../../base/errors.ts';

/** The symbol is global, because a machine's libraries may import other copies of this package. */
const REFUSAL = Symbol.for('synod.refusal');
const MARK: PropertyDescriptor = { value: true };

/** The result of `refusal`: an ordinary `Error` with a `code`. */
export interface Refusal extends Error {
  /** Callers receive it as `machineCode`. */
  code: string | number;
  /** Callers receive it as `machineData`, if it fits in 4 KiB. Data that the machine's codec refuses is a bug. */
  data?: unknown;
}

/**
 * Creates the error that a handler throws in order to refuse a command or query. The call rejects with
 * `ERR_SYNOD_REJECTED`, and in a machine with `state: 'store'`, a refused command is rolled back.
 * Every other exception is a bug, whose details only the log gets.
 *
 * Do not use it in the `apply` of a machine with plain state, where an exception stops the shard. Return an ordinary
 * reply there, such as `{ ok: false }`.
 *
 * @param code Identifies the reason. The caller's error has it as `machineCode`.
 * @param message Describes the reason. The default is the code.
 * @param data Details, which the caller's error has as `machineData`.
 * @throws {SynodError} `ERR_SYNOD_CONFIG` if `code` is neither a string nor a finite number.
 * @example
 * if (balance < amount) throw refusal('FUNDS', 'The balance is too low.', { balance });
 */
export function refusal(code: string | number, message?: string, data?: unknown): Refusal;
/**
 * Creates a refusal with details, whose message is its code.
 *
 * @example
 * if (balance < amount) throw refusal('FUNDS', { balance });
 */
export function refusal(code: string | number, data: object | undefined): Refusal;
export function refusal(code: string | number, second?: string | object, third?: unknown): Refusal {
  // These messages can become replies, which replicas compare, so they must never change.
  if (typeof code !== 'string' && !Number.isFinite(code))
    throw invalid(
      `Invalid code of a refusal: expected a string or a finite number, got a value of type ${typeof code}.`,
    );
  const hasMessage = typeof second === 'string';
  if (!hasMessage && second !== undefined && third !== undefined)
    throw invalid(`Invalid message of a refusal: expected a string, got a value of type ${typeof second}.`);
  const error: Refusal = Object.assign(new Error(hasMessage ? second : String(code)), { code });
  const data = hasMessage || second === undefined ? third : second;
  if (data !== undefined) error.data = data;
  return Object.defineProperty(error, REFUSAL, MARK);
}

export const isRefusal = (thrown: unknown): thrown is Refusal =>
  types.isNativeError(thrown) && Object.hasOwn(thrown, REFUSAL);

const invalid = (message: string): SynodError => new SynodError('ERR_SYNOD_CONFIG', message);
