/** The Prometheus alert rules. A test checks that the table in monitoring.md matches them. */
import { stringify } from 'yaml';
import { type Deployment, MONITOR_PORT } from './deployment.ts';

export interface Alert {
  name: string;
  expression: string;
  /** How long the expression must hold before the alert fires. */
  for: string;
  /** An alert with severity 'page' needs attention at once. One with 'ticket' can wait a day. */
  severity: 'page' | 'ticket';
  meaning: string;
  command: string;
}

/** An in-process cluster exports as `synod_replica_*` what a node exports as `synod_shard_*`. */
export const ALERTS: readonly Alert[] = [
  {
    name: 'SynodDown',
    expression: 'absent(up == 1)',
    ...{ for: '1m', severity: 'page', meaning: 'no node can be scraped', command: 'synod status' },
  },
  {
    name: 'SynodNotServing',
    // A node that is cut off has level 3 while the others serve.
    expression: 'max(synod_cluster_level) == 3 unless count(synod_cluster_level == 0 or synod_cluster_level == 2)',
    ...{
      for: '15s',
      severity: 'page',
      meaning: 'there is no majority or no leader, so writes are blocked',
      command: 'synod status',
    },
  },
  {
    name: 'SynodNoSpare',
    expression: 'min(synod_cluster_voting - synod_cluster_needed) < 1 and max(synod_cluster_needed) > 1',
    ...{ for: '5m', severity: 'page', meaning: 'one more member failure would stop writes', command: 'synod top' },
  },
  {
    name: 'SynodShardStopped',
    expression: 'max by (shard) (synod_shard_failed or synod_replica_failed) > 0',
    ...{ for: '0s', severity: 'page', meaning: 'a shard has stopped on one node', command: 'synod status' },
  },
  {
    name: 'SynodLogSick',
    expression: 'max by (instance, log) (synod_worker_log{log!="sound"}) == 1',
    ...{ for: '1m', severity: 'page', meaning: 'a write-ahead log is full, slow or failed', command: 'synod top' },
  },
  {
    name: 'SynodDiskFills',
    expression: 'synod_node_disk_free_bytes < 5e9 or predict_linear(synod_node_disk_free_bytes[1h], 14400) < 0',
    ...{ for: '10m', severity: 'ticket', meaning: 'the disk will soon be full', command: 'df -h' },
  },
  {
    name: 'SynodMemoryFills',
    expression:
      'synod_memory_used_bytes / (synod_memory_limit_bytes > 0) > 0.7 or ' +
      'synod_memory_cold_bytes / (synod_memory_cold_limit_bytes > 0) > 0.7',
    ...{
      for: '5m',
      severity: 'ticket',
      meaning: 'the state is nearing its limit in memory or on disk',
      command: 'synod top',
    },
  },
  {
    name: 'SynodMemoryFull',
    expression: 'max(synod_memory_full) == 1',
    ...{ for: '0s', severity: 'page', meaning: 'commands that grow the state are rejected', command: 'synod top' },
  },
  {
    name: 'SynodNotDurable',
    expression: 'min by (instance) (synod_worker_durable) == 0',
    ...{ for: '1m', severity: 'page', meaning: 'a power cut can lose data', command: 'synod status' },
  },
  {
    name: 'SynodArchiveFails',
    expression: 'synod_archive_failed == 1',
    ...{
      for: '5m',
      severity: 'page',
      meaning: 'the archive is failing, or a node could not write it',
      command: 'synod status',
    },
  },
  {
    name: 'SynodBehind',
    expression: 'synod_node_behind_slots > 100000',
    ...{ for: '5m', severity: 'ticket', meaning: 'a node lags behind the others', command: 'synod top' },
  },
  {
    name: 'SynodRestarts',
    expression: 'increase(synod_worker_restarts_total[10m]) > 2',
    ...{ for: '0s', severity: 'ticket', meaning: 'worker threads keep crashing', command: 'synod status' },
  },
  {
    name: 'SynodElections',
    expression:
      'max by (shard) (increase(synod_shard_elections_total[10m]) or increase(synod_replica_elections_total[10m])) > 5',
    ...{
      for: '0s',
      severity: 'ticket',
      meaning: 'leaders keep changing: packet loss or CPU starvation',
      command: 'synod top',
    },
  },
  {
    name: 'SynodSnapshotFails',
    expression: 'max by (instance) (synod_shard_snapshot_failed or synod_replica_snapshot_failed) == 1',
    ...{ for: '15m', severity: 'ticket', meaning: 'snapshots fail, so the log grows', command: 'synod status --json' },
  },
  {
    name: 'SynodCertificateEnds',
    expression: 'synod_node_certificate_end_seconds - time() < 14 * 86400',
    ...{
      for: '0s',
      severity: 'ticket',
      meaning: 'a certificate or revocation list expires within 14 days',
      command: 'synod top',
    },
  },
  {
    name: 'SynodClockOff',
    expression: 'abs(synod_node_clock_offset_seconds) > 3',
    ...{
      for: '1m',
      severity: 'ticket',
      meaning: "a node's clock is over 3 seconds from the others",
      command: 'synod status',
    },
  },
  {
    name: 'SynodJobsStuck',
    expression: 'max(synod_shard_stuck_groups or synod_replica_stuck_groups) > 0',
    ...{
      for: '5m',
      severity: 'ticket',
      meaning: 'a job that keeps failing holds up its group',
      command: 'synod failed list --only jobs',
    },
  },
  {
    name: 'SynodRefusals',
    expression: 'sum by (reason) (increase(synod_endpoint_refusals_total[5m])) > 50',
    ...{
      for: '0s',
      severity: 'ticket',
      meaning: 'many requests fail authentication',
      command: 'synod status --metrics',
    },
  },
  {
    name: 'SynodOverloaded',
    expression: 'sum by (instance) (rate(synod_shard_refused_calls_total[2m])) > 0',
    ...{ for: '5m', severity: 'ticket', meaning: 'calls are refused because of overload', command: 'synod top' },
  },
  {
    name: 'SynodSlow',
    expression: 'histogram_quantile(0.99, rate(synod_calls_duration_seconds_bucket[5m])) > 0.25',
    ...{ for: '5m', severity: 'ticket', meaning: 'calls are slow', command: 'synod top' },
  },
];

export function alertsFile({ name }: Deployment): string {
  const rules = ALERTS.map(({ name: alert, expression, for: held, severity, meaning, command }) => ({
    alert,
    expr: selectCluster(expression, name),
    for: held,
    labels: { severity, cluster: name },
    annotations: { summary: meaning, description: `First run: ${command}` },
  }));
  return `# Prometheus rules for the cluster "${name}". Give each of its scrape targets this label:
#   static_configs:
#     - targets: [host-1:${MONITOR_PORT}, host-2:${MONITOR_PORT}, host-3:${MONITOR_PORT}]
#       labels: { cluster: ${name} }
# SynodDown fires if no target has it.
${stringify({ groups: [{ name, rules }] }, { compat: 'yaml-1.1', lineWidth: 0 })}`;
}

/** Restricts every metric of an expression to the targets of one cluster. */
function selectCluster(expression: string, cluster: string): string {
  return expression.replace(
    /\b(synod_\w+|up)\b(?:\{(.*?)\})?/g,
    (_, metric: string, labels?: string) => `${metric}{cluster="${cluster}"${labels ? `,${labels}` : ''}}`,
  );
}
