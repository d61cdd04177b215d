/** Starts the threads that help a worker with one small job. */

import { Worker } from 'node:worker_threads';
import { CODE_RANGE_MB, checkRoomForThreads } from './address-space.ts';
import { helperFlags } from './helper-flags.ts';
import { moduleUrl } from './module-url.ts';

/** Runs the module `path` of this package on a new thread, which ends with the calling thread at the latest. */
export function startSmallThread(path: string, workerData?: unknown): Worker {
  checkRoomForThreads(1);
  // Node.js refuses a module file as the entry point of a thread that has inherited `--input-type`.
  const entry = `import ${JSON.stringify(moduleUrl(path).href)};`;
  return new Worker(new URL(`data:text/javascript,${encodeURIComponent(entry)}`), {
    ...helperFlags(),
    workerData,
    resourceLimits: { maxYoungGenerationSizeMb: 2, codeRangeSizeMb: CODE_RANGE_MB },
  });
}
