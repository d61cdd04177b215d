/** The error of a call that a handle or a client refuses unsent because of overload. */
import { asOverloaded, SynodError } from '../base/errors.ts';

const WORDS = 'is overloaded and would not have answered in time.';
const ADVICE = 'Retry it later, send fewer calls, or raise the timeout.';

export function refusedForOverload(what: string, ...details: string[]): SynodError {
  const message = ['The call was not sent, because', what, WORDS, ...details, ADVICE].join(' ');
  return asOverloaded(new SynodError('ERR_SYNOD_TIMEOUT', message));
}
