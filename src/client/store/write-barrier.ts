/**
 * Delays the writes of a cluster, node or client to a shard while a new watch is reading its starting revision there,
 * or while the shard's kv version is being checked. Writes that wait for the same event keep their order, and each
 * keeps its own deadline.
 */

import type { ProposeOptions } from '../../api/options.ts';
import { SynodError } from '../../base/errors.ts';
import { TIMER_MS_MAX } from '../../base/limits.ts';

/** Returns the promise that a write to the shard of `route` must wait for, or undefined if the write need not wait. */
export type Hold = (route: string) => Promise<unknown> | undefined;

/** How long a write may be delayed if the caller has not given it a timeout. */
const WAIT_MS_DEFAULT = 30_000;

export class WriteBarrier {
  readonly #holds = new Set<Hold>();

  get isOpen(): boolean {
    return this.#holds.size === 0;
  }

  /** Until `done` settles, makes each write wait for the promise that `hold` returns for its shard. */
  add(done: Promise<unknown>, hold: Hold): void {
    this.#holds.add(hold);
    // Keep delaying new writes until the next event loop iteration. Otherwise a new write could overtake the delayed
    // writes, which are still being released in microtasks.
    const remove = (): void => void setImmediate(() => this.#holds.delete(hold));
    done.then(remove, remove);
  }

  /**
   * Waits until a write to the shard of `route` may be sent. Resolves with `options`, whose timeout is reduced by the
   * time spent waiting.
   */
  pass<Options extends ProposeOptions>(route: string, options: Options | undefined): Promise<Options | undefined> {
    const { timeout, signal } = options ?? {};
    const since = performance.now();
    return new Promise((resolve, reject) => {
      const end = (error?: SynodError): void => {
        clearTimeout(timer);
        signal?.removeEventListener('abort', abort);
        if (error !== undefined) reject(error);
        else if (!timeout) resolve(options);
        else
          resolve({ ...(options as Options), timeout: Math.max(1, Math.ceil(timeout - (performance.now() - since))) });
      };
      const abort = (): void => end(new SynodError('ERR_SYNOD_ABORTED', 'Aborted before the write was sent.'));
      const expire = (): void =>
        end(
          new SynodError('ERR_SYNOD_TIMEOUT', `The shard of '${route}' did not answer in time. Nothing was written.`),
        );
      const timer = setTimeout(expire, Math.min((timeout ?? WAIT_MS_DEFAULT) || TIMER_MS_MAX, TIMER_MS_MAX));
      signal?.addEventListener('abort', abort);
      if (signal?.aborted) abort();
      void Promise.allSettled([...this.#holds].map((hold) => hold(route))).then(() => end());
    });
  }
}
