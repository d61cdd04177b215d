/** Evaluates the shipped alert rules against scrapes with `promtool test rules`. */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as assert from 'uvu/assert';
import { stringify } from 'yaml';
import { alertsFile } from '../../src/cli/manifests/alerts.ts';

export const hasPromtool = spawnSync('promtool', ['--version']).status === 0;

const RULES = alertsFile({ name: 'orders', nodes: 3, shards: 2, image: 'synod', storage: '1Gi' });
const MINUTES = 20;
/** These depend on the machine that runs the test, so they are replaced by healthy values. */
const HEALTHY: Changes = [
  [/^synod_node_disk_free_bytes/, '1e12+0'],
  [/^synod_worker_durable/, '1+0'],
];

/** Replaces the values of the series that match, in promtool's notation `start+step`. */
type Changes = readonly [series: RegExp, values: string][];

export interface AlertCase {
  /** The Prometheus text of each target of the cluster "orders"; undefined for a target that is down. */
  scrapes: readonly (string | undefined)[];
  /** The targets of another cluster. */
  others?: readonly (string | undefined)[];
  changes?: Changes;
  /** All alerts that must fire after the scrapes have been repeated for 20 minutes. */
  firing: readonly string[];
}

function seriesOf(cluster: string, scrapes: AlertCase['scrapes'], changes: Changes): object[] {
  return scrapes.flatMap((scrape, index) => {
    const lines = `up ${scrape === undefined ? 0 : 1}\n${scrape ?? ''}`.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm);
    return [...lines]
      .filter(([, name]) => RULES.includes(`${name}{`))
      .map(([line, name, labels = '', value]) => ({
        series: `${name}{cluster="${cluster}",instance="${index}",${labels}}`,
        values: `${[...changes, ...HEALTHY].find(([series]) => series.test(line))?.[1] ?? `${value}+0`}x${MINUTES}`,
      }));
  });
}

export function checkAlerts(directory: string, cases: readonly AlertCase[]): void {
  const tests = cases.map(({ scrapes, others = [], changes = [], firing }, index) => ({
    name: `case ${index}: ${firing}`,
    interval: '1m',
    input_series: [...seriesOf('orders', scrapes, changes), ...seriesOf('staging', others, [])],
    promql_expr_test: [
      {
        expr: 'group by (alertname, cluster) (ALERTS{alertstate="firing"})',
        eval_time: `${MINUTES}m`,
        exp_samples: firing.map((name) => ({ labels: `{alertname="${name}",cluster="orders"}`, value: 1 })),
      },
    ],
  }));
  writeFileSync(join(directory, 'rules.yaml'), RULES);
  writeFileSync(join(directory, 'tests.yaml'), stringify({ rule_files: ['rules.yaml'], tests }, { lineWidth: 0 }));
  const run = spawnSync('promtool', ['test', 'rules', 'tests.yaml'], { cwd: directory, encoding: 'utf8' });
  assert.is(run.status, 0, run.stdout + run.stderr);
}
