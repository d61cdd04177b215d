/** Prometheus evaluates the alert rules on the registries of nodes and clusters, with and without a machine. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Registry } from 'prom-client';
import { suite } from 'uvu';
import { type Cluster, type Node, openCluster, openNode, registerMetrics } from '../../../src/index.ts';
import { type AlertCase, checkAlerts, hasPromtool } from '../../support/alert-rules.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/nodes/alert-metrics');
const withPromtool = hasPromtool ? test : test.skip;
const home = mkdtempSync(join(tmpdir(), 'synod-alerts-'));
test.after(() => rmSync(home, { recursive: true }));

const MACHINE = new URL('../../support/wallets-machine.js', import.meta.url).href;
const logger = { debug() {}, info() {}, warn() {}, error() {} };

/** Faults that the test does not cause are simulated by changing the values of scraped series. */
const FAULTS: Record<string, [RegExp, string]> = {
  SynodShardStopped: [/^synod_(?:replica_failed|shard_failed)/, '1+0'],
  SynodDiskFills: [/^synod_node_disk_free_bytes/, '1e9+0'],
  SynodNotDurable: [/^synod_worker_durable/, '0+0'],
  SynodBehind: [/^synod_node_behind_slots/, '200000+0'],
  SynodRestarts: [/^synod_worker_restarts_total/, '0+1'],
  SynodElections: [/^synod_\w+_elections_total/, '0+1'],
  SynodMemoryFills: [/^synod_memory_used_bytes/, '1e15+0'],
  SynodMemoryFull: [/^synod_memory_full/, '1+0'],
  SynodSnapshotFails: [/^synod_\w+_snapshot_failed/, '1+0'],
  SynodJobsStuck: [/^synod_\w+_stuck_groups/, '1+0'],
  SynodOverloaded: [/^synod_shard_refused_calls_total/, '0+100'],
  SynodSlow: [/^synod_calls_duration_seconds_bucket.*"(?:10|\+Inf)"/, '100+100'],
};

function faultsOf(healthy: string): AlertCase[] {
  return [
    { scrapes: [healthy], firing: [] },
    { scrapes: [healthy.replace('log="sound"', 'log="full"')], firing: ['SynodLogSick'] },
    ...Object.entries(FAULTS).map(([name, change]) => ({ scrapes: [healthy], changes: [change], firing: [name] })),
  ];
}

/** Returns a function that scrapes the handle's registry until the cluster has the given level, and the `awaited` metrics. */
function scraperOf(handle: Cluster | Node): (level: number, ...awaited: string[]) => Promise<string> {
  const registry = new Registry();
  const chained = handle.setMaxListeners(20);
  registerMetrics(registry, chained);
  return async (level, ...awaited) => {
    let text = '';
    await until(async () => {
      text = await registry.metrics();
      return [`cluster_level ${level}\n`, 'node_disk_free', 'node_behind', ...awaited].every((line) =>
        text.includes(`\nsynod_${line}`),
      );
    });
    return text;
  };
}

for (const [title, machine] of Object.entries({ 'with a machine': MACHINE, 'without a machine': 'kv' })) {
  const common = { machine, logger, shards: 1, workers: 1, spinUs: 0 };

  withPromtool(`the alerts fire for a node ${title}, also in an outage`, async () => {
    const members = (await freePorts(2)).map((port, at) => ({ id: at + 1, host: '127.0.0.1', port }));
    const open = ({ id }: { id: number }): Promise<Node> =>
      openNode({
        ...common,
        id,
        members,
        bootstrap: true,
        directory: join(home, `${title} ${id}`),
        monitorListen: '127.0.0.1:0',
      });
    const nodes = await Promise.all(members.map(open));
    try {
      await Promise.all(nodes.map((node) => node.ready()));
      const scrape = scraperOf(nodes[0]);
      const healthy = await scrape(0, 'node_clock_offset');
      const clocks = Object.entries({ '-4+0': ['SynodClockOff'], '4+0': ['SynodClockOff'], '3+0': [] }).map(
        ([values, firing]): AlertCase => ({
          scrapes: [healthy],
          changes: [[/^synod_node_clock_offset/, values]],
          firing,
        }),
      );
      // Two nodes have no spare.
      const cases = [...faultsOf(healthy), ...clocks].map((one) => ({
        ...one,
        firing: [...one.firing, 'SynodNoSpare'],
      }));
      await nodes[1].close();
      checkAlerts(home, [...cases, { scrapes: [await scrape(3)], firing: ['SynodNotServing', 'SynodNoSpare'] }]);
    } finally {
      await Promise.all(nodes.map((node) => node.close()));
    }
  });

  withPromtool(`the alerts fire for a cluster ${title}`, async () => {
    const cluster = await openCluster({ ...common, replicas: 3, directory: join(home, title) });
    try {
      const healthy = await scraperOf(cluster)(0);
      const stopped: AlertCase = {
        scrapes: [healthy],
        changes: [[/^synod_replica_failed.*replica="1"/, '1+0']],
        firing: ['SynodShardStopped'],
      };
      checkAlerts(home, [...faultsOf(healthy), stopped]);
    } finally {
      await cluster.close();
    }
  });
}

test.run();
