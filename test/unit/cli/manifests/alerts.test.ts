/** Checks that the alerts use existing metrics and match the manual. */
import { readFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { parse } from 'yaml';
import { DESCRIPTIONS, nameOf } from '../../../../src/api/status/prometheus.ts';
import { ALERTS, alertsFile } from '../../../../src/cli/manifests/alerts.ts';

const test = suite('cli/manifests/alerts');

const KNOWN = new Set(
  Object.keys(DESCRIPTIONS).map((path) => {
    const at = path.lastIndexOf('.');
    return nameOf(path.slice(0, at), path.slice(at + 1));
  }),
);

test('alerts use only metrics that nodes export', () => {
  for (const { name, expression } of ALERTS)
    for (const metric of expression.match(/synod_\w+/g) ?? [])
      assert.ok(KNOWN.has(metric.replace(/_bucket$/, '')), `${name}: ${metric}`);
});

test('the rules file contains every alert', () => {
  const { groups } = parse(alertsFile({ name: 'orders', nodes: 3, shards: 8, image: 'i', storage: '1Gi' }));
  assert.equal([groups.length, groups[0].name, groups[0].rules.length], [1, 'orders', ALERTS.length]);
  assert.ok(groups[0].rules.every((rule: Record<string, string>) => rule['expr'] && rule['annotations']));
});

/** Formats the alerts as the manual's table. */
function alertsTable(): string {
  const rows = ALERTS.map(({ name, severity, meaning }) => `| \`${name}\` | ${severity} | ${meaning} |`);
  return ['| alert | severity | meaning |', '| --- | --- | --- |', ...rows].join('\n');
}

test('the table of alerts in the manual matches the rules', () => {
  const page = readFileSync(new URL('../../../../../src/docs/monitoring.md', import.meta.url), 'utf8');
  assert.ok(page.includes(`\n${alertsTable()}\n`), `put this into src/docs/monitoring.md:\n${alertsTable()}`);
});

test.run();
