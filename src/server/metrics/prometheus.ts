/**
 * Renders a status as Prometheus text. An item's identifying fields become labels, its numbers become values, and its
 * strings become labels on a constant 1. A new status field is therefore a metric automatically.
 *
 *   shards: [{ shard: 2, leader: 1, replicas: [{ replica: 0, role: 'follower', commands: 7 }] }]
 *   ──▶ synod_shard_leader{shard="2"} 1
 *       synod_replica_role{shard="2",replica="0",role="follower"} 1
 *       synod_replica_commands_total{shard="2",replica="0"} 7
 */
import type { StageHistogram } from '../../base/histogram.ts';

export interface Sample {
  name: string;
  /** The suffix of a histogram's series, such as `_bucket`. */
  suffix?: string;
  labels: Labels;
  value: number;
}

type Labels = Readonly<Record<string, string | number>>;

/** The fields that identify an item. */
const IDENTITY = ['shard', 'replica', 'worker', 'node', 'stage'];
/** The item name of each list. For other lists, a final "s" is dropped. */
const SINGULAR: Readonly<Record<string, string>> = {
  replicas: 'replica',
  shards: 'shard',
  workers: 'worker',
  links: 'link',
  stages: 'stage',
};

interface Description {
  type: 'counter' | 'gauge' | 'histogram';
  help: string;
}

/** The type and help text of each metric, by item and field. An unlisted metric is a gauge without help text. */
export const DESCRIPTIONS: Readonly<Record<string, Description>> = {
  'shard.leader': { type: 'gauge', help: 'replica or node that leads; -1 or 0 = none known' },
  'shard.preferred': { type: 'gauge', help: 'replica or node that should lead' },
  'shard.failed': { type: 'gauge', help: '1 = the shard answers no more here' },
  'shard.refusal': { type: 'gauge', help: 'the label says why no commands are taken now' },
  'shard.ballot': { type: 'gauge', help: 'ballot followed' },
  'shard.commitWatermark': { type: 'gauge', help: 'all slots below are known to be chosen' },
  'shard.appliedWatermark': { type: 'gauge', help: 'all slots below are applied' },
  'shard.digest': { type: 'gauge', help: 'digest of all replies, for comparing replicas at equal watermarks' },
  'shard.commands': { type: 'counter', help: 'commands applied' },
  'shard.elections': { type: 'counter', help: 'candidacies' },
  'shard.role': { type: 'gauge', help: 'the label names the role' },
  'replica.role': { type: 'gauge', help: 'the label names the role' },
  'replica.ballot': { type: 'gauge', help: 'ballot followed' },
  'replica.commitWatermark': { type: 'gauge', help: 'all slots below are known to be chosen' },
  'replica.appliedWatermark': { type: 'gauge', help: 'all slots below are applied' },
  'replica.digest': { type: 'gauge', help: 'digest of all replies, for comparing replicas at equal watermarks' },
  'replica.commands': { type: 'counter', help: 'commands applied' },
  'replica.elections': { type: 'counter', help: 'candidacies' },
  'replica.failed': { type: 'gauge', help: "1 = the replica's part of the shard stopped" },
  'worker.isUp': { type: 'gauge', help: '1 = the thread runs' },
  'worker.restarts': { type: 'counter', help: 'restarts of the thread' },
  'worker.device': { type: 'gauge', help: 'the label names the log device' },
  'worker.deviceReason': { type: 'gauge', help: 'the label says why it is this device' },
  'worker.log': { type: 'gauge', help: 'the label names the state of the log: sound, full, slow or failed' },
  'worker.flushMs': { type: 'gauge', help: 'how long the flush sampled last took, milliseconds' },
  'worker.durable': { type: 'gauge', help: '1 = what is acknowledged survives power loss' },
  'worker.native': { type: 'gauge', help: '1 = the native addon is used' },
  'worker.recoveredRecords': { type: 'gauge', help: 'records read at the start' },
  'worker.recoveredBytes': { type: 'gauge', help: 'log bytes read at the start' },
  'worker.flushes': { type: 'counter', help: 'log submissions' },
  'worker.logBytes': { type: 'counter', help: 'bytes written to the log' },
  'worker.logKeptBytes': { type: 'gauge', help: 'bytes of the log that are not given back yet' },
  'stage.timed': { type: 'counter', help: 'commands whose stages were timed' },
  'stage.durationSeconds': { type: 'histogram', help: 'time in this stage, of all commands that were timed' },
  'stage.p50Ms': { type: 'gauge', help: 'median of the commands timed last, milliseconds' },
  'stage.p99Ms': { type: 'gauge', help: 'p99 of the commands timed last, milliseconds' },
  ...snapshotDescriptions('shard'),
  ...snapshotDescriptions('replica'),
  'cluster.level': {
    type: 'gauge',
    help: '0 = serves, 1 = starts, 2 = serves with something wrong, 3 = does not serve',
  },
  'cluster.voting': { type: 'gauge', help: 'members that can make a majority for a write' },
  'cluster.needed': { type: 'gauge', help: 'members that a majority takes' },
  'calls.inFlight': { type: 'gauge', help: 'calls that wait for an answer' },
  'calls.durationSeconds': { type: 'histogram', help: 'duration of a sample of calls, including failed ones' },
  'calls.p50Seconds': { type: 'gauge', help: 'median of the calls of the last second, in seconds' },
  'calls.p99Seconds': { type: 'gauge', help: 'p99 of the calls of the last second, in seconds' },
  'node.behindSlots': { type: 'gauge', help: 'slots that others know to be chosen and this node has not applied' },
  'node.diskFreeBytes': { type: 'gauge', help: 'free bytes of the disk of its directory' },
  'node.certificateEndSeconds': { type: 'gauge', help: 'when its certificate ends, in seconds since 1970' },
  'resp.connections': { type: 'gauge', help: 'open connections of synod/client and of Redis clients' },
  'resp.requests': { type: 'counter', help: 'requests on these connections; a run counts once' },
  'resp.heldBytes': { type: 'gauge', help: 'memory held for their requests and replies' },
  'resp.disconnects': { type: 'counter', help: 'connections that the node closed or refused, by reason' },
  'endpoint.requests': { type: 'counter', help: 'requests by path and status' },
  'endpoint.refusedConnections': { type: 'counter', help: 'connections beyond the limit' },
  'endpoint.refusals': {
    type: 'counter',
    help: 'who was refused, by reason: no or an unknown proof, or a lesser role',
  },
  'endpoint.malformedRequests': { type: 'counter', help: 'what was no HTTP, too long, or too slow' },
  'listen.host': { type: 'gauge', help: 'the label names the address at which other nodes reach this one' },
  'listen.port': { type: 'gauge', help: 'the port at which other nodes reach this one' },
  'member.host': { type: 'gauge', help: 'the label names the address at which the others reach this member' },
  'member.port': { type: 'gauge', help: 'the port at which the others reach this member' },
  'member.votes': { type: 'gauge', help: '0 = a standby, which counts in no majority' },
  'member.isLearning': { type: 'gauge', help: '1 = it votes once it has caught up' },
  'member.shardsArrived': { type: 'gauge', help: 'shards that have the newest members there, during a change' },
  'member.slotsBehind': { type: 'gauge', help: 'chosen slots that it lacks, during a change' },
  'link.linkNumber': { type: 'gauge', help: 'number of the present connection' },
  'link.state': { type: 'gauge', help: 'the label names the state' },
  'link.transport': { type: 'gauge', help: 'the label names the transport' },
  'link.provider': { type: 'gauge', help: 'the label names the libfabric provider' },
  'link.reason': { type: 'gauge', help: 'the label says why the link last went down' },
  'link.rttUs': { type: 'gauge', help: 'round trip of control frames' },
  'link.bulkRttUs': { type: 'gauge', help: 'round trip behind bulk frames' },
  'link.connects': { type: 'counter', help: 'connections made' },
  'link.refusals': { type: 'counter', help: 'connections refused or cut off' },
  'link.framesOut': { type: 'counter', help: 'frames sent' },
  'link.bytesOut': { type: 'counter', help: 'bytes sent' },
  'link.burstsOut': { type: 'counter', help: 'writes' },
  'link.dropsOut': { type: 'counter', help: 'frames dropped before they were sent' },
  'link.framesIn': { type: 'counter', help: 'frames received' },
  'link.bytesIn': { type: 'counter', help: 'bytes received' },
  'link.burstsIn': { type: 'counter', help: 'reads' },
  'link.dropsIn': { type: 'counter', help: 'frames dropped after they were received' },
};

function snapshotDescriptions(kind: string): Record<string, Description> {
  const of = (field: string, type: Description['type'], help: string): [string, Description] => [
    `${kind}.snapshot.${field}`,
    { type, help },
  ];
  return Object.fromEntries([
    of('ageMs', 'gauge', 'milliseconds since the newest snapshot was published; -1 = there is none'),
    of('watermark', 'gauge', 'all slots below are in the newest snapshot; 0 = there is none'),
    of('failed', 'gauge', '1 = the last snapshot failed'),
    of('keptBytes', 'gauge', 'most that the machine kept aside while a snapshot was taken'),
    of('bytes', 'gauge', 'size of the newest snapshot'),
    of('durationMs', 'gauge', 'how long the last snapshot took'),
    of('taken', 'counter', 'snapshots taken'),
    of('installed', 'counter', 'snapshots got from others'),
    of('failures', 'counter', 'snapshots that failed'),
    of('sentBytes', 'counter', 'snapshot bytes sent to others'),
    of('diskBytes', 'gauge', 'bytes that the snapshots take up'),
  ]);
}

/** Returns a sample for every number, boolean and string of a status. */
export function samplesOf(status: object): Sample[] {
  const samples: Sample[] = [];
  collect(status, 'status', {}, samples);
  return samples;
}

function collect(item: object, kind: string, labels: Labels, samples: Sample[]): void {
  const own: Record<string, string | number> = { ...labels };
  const fields = Object.entries(item);
  for (const [field, value] of fields) if (isIdentity(kind, field)) own[field === 'id' ? 'node' : field] = value;
  if (kind !== 'status') sampleFields(fields, kind, own, samples);
  for (const [field, value] of fields) {
    if (Array.isArray(value)) {
      for (const inner of value) if (isObject(inner)) collect(inner, singular(field), own, samples);
    } else if (isHistogram(value)) samples.push(...histogramSamples(nameOf(kind, `${field}Seconds`), own, value));
    else if (isObject(value)) collect(value, kind === 'status' ? field : `${kind}.${field}`, own, samples);
  }
}

function isHistogram(value: unknown): value is StageHistogram {
  return isObject(value) && 'boundsMs' in value;
}

function histogramSamples(name: string, labels: Labels, { boundsMs, within, count, sumMs }: StageHistogram): Sample[] {
  const bucket = (le: number | string, value: number): Sample => ({
    name,
    suffix: '_bucket',
    labels: { ...labels, le },
    value,
  });
  return [
    ...boundsMs.map((ms, index) => bucket(ms / 1e3, within[index])),
    bucket('+Inf', count),
    { name, suffix: '_sum', labels, value: sumMs / 1e3 },
    { name, suffix: '_count', labels, value: count },
  ];
}

function sampleFields(fields: [string, unknown][], kind: string, labels: Labels, samples: Sample[]): void {
  for (const [field, value] of fields) {
    if (isIdentity(kind, field)) continue;
    if (field === 'error') {
      samples.push({ name: nameOf(kind, 'failed'), labels, value: value === undefined || value === 0 ? 0 : 1 });
    } else if (typeof value === 'number' || typeof value === 'boolean') {
      samples.push(
        { name: nameOf(kind, field), labels, value: Number(value) },
        ...inSeconds(kind, field, labels, value),
      );
    } else if (typeof value === 'string') {
      samples.push({ name: nameOf(kind, field), labels: { ...labels, [snakeCase(field)]: value }, value: 1 });
    }
  }
}

/**
 * Adds a sample in seconds, as is conventional in Prometheus. The metrics in milliseconds and microseconds remain for
 * compatibility.
 */
function inSeconds(kind: string, field: string, labels: Labels, value: number | boolean): Sample[] {
  const [unit] = /(?:Ms|Us)$/.exec(field) ?? [];
  if (unit === undefined || Number(value) < 0) return [];
  const name = nameOf(kind, field.replace(unit, 'Seconds'));
  return [{ name, labels, value: Number(value) / (unit === 'Ms' ? 1e3 : 1e6) }];
}

/** True if the field identifies the item itself. A shard's `leader`, for example, is a value. */
function isIdentity(kind: string, field: string): boolean {
  if (kind === 'member') return field === 'id';
  return IDENTITY.includes(field) && (kind === field || (kind === 'worker' && field === 'replica') || kind === 'link');
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null;
}

/** Returns the metric name of a field. */
export function nameOf(kind: string, field: string): string {
  const isCounter = DESCRIPTIONS[`${kind}.${field}`]?.type === 'counter';
  return `synod_${snakeCase(kind)}_${snakeCase(field)}${isCounter ? '_total' : ''}`;
}

/** Groups samples by metric name. */
export function familiesOf(samples: readonly Sample[]): Map<string, Sample[]> {
  const byName = new Map<string, Sample[]>();
  for (const sample of samples) {
    const family = byName.get(sample.name);
    if (family === undefined) byName.set(sample.name, [sample]);
    else family.push(sample);
  }
  return byName;
}

/** Renders samples in the Prometheus text format, grouped by name. */
export function renderMetrics(samples: readonly Sample[]): string {
  const lines: string[] = [];
  for (const [name, family] of familiesOf(samples)) {
    const { type, help } = descriptionOf(name);
    if (help !== '') lines.push(`# HELP ${name} ${help}`);
    lines.push(`# TYPE ${name} ${type}`);
    for (const { suffix = '', labels, value } of family)
      lines.push(`${name}${suffix}${renderLabels(labels)} ${renderValue(value)}`);
  }
  return lines.length === 0 ? '' : `${lines.join('\n')}\n`;
}

/** Returns a metric's type and help text. The type of an unlisted metric is inferred from its name. */
export function descriptionOf(name: string): Description {
  return DESCRIBED.get(name) ?? { type: name.endsWith('_total') ? 'counter' : 'gauge', help: '' };
}

const DESCRIBED = new Map<string, Description>([
  ...Object.entries(DESCRIPTIONS).flatMap(([path, { type, help }]): [string, Description][] => {
    const at = path.lastIndexOf('.');
    const [kind, field] = [path.slice(0, at), path.slice(at + 1)];
    const own: [string, Description] = [nameOf(kind, field), { type, help }];
    if (!/(?:Ms|Us)$/.test(field)) return [own];
    const words = help.replace(/, milliseconds$|milliseconds /, '').replace(/; -1 = .*/, '');
    return [own, [nameOf(kind, field.replace(/..$/, 'Seconds')), { type, help: `${words}, in seconds` }]];
  }),
  // The standard process metrics.
  ['process_resident_memory_bytes', { type: 'gauge', help: 'resident memory of this process' }],
  ['process_cpu_seconds_total', { type: 'counter', help: 'processor time of this process, in seconds' }],
]);

/** Metrics that may have no sample yet when a handle is opened. */
export const LATE_METRICS = [...DESCRIBED.keys()].filter((name) =>
  /^synod_(?:stage_|cluster_|calls_|node_|endpoint_refusals_)/.test(name),
);

function renderLabels(labels: Labels): string {
  const parts = Object.entries(labels).map(([name, value]) => `${name}="${escapeLabel(String(value))}"`);
  return parts.length === 0 ? '' : `{${parts.join(',')}}`;
}

function escapeLabel(text: string): string {
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n').replaceAll('"', '\\"');
}

function renderValue(value: number): string {
  if (Number.isNaN(value)) return 'NaN';
  if (!Number.isFinite(value)) return value > 0 ? '+Inf' : '-Inf';
  return String(value);
}

function singular(list: string): string {
  return SINGULAR[list] ?? list.replace(/s$/, '');
}

function snakeCase(name: string): string {
  return name
    .replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)
    .replace(/[^a-z0-9_]/g, '_')
    .replace(/^is_/, '');
}
