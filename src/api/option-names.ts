/**
 * Checks the names in an options object. Every call refuses a name that it does not know, because the caller would not
 * notice that a misspelled condition or limit was ignored.
 */
import { inspect } from 'node:util';
import { SynodError } from '../base/errors.ts';
import { suggestName } from '../base/suggest.ts';

/** Returns the first name in `options` that is not in `known`. An option whose value is undefined counts as absent. */
export function unknownName(options: object, known: readonly string[]): string | undefined {
  for (const name in options) if (!known.includes(name) && options[name as never] !== undefined) return name;
  return undefined;
}

export function unknownOptionText(call: string, name: string, known: readonly string[]): string {
  const near = suggestName(name, known);
  const text = `${name}: unknown option; ${call} takes ${known.join(', ') || 'none'}.`;
  return near === undefined ? text : `${text} Did you mean ${near}?`;
}

/** False for arrays, promises, maps and abort signals, even those of another realm, such as a `vm` context. */
export function isOptionsObject(options: unknown): options is object {
  if (typeof options !== 'object' || options === null) return false;
  return options.constructor === Object || Object.prototype.toString.call(options) === '[object Object]';
}

/** Returns ERR_SYNOD_CONFIG unless `options` is undefined, null or an object with known names. */
export function refuseOptions(call: string, options: unknown, known: readonly string[]): SynodError | undefined {
  if (options === undefined || options === null) return undefined;
  if (!isOptionsObject(options)) {
    const given = inspect(options, { depth: 0, maxStringLength: 60, maxArrayLength: 8, breakLength: Infinity });
    return new SynodError('ERR_SYNOD_CONFIG', `Invalid options of ${call}: expected an object, got ${given}.`);
  }
  const name = unknownName(options, known);
  return name === undefined ? undefined : new SynodError('ERR_SYNOD_CONFIG', unknownOptionText(call, name, known));
}

/** Throws the error of `refuseOptions`. */
export function checkOptionNames(call: string, options: unknown, known: readonly string[]): void {
  const refusal = refuseOptions(call, options, known);
  if (refusal !== undefined) throw refusal;
}
