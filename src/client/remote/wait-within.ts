/** Lets one call wait for a promise that several calls share, while still obeying its own deadline and abort signal. */
import { SynodError } from '../../base/errors.ts';
import type { Limits } from './transport.ts';

/**
 * Settles as `work` does, unless the deadline passes or the signal is aborted first. In that case it calls `onGiveUp`
 * and rejects with an error that reports that nothing was applied.
 */
export function waitWithin<T>(work: Promise<T>, { deadline, signal }: Limits, onGiveUp?: () => void): Promise<T> {
  return new Promise((resolve, reject) => {
    const stop = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', giveUp);
    };
    const giveUp = (): void => {
      stop();
      onGiveUp?.();
      if (signal?.aborted) reject(new SynodError('ERR_SYNOD_ABORTED', 'The call was aborted. Nothing was done.'));
      else reject(new SynodError('ERR_SYNOD_TIMEOUT', 'The command could not be sent in time. Nothing was done.'));
    };
    const timer = setTimeout(giveUp, Math.max(1, deadline - performance.now()));
    signal?.addEventListener('abort', giveUp);
    work.then(resolve, reject).finally(stop);
    if (signal?.aborted) giveUp();
  });
}
