/** The page's state: the data received and the user's selection. */
import type { DashboardView, Overview, PastOverview } from '../../api/status/overview.ts';

/** How long a shard is highlighted after its leader changed. */
const FRESH_MS = 6000;
/** The most that the page keeps, as the node does. */
export const PAST_SECONDS = 900;
const EVENTS_KEPT = 64;

export interface PageState {
  now: Overview | undefined;
  past: PastOverview;
  /** The index of each shard's leader, -1 if the node knows none, or null if the node is out of touch with the cluster. */
  leaders: (number | null)[];
  movedAt: Map<number, number>;
  /** When each run of the node that the page has seen began to observe. What it found then may be older. */
  starts: Set<number>;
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
  starts: new Set(),
  receivedMs: 0,
  gone: undefined,
  cursor: undefined,
};

/** Records a new cluster overview in the page's state. */
export function remember(view: DashboardView): void {
  const { movedAt, now: before } = state;
  if (before?.cluster !== view.now.cluster) state.starts.clear();
  state.starts.add(view.now.observedSince);
  const { now, past } = before === undefined || state.starts.size === 1 ? view : carryOver(before, view);
  const leaders = Array.from(now.leaders, (letter) =>
    letter === '?' ? null : letter === '-' ? -1 : Number.parseInt(letter, 36),
  );
  for (const [shard, leader] of state.leaders.entries())
    if (leader !== null && before?.nodes[leader]?.name !== now.nodes[leaders[shard] ?? -1]?.name)
      movedAt.set(shard, now.at);
  for (const [shard, at] of movedAt) if (now.at - at > FRESH_MS) movedAt.delete(shard);
  Object.assign(state, { now, past, leaders, receivedMs: performance.now(), gone: undefined });
}

/** A node forgets everything when it restarts. This adds what the page has seen before that. */
function carryOver(before: Overview, view: DashboardView): DashboardView {
  const { now } = view;
  const restartedAt = now.observedSince;
  const nodes = now.nodes.map((node) => {
    const earlier = before.nodes.find(({ name }) => name === node.name);
    const isStillDown = earlier?.state === 'down' && node.state === 'down' && node.since === restartedAt;
    return {
      ...node,
      url: node.isHeard ? node.url : (node.url ?? earlier?.url ?? null),
      since: isStillDown ? earlier.since : node.since,
    };
  });
  const problems = now.problems.map((problem) => {
    const node = nodes.find(({ name, state }) => state === 'down' && problem.what.startsWith(`${name} `));
    return { ...problem, since: node?.since ?? problem.since };
  });
  const events = [...before.events.filter(({ at }) => at < restartedAt), ...now.events].slice(-EVENTS_KEPT);
  return { now: { ...now, nodes, problems, events }, past: joinPasts(state.past, view.past) };
}

/** The seconds between the two histories have no values. */
function joinPasts(earlier: PastOverview, later: PastOverview): PastOverview {
  const seconds = Math.min((later.from - earlier.from) / 1000, PAST_SECONDS - later.rate.length);
  if (seconds <= 0) return later;
  const from = later.from - 1000 * seconds;
  const join = (name: 'rate' | 'readRate' | 'p99'): (number | null)[] => [
    ...Array.from({ length: seconds }, (_, second) => earlier[name][(from - earlier.from) / 1000 + second] ?? null),
    ...later[name],
  ];
  return { from, rate: join('rate'), readRate: join('readRate'), p99: join('p99') };
}

/** Returns how many shards a member leads, or null if that is unknown. */
export function countLed(member: number): number | null {
  return state.leaders.includes(null) ? null : state.leaders.filter((leader) => leader === member).length;
}
