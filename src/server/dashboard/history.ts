/** The history that the plots show. The monitor keeps it for new pages, and each page extends its own copy. */
import type { Overview, PastOverview } from '../../api/status/overview.ts';

export const PAST_SECONDS = 900;
const SECOND_MS = 1000;

/**
 * Adds throughput and p99 latency to the history, which has one value per second. If there are several samples in a
 * second, the lowest throughput and the highest p99 are kept, so that a short slowdown stays visible.
 */
export function addToHistory(past: PastOverview, { at, rate, p99 }: Pick<Overview, 'at' | 'rate' | 'p99'>): void {
  const second = Math.floor(at / SECOND_MS) * SECOND_MS;
  const isAway = Math.abs(second - past.from) > 2 * PAST_SECONDS * SECOND_MS || second < past.from;
  // If the system clock has jumped, discard the history, because its timestamps no longer line up with the new time.
  if (isAway) Object.assign(past, { from: second, rate: [], p99: [] });
  const index = (second - past.from) / SECOND_MS;
  while (past.rate.length <= index) {
    past.rate.push(null);
    past.p99.push(null);
  }
  past.rate[index] = Math.min(past.rate[index] ?? rate, rate);
  past.p99[index] = p99 === null ? past.p99[index] : Math.max(past.p99[index] ?? p99, p99);
  const surplus = Math.max(0, past.rate.length - PAST_SECONDS);
  past.from += surplus * SECOND_MS;
  past.rate.splice(0, surplus);
  past.p99.splice(0, surplus);
}
