/**
 * Looks at a cluster or node once a second, remembers a quarter of an hour, and tells whoever listens.
 *
 *   source.observe() ─▶ rates, events, verdict ─▶ Overview ─▶ listeners
 *
 * It has no timer of its own: whoever owns it calls `look`.
 */
import { changesBetween } from './events.ts';
import { assessHealth } from './health.ts';
import type { HappenedEvent, MemberOverview, Overview, PastOverview } from './overview.ts';

/** What is to be seen at one moment. Counters grow; the monitor makes rates of them. */
export interface Observation {
  nodes: (Omit<MemberOverview, 'since' | 'logRate'> & { logBytes: number })[];
  /** As in Overview. */
  leaders: string;
  /** Commands applied since the start, over all shards. */
  commands: number;
  inFlight: number;
  /** Of the last second, or null. */
  p50: number | null;
  p99: number | null;
  stages: [number, number][] | null;
  device: string;
  durable: boolean;
  lost: number | null;
}

export interface MonitorSource {
  readonly cluster: string;
  readonly kind: 'node' | 'replica';
  readonly self: number;
  readonly canBreak: boolean;
  /** When it started, milliseconds since 1970; with the first look where nothing is said. */
  readonly startedAt?: number;
  observe(): Observation;
}

export const PAST_SECONDS = 900;
const EVENTS_KEPT = 64;
const EVENTS_TOLD = 8;
const SECOND_MS = 1000;
/** Who has no leaders after so long does not start, but fails to. */
const START_MS_MAX = 60_000;

type Listener = (overview: Overview) => void;

export class Monitor {
  readonly #source: MonitorSource;
  readonly #past: PastOverview = { from: 0, rate: [], p99: [] };
  readonly #events: HappenedEvent[] = [];
  readonly #listeners = new Set<Listener>();
  #seen: { at: number; observation: Observation; overview: Overview } | undefined;
  #hadLeaders = false;
  #startedAt: number | undefined;

  constructor(source: MonitorSource) {
    this.#source = source;
    this.#startedAt = source.startedAt;
  }

  get past(): PastOverview {
    return this.#past;
  }

  /** The last look; undefined before the first. */
  get overview(): Overview | undefined {
    return this.#seen?.overview;
  }

  /** Returns the function that ends it. */
  listen(listener: Listener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  look(now: number): Overview {
    const observation = this.#source.observe();
    const overview = this.#describe(now, observation);
    this.#remember(overview);
    this.#seen = { at: now, observation, overview };
    for (const listener of this.#listeners) listener(overview);
    return overview;
  }

  #describe(at: number, observation: Observation): Overview {
    const { cluster, kind, self, canBreak } = this.#source;
    const { leaders, inFlight, p50, p99, stages, device, durable, lost, commands } = observation;
    const before = this.#seen;
    const seconds = before === undefined ? 0 : (at - before.at) / SECOND_MS;
    const perSecond = (grown: number): number => (seconds > 0 ? Math.max(0, Math.round(grown / seconds)) : 0);
    const nodes = observation.nodes.map(({ logBytes, ...node }, index) => ({
      ...node,
      since: sinceOf(before?.overview.nodes[index], node, at),
      logRate: perSecond(logBytes - (before?.observation.nodes[index]?.logBytes ?? logBytes)),
    }));
    if (before !== undefined) this.#note(changesBetween(before.overview, { at, leaders, nodes }));
    const leaderless = countOf(leaders, '-');
    this.#hadLeaders ||= leaderless === 0;
    this.#startedAt ??= at;
    const isStarting = !this.#hadLeaders && at - this.#startedAt < START_MS_MAX;
    const verdict = assessHealth({ kind, nodes, leaderless, shards: leaders.length, isStarting, at });
    const isSame = before?.overview.title === verdict.title;
    return {
      ...verdict,
      at,
      since: isSame ? before.overview.since : at,
      ...{ cluster, kind, self, canBreak, device, durable, inFlight, p50, p99, stages, leaders, nodes, lost },
      rate: perSecond(commands - (before?.observation.commands ?? commands)),
      acknowledged: commands,
      events: this.#events.slice(-EVENTS_TOLD),
    };
  }

  #note(events: readonly HappenedEvent[]): void {
    this.#events.push(...events);
    this.#events.splice(0, Math.max(0, this.#events.length - EVENTS_KEPT));
  }

  /** One value per second of the clock; a second with several looks keeps its worst, so that a short dip is seen. */
  #remember({ at, rate, p99 }: Pick<Overview, 'at' | 'rate' | 'p99'>): void {
    const past = this.#past;
    const second = Math.floor(at / SECOND_MS) * SECOND_MS;
    const isAway = Math.abs(second - past.from) > 2 * PAST_SECONDS * SECOND_MS || second < past.from;
    // Where the clock was set, what is remembered has no place on its new scale.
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
}

/** A member's time begins anew with its state, its log's, or a link's. */
function sinceOf(
  before: MemberOverview | undefined,
  now: Pick<MemberOverview, 'state' | 'log' | 'unlinked'>,
  at: number,
): number {
  const isSame = before?.state === now.state && before.log === now.log && `${before.unlinked}` === `${now.unlinked}`;
  return isSame ? before.since : at;
}

function countOf(text: string, letter: string): number {
  let count = 0;
  for (let at = text.indexOf(letter); at >= 0; at = text.indexOf(letter, at + 1)) count += 1;
  return count;
}

/** A monitor as a handle knows it; it ends with the handle. */
export interface MonitorHandle {
  readonly url: string;
  /** The last look. */
  readonly overview: Overview | undefined;
  close(withinMs: number): Promise<void>;
}
