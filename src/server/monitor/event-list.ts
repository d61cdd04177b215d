/**
 * The recent events of the dashboard. After a failure, leaders move for many seconds, one shard after another. Such a
 * series is merged, or it would push its cause out of the list.
 */
import type { HappenedEvent } from '../../api/status/overview.ts';
import type { NotedEvent } from './events.ts';

const EVENTS_KEPT = 64;
/** Events about leaders belong to one series if at most this time lies between them, and no other event. */
const SERIES_GAP_MS = 10_000;

export class EventList {
  readonly #events: NotedEvent[] = [];

  /** Oldest first. */
  get all(): HappenedEvent[] {
    return this.#events.map(({ at, text, level }) => ({ at, text, level }));
  }

  add(events: readonly NotedEvent[]): void {
    for (const event of events) this.#events.push(this.#merged(event));
    this.#events.splice(0, Math.max(0, this.#events.length - EVENTS_KEPT));
  }

  /** Removes the event of the same kind from the current series, and returns one that stands for both. */
  #merged(event: NotedEvent): NotedEvent {
    const { at, level, leaders } = event;
    const first = this.#events.findLastIndex((one) => one.leaders === undefined || at - one.at > SERIES_GAP_MS) + 1;
    const index = this.#events.findLastIndex((one) => one.level === level);
    if (leaders === undefined || index < first) return event;
    const [earlier] = this.#events.splice(index, 1);
    const shards = [...new Set([...(earlier.leaders?.shards ?? []), ...leaders.shards])];
    return { ...event, text: leaders.describe(shards), leaders: { ...leaders, shards } };
  }
}
