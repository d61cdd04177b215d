/** The error for a client port that cannot be opened. */
import { SynodError } from '../base/errors.ts';
import { type Address, formatAddress } from '../config/index.ts';

export function listenError(setting: string, address: Address, cause: unknown): SynodError {
  const problem = `cannot listen on ${formatAddress(address)} (${(cause as NodeJS.ErrnoException).code})`;
  const remedy = 'Choose another address, or stop the process that uses it.';
  return new SynodError('ERR_SYNOD_LISTEN', `${setting}: ${problem}. ${remedy}`, { cause });
}
