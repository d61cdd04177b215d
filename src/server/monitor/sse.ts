/**
 * Streams the dashboard's data to browsers as server-sent events: first the recent history, then each new cluster
 * overview. A slow reader is disconnected so that no backlog builds up; browsers reconnect automatically.
 */

import type { Overview } from '../../api/status/overview.ts';
import type { Monitor } from './monitor.ts';

/** The part of an HTTP response that an event stream needs. */
export interface EventSink {
  write(text: string): unknown;
  end(): unknown;
  destroy(): unknown;
  readonly writableLength: number;
  once(event: 'close', listener: () => void): unknown;
}

export const STREAMS_MAX = 64;
const WAITING_BYTES_MAX = 1 << 20;

export class EventStreams {
  readonly #monitor: Monitor;
  readonly #sinks = new Set<EventSink>();

  constructor(monitor: Monitor) {
    this.#monitor = monitor;
    monitor.listen((overview) => this.#broadcast(overview));
  }

  get count(): number {
    return this.#sinks.size;
  }

  /** True if the maximum number of readers is connected. */
  get isFull(): boolean {
    return this.#sinks.size >= STREAMS_MAX;
  }

  add(sink: EventSink): void {
    this.#sinks.add(sink);
    sink.once('close', () => this.#sinks.delete(sink));
    sink.write(`event: history\ndata: ${JSON.stringify(this.#monitor.past)}\n\n`);
    const { overview } = this.#monitor;
    if (overview !== undefined) sink.write(messageOf(overview));
  }

  close(): void {
    for (const sink of this.#sinks) sink.end();
    this.#sinks.clear();
  }

  #broadcast(overview: Overview): void {
    if (this.#sinks.size === 0) return;
    const message = messageOf(overview);
    for (const sink of this.#sinks) {
      if (sink.writableLength > WAITING_BYTES_MAX) sink.destroy();
      else sink.write(message);
    }
  }
}

function messageOf(overview: Overview): string {
  return `data: ${JSON.stringify(overview)}\n\n`;
}
