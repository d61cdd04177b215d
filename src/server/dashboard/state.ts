/** The page's state: the data received and the user's selection. */
import type { DashboardView, Overview, PastOverview } from '../../api/status/overview.ts';

/** How long a shard is highlighted after its leader changed. */
const FRESH_MS = 6000;

export interface PageState {
  now: Overview | undefined;
  past: PastOverview;
  /** The index of each shard's leader, or -1 if it has none. */
  leaders: number[];
  movedAt: Map<number, number>;
  /** When `now` arrived, by `performance.now()`. The browser's date may differ from the node's. */
  receivedMs: number;
  /** Present while the node does not answer, with its reason if it gave one. */
  gone: { reason: string | undefined } | undefined;
  /** The second that the user has chosen in the plots, by the node's clock. If undefined, the page shows the present. */
  cursor: number | undefined;
}

export const state: PageState = {
  now: undefined,
  past: { from: 0, rate: [], readRate: [], p99: [] },
  leaders: [],
  movedAt: new Map(),
  receivedMs: 0,
  gone: undefined,
  cursor: undefined,
};

/** Records a new cluster overview in the page's state. */
export function remember({ now, past }: DashboardView): void {
  const { movedAt, now: before } = state;
  const leaders = Array.from(now.leaders, (letter) => (letter === '-' ? -1 : Number.parseInt(letter, 36)));
  for (const [shard, leader] of state.leaders.entries())
    if (before?.nodes[leader]?.name !== now.nodes[leaders[shard]]?.name) movedAt.set(shard, now.at);
  for (const [shard, at] of movedAt) if (now.at - at > FRESH_MS) movedAt.delete(shard);
  Object.assign(state, { now, past, leaders, receivedMs: performance.now(), gone: undefined });
}
