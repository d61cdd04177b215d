/** Repeats the last steps of resharding while the disk is full. They cannot be cancelled, so failing would close the node. */
import { setTimeout as delay } from 'node:timers/promises';
import { withQuotaCode } from '../../storage/quota-error.ts';

/** The wait doubles, because each attempt to open the shards starts threads. */
const RETRY_MS = { first: 125, max: 2000 };
const FULL = ['ERR_SYNOD_DISK_FULL', 'ENOSPC', 'EDQUOT'];

/** Runs `step` until it finds space, or `signal` is aborted. `onFull` gets a warning at the first failure. */
export async function awaitSpace<Result>(
  step: () => Result | Promise<Result>,
  onFull: (warning: string) => void,
  signal: AbortSignal | undefined,
): Promise<Result> {
  for (let waitMs = RETRY_MS.first; ; waitMs = Math.min(2 * waitMs, RETRY_MS.max)) {
    try {
      return await step();
    } catch (error) {
      const { code = '', message } = withQuotaCode(error) as NodeJS.ErrnoException;
      if (!FULL.includes(code) || signal?.aborted === true) throw error;
      if (waitMs === RETRY_MS.first)
        onFull(`Resharding waits for disk space, and then continues by itself. ${message}`);
    }
    await delay(waitMs);
  }
}
