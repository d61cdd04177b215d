/**
 * Adds the metrics of a cluster or node to an application's prom-client registry, without depending on that package.
 */
import { descriptionOf, familiesOf, LATE_METRICS, type Sample, samplesOf } from '../../api/status/prometheus.ts';
import { invalid } from '../../store/check-options.ts';

/** The part of prom-client's `Registry` that is used. */
export interface MetricsRegistry {
  /** Adds one metric to the registry. */
  registerMetric(metric: never): void;
}

/**
 * Registers the metrics of an open cluster or node. They include every metric needed by the alert rules that `synod
 * manifests alerts` generates. The values are read at each scrape.
 *
 * @param registry A prom-client registry. It can hold the metrics of only one cluster or node.
 * @param handle The result of `openCluster` or `openNode`.
 * @example
 * import { register } from 'prom-client';
 * registerMetrics(register, node);
 */
export function registerMetrics(registry: MetricsRegistry, handle: { status(): object }): void {
  if (typeof registry?.registerMetric !== 'function') throw invalid('registry', 'a registry of prom-client', registry);
  if (typeof handle?.status !== 'function') throw invalid('handle', 'a cluster or a node', handle);
  const { healthSamples } = handle as { healthSamples?: () => Sample[] };
  let taken: Map<string, Sample[]> | undefined;
  // A registry collects all its metrics synchronously, so one cached `status()` result serves the whole scrape.
  const samples = (): Map<string, Sample[]> => {
    if (taken !== undefined) return taken;
    taken = familiesOf([...samplesOf(handle.status()), ...(healthSamples?.() ?? [])]);
    queueMicrotask(() => {
      taken = undefined;
    });
    return taken;
  };
  for (const name of new Set([...samples().keys(), ...LATE_METRICS])) {
    const { type, help } = descriptionOf(name);
    const metric = {
      ...{ name, type, help },
      get() {
        const values = (samples().get(name) ?? []).map(({ suffix, labels, value }) => ({
          labels,
          value,
          ...(suffix !== undefined && { metricName: name + suffix }),
        }));
        return { name: metric.name, type, help, values, aggregator: 'sum' };
      },
      reset() {},
    };
    registry.registerMetric(metric as never);
  }
}
