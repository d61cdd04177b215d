/** Stands in for `node:timers/promises` in the bundle, because Sinon's fake timers replace that too (real-timers.ts). */
import type { TimerOptions } from 'node:timers';
import * as timers from './real-timers.ts';

export function setImmediate(): Promise<void> {
  return new Promise((resolve) => timers.setImmediate(resolve));
}

/** Rejects with the signal's reason if that is aborted. */
export function setTimeout<Value>(
  ms?: number,
  value?: Value,
  { signal, ref }: TimerOptions = {},
): Promise<Value | undefined> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const onAbort = (): void => {
      timers.clearTimeout(timer);
      reject(signal?.reason);
    };
    const timer = timers.setTimeout(() => {
      signal?.removeEventListener('abort', onAbort);
      resolve(value);
    }, ms);
    if (ref === false) timer.unref();
    signal?.addEventListener('abort', onAbort, { once: true });
  });
}
