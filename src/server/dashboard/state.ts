/** The page's state: the data received and the user's selection. */
import type { Overview, PastOverview } from '../../api/status/overview.ts';
import { addToHistory } from './history.ts';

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

/** Records a new cluster overview in the page's state. */
export function remember(overview: Overview): void {
  const { past, movedAt } = state;
  addToHistory(past, overview);
  const next = Array.from(overview.leaders, (letter) => (letter === '-' ? -1 : Number.parseInt(letter, 36)));
  for (const [shard, leader] of next.entries()) {
    if (leader !== (state.leaders[shard] ?? leader)) movedAt.set(shard, overview.at);
  }
  for (const [shard, at] of movedAt) if (overview.at - at > FRESH_MS) movedAt.delete(shard);
  state.leaders = next;
  state.now = overview;
  state.goneAt = undefined;
}
