/**
 * The result of one benchmark case. It has the same fields as the demo's JSON output (`npm start --json`), plus the
 * conditions of the run and the case's own measurements.
 */
import type { Settings } from './flags.ts';
import type { Disturbance, Machine } from './machine.ts';

export interface LatencyUs {
  p50: number;
  p99: number;
  p999: number;
  max: number;
}

export interface AllocatedBytes {
  /**
   * The heap bytes allocated per operation by the application thread (`coordinator`) and by a worker thread. Each is
   * null if the case has no such thread or it cannot be measured.
   */
  coordinator: number | null;
  worker: number | null;
}

/** The measurements of a case, which may add figures under names of its own. */
export interface Figures {
  /** The name of the operation. The default is 'commands'. */
  operation?: string;
  seconds?: number;
  issued?: number;
  acknowledged?: number;
  opsPerSecond?: number;
  latencyUs?: LatencyUs;
  allocatedBytesPerCommand?: AllocatedBytes;
  [figure: string]: unknown;
}

export interface Row extends Figures {
  name: 'bench';
  ok: boolean;
  suite: string;
  case: string;
}

/** The fields that every JSON result has, in the same order as in the demo's output (`npm start --json`). */
const SHARED_KEYS = [
  ...['gitCommit', 'nodeVersion', 'cpus', 'native', 'replicas', 'shards', 'workers', 'payloadBytes', 'keys', 'machine'],
  ...[
    'transport',
    'durability',
    'device',
    'durable',
    'inFlight',
    'seconds',
    'seed',
    'issued',
    'acknowledged',
    'unknown',
  ],
  ...['lost', 'duplicated', 'digestsEqual', 'opsPerSecond', 'latencyUs', 'failoverMs', 'otherShardsMaxGapMs'],
  ...['allocatedBytesPerCommand', 'diskBytesPerCommand', 'rssMb'],
];

const BYTES_PER_MB = 1e6;

export interface RowParts {
  suite: string;
  name: string;
  settings: Settings;
  machine: Machine;
  disturbance: Disturbance;
  figures: Figures;
}

export function makeRow({ suite, name, settings, machine, disturbance, figures }: RowParts): Row {
  const shared = Object.fromEntries(SHARED_KEYS.map((key) => [key, null]));
  return {
    name: 'bench',
    ok: true,
    suite,
    case: name,
    ...shared,
    ...machine,
    seed: settings.seed,
    rssMb: round(process.memoryUsage.rss() / BYTES_PER_MB),
    ...disturbance,
    ...figures,
  };
}

/** Builds the row of a failed case, which has an error and no figures. */
export function failedRow(suite: string, name: string, machine: Machine, error: unknown): Row {
  const message = error instanceof Error ? error.message : String(error);
  return { name: 'bench', ok: false, suite, case: name, ...machine, error: message };
}

/** Rounds to four significant digits, which exceeds the accuracy of any figure here. */
export function round(value: number): number {
  return Number.isInteger(value) ? value : Number(value.toPrecision(4));
}

export function toJson(row: Row): string {
  return JSON.stringify(row, (_key, value) => (typeof value === 'number' ? round(value) : value));
}

/** The fields of `SHARED_KEYS` that the text output prints as name and value. */
const SHOWN = ['device', 'diskBytesPerCommand', 'inFlight'];
/**
 * The result fields that the text output does not print as name and value, because they have their own column or are
 * the same in every line.
 */
const SHOWN_ELSEWHERE = new Set([
  ...SHARED_KEYS.filter((key) => !SHOWN.includes(key)),
  ...[
    'name',
    'ok',
    'suite',
    'case',
    'operation',
    'cpuModel',
    'gitDirty',
    'memoryMb',
    'stealPercent',
    'foreignCpuPercent',
    'disturbed',
  ],
  'cpuSeconds',
]);

/** Formats a row as text: rate, quantiles and allocation, followed by the case's own figures. */
export function toText(row: Row): string {
  const label = `${row.suite}/${row.case}`.padEnd(34);
  if (!row.ok) return `${label} FAILED: ${String(row['error'])}`;
  if (row['skipped'] !== undefined) return `${label} skipped: ${String(row['skipped'])}`;
  const parts = [label];
  if (typeof row.opsPerSecond === 'number') {
    parts.push(`${grouped(row.opsPerSecond).padStart(13)} ${row.operation ?? 'commands'}/s`);
  }
  if (row.latencyUs) {
    const { p50, p99, p999, max } = row.latencyUs;
    parts.push(`µs p50 ${round(p50)} p99 ${round(p99)} p999 ${round(p999)} max ${round(max)}`);
  }
  const bytes = row.allocatedBytesPerCommand;
  if (bytes)
    parts.push(
      `B/op ${bytesText(bytes.coordinator)}${bytes.worker === null ? '' : ` worker ${bytesText(bytes.worker)}`}`,
    );
  for (const [key, value] of Object.entries(row)) {
    if (!SHOWN_ELSEWHERE.has(key) && value !== null)
      parts.push(`${key} ${typeof value === 'number' ? grouped(value) : String(value)}`);
  }
  if (row['disturbed'] === true)
    parts.push(`DISTURBED: steal ${percent(row['stealPercent'])}, foreign ${percent(row['foreignCpuPercent'])}`);
  return parts.join('  ');
}

function percent(value: unknown): string {
  return typeof value === 'number' ? `${round(value)} %` : '-';
}

function bytesText(bytes: number | null): string {
  return bytes === null ? '-' : bytes.toFixed(4);
}

export function grouped(value: number): string {
  return Math.abs(value) >= 1000 ? Math.round(value).toLocaleString('en-US') : String(round(value));
}
