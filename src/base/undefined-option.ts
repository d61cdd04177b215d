/**
 * Refuses an option that is present but undefined, where leaving it out removes a protection. Such a value usually comes
 * from an unset variable or a failed lookup.
 */
import { SynodError } from './errors.ts';

export const isUndefinedIn = (options: unknown, name: string): boolean =>
  typeof options === 'object' && options !== null && name in options && Reflect.get(options, name) === undefined;

export function undefinedOption(name: string, remedy: string): SynodError {
  return new SynodError('ERR_SYNOD_CONFIG', `Invalid ${name}: it is present but undefined. ${remedy}`);
}
