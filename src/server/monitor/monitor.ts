/**
 * Turns raw observations of a cluster or node into overviews (the health and statistics that the dashboard shows),
 * keeps 15 minutes of history, and notifies listeners.
 *
 *   source.observe() ─▶ rates, events, health ─▶ Overview ─▶ listeners
 *
 * The monitor has no timer: its owner calls `look`, normally once a second.
 */

import type {
  HappenedEvent,
  IndexesOverview,
  MemberOverview,
  MemoryOverview,
  MessagesOverview,
  Overview,
  PastOverview,
} from '../../api/status/overview.ts';
import { addToHistory } from '../dashboard/history.ts';
import { changesBetween } from './events.ts';
import { assessHealth } from './health.ts';
import { indexProblem, withIndexes } from './index-health.ts';
import { withLoad } from './load-health.ts';
import { withMemory } from './memory-health.ts';
import { withMessages } from './message-health.ts';

/**
 * The state of the cluster at one moment. The monitor derives rates from the cumulative counters of successive
 * observations.
 */
export interface Observation {
  nodes: (Omit<MemberOverview, 'since' | 'logRate'> & { logBytes: number })[];
  /** One character per shard: its leader's index in `nodes` in base 36, or '-' if it has no leader. */
  leaders: string;
  /** Commands applied since the start, over all shards. */
  commands: number;
  memory?: MemoryOverview;
  messages?: MessagesOverview;
  indexes?: IndexesOverview;
  refusedCalls?: number;
  inFlight: number;
  /** Call latencies of the last second in milliseconds; null if no call was timed. */
  p50: number | null;
  p99: number | null;
  stages: [number, number][] | null;
  device: string;
  durable: boolean;
  lost: number | null;
  isRemoved?: boolean;
  isExcluded?: boolean;
  isPaused?: boolean;
}

export interface MonitorSource {
  readonly cluster: string;
  readonly kind: 'node' | 'replica';
  readonly self: number;
  readonly canBreak: boolean;
  /**
   * When the monitored cluster or node started, in milliseconds since 1970. The default is the time of the first
   * observation.
   */
  readonly startedAt?: number;
  observe(): Observation;
}

const EVENTS_KEPT = 64;
const EVENTS_SHOWN = 8;
const SECOND_MS = 1000;
/** A cluster that still lacks leaders after this time is reported as failing rather than starting. */
const START_MS_MAX = 60_000;
/**
 * If a member is down, a cluster that still lacks leaders is reported as failing already after this time. The time is
 * shorter than `START_MS_MAX` because waiting longer is then unlikely to help.
 */
const DEGRADED_START_MS_MAX = 10_000;

type Listener = (overview: Overview) => void;

export class Monitor {
  readonly #source: MonitorSource;
  readonly #past: PastOverview = { from: 0, rate: [], p99: [] };
  readonly #events: HappenedEvent[] = [];
  readonly #listeners = new Set<Listener>();
  #seen: { at: number; observation: Observation; overview: Overview } | undefined;
  /** True once all shards have had a leader while a majority was known to vote. */
  #hasServed = false;
  /** Since when the state is near its memory limit. */
  #memorySince: number | undefined;
  /** Since when messages are delayed or have failed. */
  #messagesSince: number | undefined;
  /** Since when an index does not fit or leaves values out. */
  #indexesSince: number | undefined;
  /** Since when a voter lags or calls are refused. */
  #loadSince: number | undefined;
  #startedAt: number | undefined;

  constructor(source: MonitorSource) {
    this.#source = source;
    this.#startedAt = source.startedAt;
  }

  get past(): PastOverview {
    return this.#past;
  }

  /** The most recent overview; undefined before the first. */
  get overview(): Overview | undefined {
    return this.#seen?.overview;
  }

  /** Adds a listener, and returns a function that removes it. */
  listen(listener: Listener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Ends the start, for a monitor that does not look regularly and so may have missed the first leaders. */
  markServed(): void {
    this.#hasServed = true;
  }

  look(now: number): Overview {
    const observation = this.#source.observe();
    const overview = this.#describe(now, observation);
    addToHistory(this.#past, overview);
    this.#seen = { at: now, observation, overview };
    for (const listener of this.#listeners) listener(overview);
    return overview;
  }

  #describe(at: number, observation: Observation): Overview {
    const { cluster, kind, self, canBreak } = this.#source;
    const { leaders, inFlight, p50, p99, stages, device, durable, lost, commands, isRemoved = false } = observation;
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
    this.#startedAt ??= at;
    const startMs = nodes.some(({ state }) => state === 'down') ? DEGRADED_START_MS_MAX : START_MS_MAX;
    const isStarting = !this.#hasServed && at - this.#startedAt < startMs;
    const isPaused = observation.isPaused === true;
    const own = { isStarting, isRemoved, isPaused, isExcluded: observation.isExcluded === true };
    const { memory, indexes, messages } = observation;
    const health = assessHealth({ kind, nodes, leaderless, shards: leaders.length, ...own, durable, at });
    this.#hasServed ||= leaderless === 0 && health.voting >= health.needed;
    this.#indexesSince = indexProblem(indexes) !== undefined ? (this.#indexesSince ?? at) : undefined;
    const ofIndexes = withIndexes(health, indexes, this.#indexesSince ?? at);
    const ofState = withMemory(ofIndexes, memory, this.#memorySince ?? at);
    this.#memorySince = ofState === ofIndexes ? undefined : (this.#memorySince ?? at);
    const ofMessages = withMessages(ofState, messages, this.#messagesSince ?? at);
    this.#messagesSince = ofMessages === ofState ? undefined : (this.#messagesSince ?? at);
    const { refusedCalls = 0 } = observation;
    const refusedRate = perSecond(refusedCalls - (before?.observation.refusedCalls ?? 0));
    const verdict = withLoad(ofMessages, nodes, refusedRate, this.#loadSince ?? at);
    this.#loadSince = verdict === ofMessages ? undefined : (this.#loadSince ?? at);
    const isSame = before?.overview.title === verdict.title;
    return {
      ...verdict,
      ...(isRemoved && { isRemoved }),
      ...(isPaused && { isPaused }),
      ...(memory && { memory }),
      ...(indexes && { indexes }),
      ...(messages && { messages }),
      ...(refusedCalls > 0 && { refusedCalls }),
      at,
      since: isSame ? before.overview.since : at,
      ...{ cluster, kind, self, canBreak, device, durable, inFlight, p50, p99, stages, leaders, nodes, lost },
      rate: perSecond(commands - (before?.observation.commands ?? commands)),
      acknowledged: commands,
      events: this.#events.slice(-EVENTS_SHOWN),
    };
  }

  #note(events: readonly HappenedEvent[]): void {
    this.#events.push(...events);
    this.#events.splice(0, Math.max(0, this.#events.length - EVENTS_KEPT));
  }
}

/** Returns when the member's state, WAL state or links last changed. */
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
