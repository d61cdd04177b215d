/** The demo's output: the progress line during the load, the summary table, and the single line of `--json`. */

import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import table from 'text-table';
import type { Histogram } from '../../base/histogram.ts';
import { plural } from '../../base/plural.ts';

export interface LatencyUs {
  p50: number;
  p99: number;
  p999: number;
  max: number;
}

/** The result of a run. Its keys are the stable format of `--json`. */
export interface DemoResult {
  name: 'start';
  ok: boolean;
  gitCommit: string | null;
  nodeVersion: string;
  cpus: number;
  native: boolean;
  replicas: number;
  shards: number;
  /** The number of workers per replica. */
  workers: number;
  payloadBytes: number;
  keys: number;
  machine: string;
  transport: string;
  /** The requested durability. */
  durability: string;
  /** The log device that was used. */
  device: string;
  durable: boolean;
  inFlight: number;
  /** The measured duration. */
  seconds: number;
  seed: number;
  issued: number;
  acknowledged: number;
  unknown: number;
  lost: number;
  duplicated: number;
  digestsEqual: boolean;
  opsPerSecond: number;
  /** The time in microseconds from submitting a command until its reply is read. */
  latencyUs: LatencyUs;
  /**
   * The milliseconds from killing a leader's worker until every shard that it led had acknowledged a command again, or
   * null if nothing was killed.
   */
  failoverMs: number | null;
  otherShardsMaxGapMs: number | null;
  allocatedBytesPerCommand: { coordinator: number | null; worker: number | null };
  diskBytesPerCommand: number;
  rssMb: number;
}

export function latencyOf(histogram: Histogram): LatencyUs {
  return {
    p50: histogram.quantile(0.5),
    p99: histogram.quantile(0.99),
    p999: histogram.quantile(0.999),
    max: histogram.max,
  };
}

/** Formats the result on one line. Numbers below 1,000 have four significant digits, and larger ones are integers. */
export function toJsonLine(result: DemoResult): string {
  return JSON.stringify(result, (_key, value) => (typeof value === 'number' ? round(value) : value));
}

export function round(value: number): number {
  return Math.abs(value) >= 1000 ? Math.round(value) : Number(value.toPrecision(4));
}

export interface LiveFigures {
  second: number;
  opsPerSecond: number;
  p50Us: number;
  p99Us: number;
  /** The leading replica of each shard, or undefined if it is unknown. */
  leaders: readonly (number | undefined)[];
}

export function liveLine({ second, opsPerSecond, p50Us, p99Us, leaders }: LiveFigures): string {
  const names =
    leaders.length > 16
      ? `${leaders.filter((leader) => leader !== undefined).length} of ${leaders.length}`
      : leaders.map((leader) => leader ?? '-').join(' ');
  return `${String(second).padStart(4)} s  ${count(opsPerSecond).padStart(10)} ops/s  p50 ${micros(p50Us)}  p99 ${micros(p99Us)}  leaders ${names}`;
}

/** Formats the summary as rows of names and values. */
export function summaryTable(result: DemoResult): string {
  const { latencyUs: latency, allocatedBytesPerCommand: allocated } = result;
  const rows: [string, string][] = [
    [
      'cluster',
      `${plural(result.replicas, 'replica')} x ${plural(result.shards, 'shard')}, ${plural(result.workers, 'worker')} per replica`,
    ],
    ['log', `${result.device}${result.durable ? ', durable' : ', NOT durable: acknowledged commands can be lost'}`],
    ['native addon', result.native ? 'loaded' : 'not loaded (slower TypeScript paths)'],
    [
      'commands',
      `${count(result.acknowledged)} acknowledged, ${count(result.issued)} issued, ${count(result.unknown)} unknown`,
    ],
    [
      'load',
      `${result.seconds.toFixed(1)} s, ${result.payloadBytes} bytes per command, ${count(result.keys)} keys, ${count(result.inFlight)} in flight`,
    ],
    ['throughput', `${count(result.opsPerSecond)} commands/s`],
    ['', 'this includes warm-up, any fail-over and an audit of every command; `npm run bench` measures without them'],
    [
      'latency',
      `p50 ${micros(latency.p50)}  p99 ${micros(latency.p99)}  p99.9 ${micros(latency.p999)}  max ${micros(latency.max)}`,
    ],
    [
      'fail-over',
      result.failoverMs === null
        ? 'not tested'
        : `${result.failoverMs.toFixed(0)} ms to the first acknowledgement of the slowest shard`,
    ],
    [
      'other shards',
      result.otherShardsMaxGapMs === null
        ? 'not measured'
        : `${result.otherShardsMaxGapMs.toFixed(0)} ms without acknowledgement at most`,
    ],
    ['heap', `${bytes(allocated.coordinator)} per command in this thread, ${bytes(allocated.worker)} in the workers`],
    ['disk', `${result.diskBytesPerCommand.toFixed(1)} bytes per command, all replicas together`],
    ['memory', `${result.rssMb.toFixed(0)} MB resident`],
    ['lost', count(result.lost)],
    ['applied twice', count(result.duplicated)],
    ['replicas agree', result.digestsEqual ? 'yes' : 'NO'],
    ['verdict', result.ok ? 'ok: every command was applied exactly once' : 'FAILED'],
  ];
  return table(rows.map((row) => ['', ...row]));
}

export function count(value: number): string {
  return Math.round(value).toLocaleString('en-US');
}

export function micros(us: number): string {
  if (us < 1000) return `${us.toFixed(0)} us`;
  return us < 1e6 ? `${(us / 1e3).toFixed(1)} ms` : `${(us / 1e6).toFixed(2)} s`;
}

function bytes(value: number | null): string {
  return value === null ? 'not measured' : `${value.toFixed(3)} bytes`;
}

/** Returns the commit of this checkout, or null outside a repository and in an installed package. */
export function gitCommit(): string | null {
  const cwd = fileURLToPath(new URL('.', import.meta.url));
  if (cwd.includes('node_modules')) return null;
  try {
    return execFileSync('git', ['rev-parse', 'HEAD'], {
      cwd,
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'ignore'],
    }).trim();
  } catch {
    return null;
  }
}
