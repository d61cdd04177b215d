/**
 * The monitor's own address: the dashboard and its news, probes and metrics. Probes and scrapers need no client certificate there, because
 * nothing that it answers changes state.
 *
 *   timer, events of the engine ─▶ Monitor ─▶ EventStreams ─▶ browsers
 */
import { statfs } from 'node:fs/promises';
import type { Address } from '../../config/index.ts';
import type { ClientTarget } from '../http/context.ts';
import { HttpServer } from '../http/server.ts';
import { nameOf, renderMetrics, type Sample } from '../metrics/prometheus.ts';
import { Monitor, type MonitorSource } from './monitor.ts';
import type { Level, Order, Overview } from './overview.ts';
import { monitorRoutes } from './routes.ts';
import { EventStreams } from './sse.ts';

export interface MonitorServerOptions {
  source: MonitorSource;
  target: ClientTarget;
  listen: Address;
  /** Carries out what the demo's page orders. */
  obey?: ((order: Order) => void) | undefined;
  /** Prometheus text beside the target's; what this address counts itself where nothing is said. */
  ownMetrics?: (() => string) | undefined;
}

const LOOK_MS = 1000;
/** Changes are told at once, but not more often. */
const HURRY_MS = 250;
const DISK_MS = 10_000;
const TIMEOUT_MS = 5000;

export class MonitorServer {
  readonly monitor: Monitor;
  /** Also when it is closed: others may still ask. */
  readonly url: string;
  readonly #streams: EventStreams;
  readonly #endpoint: HttpServer;
  readonly #timer: NodeJS.Timeout;
  #hurried: NodeJS.Timeout | undefined;

  static async open({ source, target, listen, obey, ownMetrics }: MonitorServerOptions): Promise<MonitorServer> {
    const monitor = new Monitor(source);
    const streams = new EventStreams(monitor);
    const routes = monitorRoutes(streams, obey);
    const limits = { payloadBytesMax: 0, timeoutMs: TIMEOUT_MS, insecure: true };
    const judged = (): string =>
      monitor.overview === undefined ? '' : renderMetrics(overviewSamples(monitor.overview));
    const options = { target, listen, routes, setting: 'monitorListen', ...limits };
    const endpoint: HttpServer = await HttpServer.open({
      ...options,
      ownMetrics: () => (ownMetrics?.() ?? endpoint.metrics()) + judged(),
    });
    return new MonitorServer(monitor, streams, endpoint);
  }

  private constructor(monitor: Monitor, streams: EventStreams, endpoint: HttpServer) {
    this.monitor = monitor;
    this.url = endpoint.url;
    this.#streams = streams;
    this.#endpoint = endpoint;
    monitor.look(Date.now());
    this.#timer = setInterval(() => monitor.look(Date.now()), LOOK_MS).unref();
  }

  /** For whoever asks: not older than what watchers see. */
  get overview(): Overview | undefined {
    const { overview } = this.monitor;
    const now = Date.now();
    return overview !== undefined && Math.abs(now - overview.at) < HURRY_MS ? overview : this.monitor.look(now);
  }

  /** Something changed: whoever watches sees it at once. */
  hurry(): void {
    this.#hurried ??= setTimeout(() => {
      this.#hurried = undefined;
      this.monitor.look(Date.now());
    }, HURRY_MS).unref();
  }

  async close(withinMs: number): Promise<void> {
    clearInterval(this.#timer);
    clearTimeout(this.#hurried);
    this.#streams.close();
    await this.#endpoint.close(withinMs);
  }
}

/** Free bytes of a directory's disk, asked for now and then; null until the first answer, and where there is no directory. */
export function watchFreeSpace(directory: string | undefined): () => number | null {
  let free: number | null = null;
  let askedAt = Number.NEGATIVE_INFINITY;
  return () => {
    const now = performance.now();
    if (directory !== undefined && now - askedAt >= DISK_MS) {
      askedAt = now;
      statfs(directory).then(
        ({ bavail, bsize }) => {
          free = bavail * bsize;
        },
        () => {
          free = null;
        },
      );
    }
    return free;
  };
}

const LEVELS: readonly Level[] = ['ok', 'wait', 'warn', 'bad'];
const MS_PER_S = 1000;

/** What the monitor judges as Prometheus samples, so that alerts say the same as the dashboard. */
export function overviewSamples(overview: Overview): Sample[] {
  const { level, voting, needed, inFlight, p50, p99, nodes, self, kind } = overview;
  const inSeconds = (ms: number | null | undefined): number | null => (typeof ms === 'number' ? ms / MS_PER_S : null);
  // Replicas of one process share its disk, and none of them lags for its own reasons.
  const own = kind === 'node' ? nodes[self] : undefined;
  const figures: [string, string, number | null | undefined][] = [
    ['cluster', 'level', LEVELS.indexOf(level)],
    ['cluster', 'voting', voting],
    ['cluster', 'needed', needed],
    ['calls', 'inFlight', inFlight],
    ['calls', 'p50Seconds', inSeconds(p50)],
    ['calls', 'p99Seconds', inSeconds(p99)],
    ['node', 'behindSlots', own?.behind],
    ['node', 'diskFreeBytes', own?.free],
    ['node', 'certificateEndSeconds', inSeconds(own?.certificateEnd)],
  ];
  return figures.flatMap(([group, field, value]) =>
    typeof value === 'number' ? [{ name: nameOf(group, field), labels: {}, value }] : [],
  );
}
