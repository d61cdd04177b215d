/** Tests that a registry gets names, types and values in prom-client's format, from one status per scrape. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { renderMetrics, samplesOf } from '../../../../src/api/status/prometheus.ts';
import { registerMetrics } from '../../../../src/server/metrics/prom-client.ts';

const test = suite('server/metrics/prom-client');

interface Metric {
  name: string;
  get(): { name: string; type: string; help: string; values: { labels: object; value: number }[] };
}

test('the registry has every metric of the status, with its current value', async () => {
  let [asked, commands] = [0, 7];
  const status = (): object => {
    asked += 1;
    return { shards: [{ shard: 3, commands }] };
  };
  const metrics: Metric[] = [];
  registerMetrics({ registerMetric: (metric: never) => void metrics.push(metric) }, { status });
  await Promise.resolve();
  commands = 9;
  asked = 0;
  const [found] = metrics.map((metric) => metric.get()).filter(({ name }) => name === 'synod_shard_commands_total');
  assert.equal([found?.type, found?.help], ['counter', 'commands applied']);
  assert.equal(found?.values, [{ labels: { shard: 3 }, value: 9 }]);
  assert.is(asked, 1);
});

test('stages that are first timed after registration appear as a histogram in seconds', async () => {
  const stages: object[] = [];
  const metrics: Metric[] = [];
  registerMetrics({ registerMetric: (metric: never) => void metrics.push(metric) }, { status: () => ({ stages }) });
  await Promise.resolve();
  stages.push({ stage: 'log', duration: { boundsMs: [5], within: [2], count: 3, sumMs: 20 } });
  const name = 'synod_stage_duration_seconds';
  const found = metrics.find((metric) => metric.name === name)?.get();
  assert.equal(found?.values[0], { metricName: `${name}_bucket`, labels: { stage: 'log', le: 0.005 }, value: 2 });
  assert.equal(renderMetrics(samplesOf({ stages })).trim().split('\n').slice(1), [
    `# TYPE ${name} histogram`,
    `${name}_bucket{stage="log",le="0.005"} 2`,
    `${name}_bucket{stage="log",le="+Inf"} 3`,
    `${name}_sum{stage="log"} 0.02`,
    `${name}_count{stage="log"} 3`,
  ]);
});

test.run();
