/** The history that the plots show. The monitor keeps one, and so does `synod top`. */
import type { Overview, PastOverview } from '../../api/status/overview.ts';

export const PAST_SECONDS = 900;
const SECOND_MS = 1000;

const SERIES = ['rate', 'readRate', 'p99'] as const;

export const emptyHistory = (from = 0): PastOverview => ({ from, rate: [], readRate: [], p99: [] });

/** Sets the values of the overview's second. A later overview of that second replaces them. */
export function addToHistory(past: PastOverview, now: Overview): void {
  const second = Math.floor(now.at / SECOND_MS) * SECOND_MS;
  const isAway = Math.abs(second - past.from) > 2 * PAST_SECONDS * SECOND_MS || second < past.from;
  // If the system clock has jumped, discard the history, because its timestamps no longer line up with the new time.
  if (isAway) Object.assign(past, emptyHistory(second));
  const index = (second - past.from) / SECOND_MS;
  const surplus = Math.max(0, index + 1 - PAST_SECONDS);
  for (const name of SERIES) {
    const values = past[name];
    while (values.length < index) values.push(null);
    values[index] = now.scope === '' ? null : (now[name] ?? null);
    values.splice(0, surplus);
  }
  past.from += surplus * SECOND_MS;
}
