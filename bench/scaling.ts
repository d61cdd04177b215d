/**
 * Predicts the rate on a number of cores from each thread's CPU time per command.
 *
 *   as it runs   one calling thread and one worker per replica, so the busiest thread is also a limit
 *   spread       enough calling threads (`port()`) and workers that the cores are the only limit
 */
export interface Cost {
  /** Nanoseconds of CPU time per command in all threads, in the calling thread and in the busiest worker. */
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
