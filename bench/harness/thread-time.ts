/**
 * Reads the CPU time of each thread of this process from Linux's /proc. The warm-up uses it to detect when V8's
 * background threads have finished compiling.
 */
import { readdirSync, readFileSync } from 'node:fs';

const TASKS = '/proc/self/task';
/**
 * The warm-up ends after two consecutive intervals in which V8's background threads use less than this share of the
 * process's CPU time, and resident memory grows by less than GROWING_SHARE.
 */
const COMPILING_SHARE = 0.03;
const GROWING_SHARE = 0.01;
const LOOK_MS = 500;
const WARM_UP_MS_MAX = 20_000;
/** The warm-up takes at most this multiple of the measured time, which keeps a smoke run short. */
const WARM_UP_TIMES_MAX = 8;

/** Returns each thread's CPU nanoseconds so far, or an empty map if the system does not report them. */
export function threadTimes(): Map<number, number> {
  const times = new Map<number, number>();
  let ids: string[] = [];
  try {
    ids = readdirSync(TASKS);
  } catch {
    return times;
  }
  for (const id of ids) {
    try {
      times.set(Number(id), Number(readFileSync(`${TASKS}/${id}/schedstat`, 'utf8').split(' ', 1)[0]));
    } catch {
      // The thread has exited in the meantime.
    }
  }
  return times;
}

/** Returns the CPU time between two readings: `own` for the main thread, and `others` in descending order. */
export function usedBetween(
  before: ReadonlyMap<number, number>,
  after: ReadonlyMap<number, number>,
): { own: number; others: number[] } {
  const used = [...after].map(([id, time]) => ({ id, time: time - (before.get(id) ?? 0) }));
  const others = used.filter(({ id }) => id !== process.pid).map(({ time }) => time);
  return { own: used.find(({ id }) => id === process.pid)?.time ?? 0, others: others.sort((a, b) => b - a) };
}

/**
 * The ids of V8's background threads, taken to be all threads other than the main thread that exist when this module
 * loads.
 */
const first = [...threadTimes().keys()].filter((id) => id !== process.pid);

/**
 * Runs a load until V8 has finished compiling and resident memory has stopped growing. Before that, compilation and the
 * zeroing of new pages would slow the measurement. `seconds` is the duration of the measurement that follows, and
 * limits the length of the warm-up.
 */
export async function warmUp(drive: (ms: number) => Promise<unknown>, seconds: number): Promise<void> {
  const end = performance.now() + Math.min(WARM_UP_MS_MAX, WARM_UP_TIMES_MAX * seconds * 1e3);
  let still = 0;
  while (still < 2 && performance.now() < end) {
    const before = threadTimes();
    const bytes = process.memoryUsage.rss();
    await drive(LOOK_MS);
    const isGrowing = process.memoryUsage.rss() > (1 + GROWING_SHARE) * bytes;
    const used = [...threadTimes()].map(([id, time]) => ({ id, time: time - (before.get(id) ?? 0) }));
    const all = used.reduce((sum, { time }) => sum + time, 0);
    const compiling = used.reduce((sum, { id, time }) => sum + (first.includes(id) ? time : 0), 0);
    still = !isGrowing && all > 0 && compiling < COMPILING_SHARE * all ? still + 1 : 0;
  }
}
