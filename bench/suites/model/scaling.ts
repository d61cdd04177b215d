/**
 * Predicts throughput on a given number of cores from each thread's measured CPU time per command. There are two
 * predictions:
 *
 *   perSecond         with one calling thread and one worker per replica, so the busiest thread may be the limit
 *   spreadPerSecond   with enough calling threads and workers that only the number of cores is the limit
 */
export interface Cost {
  /**
   * Nanoseconds of CPU time per command: `allNs` in all threads together, `callerNs` in the calling thread, and
   * `workerNs` in the busiest worker.
   */
  allNs: number;
  callerNs: number;
  workerNs: number;
}

export interface Prediction {
  perSecond: number;
  spreadPerSecond: number;
  stops: 'processors' | 'caller' | 'worker';
}

const NS_PER_SECOND = 1e9;

export function predict({ allNs, callerNs, workerNs }: Cost, processors: number): Prediction {
  const spread = (processors * NS_PER_SECOND) / allNs;
  const [busiest, stops] = callerNs > workerNs ? [callerNs, 'caller' as const] : [workerNs, 'worker' as const];
  const perSecond = Math.min(spread, NS_PER_SECOND / busiest);
  return { perSecond, spreadPerSecond: spread, stops: perSecond === spread ? 'processors' : stops };
}
