/**
 * The monitor's HTTP server: the dashboard, its data, probes and metrics. It is read-only, so probes and
 * scrapers need no client certificate.
 *
 *   timer, engine events ─▶ Monitor ◀─ polls of browsers
 */

import type { Level, Order, Overview } from '../../api/status/overview.ts';
import { nameOf, renderMetrics, type Sample } from '../../api/status/prometheus.ts';
import type { Address } from '../../config/index.ts';
import { measureVolumeAsync } from '../../platform/free-space.ts';
import { HttpServer } from '../http/server.ts';
import type { ServedHandle } from '../served-handle.ts';
import { compareClocks } from './clock-health.ts';
import { Monitor, type MonitorSource } from './monitor.ts';
import { monitorRoutes } from './routes.ts';

export interface MonitorServerOptions {
  source: MonitorSource;
  target: ServedHandle;
  listen: Address;
  /** Executes a fault injection action that was requested on the demo's dashboard. */
  obey?: ((order: Order) => void) | undefined;
  /**
   * Returns the Prometheus text that `/metrics` appends to the metrics of the cluster or node. The default is this
   * server's own request counters.
   */
  ownMetrics?: (() => string) | undefined;
}

const POLL_MS = 1000;
/**
 * After the cluster's state changes, the dashboard is updated after this delay, so that a burst of changes causes only
 * one update.
 */
const EARLY_UPDATE_MS = 250;
const DISK_MS = 10_000;
const TIMEOUT_MS = 5000;

export class MonitorServer {
  readonly monitor: Monitor;
  /** The server's URL, which remains readable after closing. */
  readonly url: string;
  readonly #endpoint: HttpServer;
  readonly #timer: NodeJS.Timeout;
  #hurried: NodeJS.Timeout | undefined;

  static async open({ source, target, listen, obey, ownMetrics }: MonitorServerOptions): Promise<MonitorServer> {
    const monitor = new Monitor(source);
    const routes = monitorRoutes(monitor, obey);
    const limits = { payloadBytesMax: 0, timeoutMs: TIMEOUT_MS, insecure: true };
    const healthMetrics = (): string =>
      monitor.overview === undefined ? '' : renderMetrics(overviewSamples(monitor.overview));
    const options = { target, listen, routes, setting: 'monitorListen', ...limits };
    const endpoint: HttpServer = await HttpServer.open({
      ...options,
      ownMetrics: () => (ownMetrics?.() ?? endpoint.metrics()) + healthMetrics(),
    });
    return new MonitorServer(monitor, endpoint);
  }

  private constructor(monitor: Monitor, endpoint: HttpServer) {
    this.monitor = monitor;
    this.url = endpoint.url;
    this.#endpoint = endpoint;
    monitor.look(Date.now());
    this.#timer = setInterval(() => monitor.look(Date.now()), POLL_MS).unref();
  }

  /** The summary of the cluster's health. It is recomputed if the cached summary is older than EARLY_UPDATE_MS. */
  get overview(): Overview | undefined {
    const { overview } = this.monitor;
    const now = Date.now();
    return overview !== undefined && Math.abs(now - overview.at) < EARLY_UPDATE_MS ? overview : this.monitor.look(now);
  }

  /**
   * Schedules an update of the dashboard ahead of the next regular poll. Call it when the cluster's state has changed.
   */
  scheduleEarlyUpdate(): void {
    this.#hurried ??= setTimeout(() => {
      this.#hurried = undefined;
      this.monitor.look(Date.now());
    }, EARLY_UPDATE_MS).unref();
  }

  async close(withinMs: number): Promise<void> {
    clearInterval(this.#timer);
    clearTimeout(this.#hurried);
    await this.#endpoint.close(withinMs);
  }
}

/**
 * Returns a function that reports the free bytes on the disk of `directory`. The function returns a cached value and
 * refreshes it in the background. It returns null before the first measurement, and if `directory` is undefined.
 */
export function watchFreeSpace(directory: string | undefined): () => number | null {
  let free: number | null = null;
  let askedAt = Number.NEGATIVE_INFINITY;
  return () => {
    const now = performance.now();
    if (directory !== undefined && now - askedAt >= DISK_MS) {
      askedAt = now;
      void measureVolumeAsync(directory).then((space) => {
        free = space?.freeBytes ?? null;
      });
    }
    return free;
  };
}

const LEVELS: readonly Level[] = ['ok', 'wait', 'warn', 'bad'];
const MS_PER_S = 1000;

/** Converts an overview into Prometheus samples, so that alerts agree with the dashboard. */
export function overviewSamples(overview: Overview): Sample[] {
  const { level, voting, needed, p50, p99, nodes, self, kind } = overview;
  const inSeconds = (ms: number | null | undefined): number | null => (typeof ms === 'number' ? ms / MS_PER_S : null);
  // The replicas of an in-process cluster share one disk, and the one that lags most stands for all.
  const own = kind === 'node' ? nodes[self] : nodes.toSorted((a, b) => (b.behind ?? 0) - (a.behind ?? 0))[0];
  const figures: [string, string, number | null | undefined][] = [
    ['cluster', 'level', LEVELS.indexOf(level)],
    ['cluster', 'voting', voting],
    ['cluster', 'needed', needed],
    ['calls', 'p50Seconds', inSeconds(p50)],
    ['calls', 'p99Seconds', inSeconds(p99)],
    ['node', 'behindSlots', own?.behind],
    ['node', 'clockOffsetSeconds', inSeconds(own && compareClocks(nodes).offsetsMs.get(own.name))],
    ['node', 'diskFreeBytes', own?.free],
    ['node', 'certificateEndSeconds', inSeconds(own?.certificateEnd)],
  ];
  // A node that was removed from the cluster omits the cluster-wide metrics. It can no longer see the cluster, so its
  // values would raise false alerts.
  const known = figures.filter(([group]) => group !== 'cluster' || overview.isRemoved !== true);
  return known.flatMap(([group, field, value]) =>
    typeof value === 'number' ? [{ name: nameOf(group, field), labels: {}, value }] : [],
  );
}
