/** The page's state: the data received and the user's selection. */
import type { Overview, PastOverview } from '../../api/overview.ts';

const PAST_SECONDS = 900;
/** How long a shard is highlighted after its leader changed. */
const FRESH_MS = 6000;

export interface PageState {
  now: Overview | undefined;
  past: PastOverview;
  /** The index of each shard's leader, or -1 if it has none. */
  leaders: number[];
  movedAt: Map<number, number>;
  /** When the page lost its connection to the node; undefined while it is connected. */
  goneAt: number | undefined;
  /**
   * The time that the user points at in the plots, as an index into the plotted per-second values. If undefined, the
   * page shows the current values.
   */
  cursor: number | undefined;
}

export const state: PageState = {
  now: undefined,
  past: { from: 0, rate: [], p99: [] },
  leaders: [],
  movedAt: new Map(),
  goneAt: undefined,
  cursor: undefined,
};

/**
 * Records a new cluster overview in the page's state. If several overviews arrive within one second, the plots keep the
 * lowest throughput and the highest p99 latency, so that a short slowdown stays visible.
 */
export function remember(overview: Overview): void {
  const { past, movedAt } = state;
  if (past.rate.length === 0) past.from = Math.floor(overview.at / 1000) * 1000;
  const index = Math.max(0, Math.floor(overview.at / 1000) - Math.floor(past.from / 1000));
  put(past.rate, index, overview.rate, Math.min);
  put(past.p99, index, overview.p99, Math.max);
  const surplus = Math.max(0, past.rate.length - PAST_SECONDS);
  past.from += surplus * 1000;
  past.rate.splice(0, surplus);
  past.p99.splice(0, surplus);
  const next = Array.from(overview.leaders, (letter) => (letter === '-' ? -1 : Number.parseInt(letter, 36)));
  for (const [shard, leader] of next.entries()) {
    if (leader !== (state.leaders[shard] ?? leader)) movedAt.set(shard, overview.at);
  }
  for (const [shard, at] of movedAt) if (overview.at - at > FRESH_MS) movedAt.delete(shard);
  state.leaders = next;
  state.now = overview;
  state.goneAt = undefined;
}

function put(
  values: (number | null)[],
  index: number,
  value: number | null,
  worst: (one: number, other: number) => number,
): void {
  while (values.length <= index) values.push(null);
  if (value !== null) values[index] = worst(values[index] ?? value, value);
}
