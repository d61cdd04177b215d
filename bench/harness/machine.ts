/**
 * Describes the host on which the benchmark runs, and measures how much of its CPU time other programs used during a
 * case.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync, statSync } from 'node:fs';
import { availableParallelism, cpus, totalmem } from 'node:os';
import { fileURLToPath } from 'node:url';
import { gitCommit } from '../../src/cli/demo/report.ts';
import { statField } from '../../src/platform/os.ts';

/** A case is marked as disturbed if other virtual machines took more than this share of the CPU time. */
export const STEAL_PERCENT_MAX = 5;
/**
 * A benchmark result is marked as disturbed if unrelated processes used more than this percentage of the host's CPU
 * time.
 */
export const FOREIGN_PERCENT_MAX = 25;

const BYTES_PER_MB = 1e6;
/** USER_HZ: the clock ticks per second in which /proc reports CPU time. */
const TICKS_PER_SECOND = 100;
/** /proc/diskstats counts in sectors of this size, regardless of the device's real sector size. */
const SECTOR_BYTES = 512;

export interface Machine {
  gitCommit: string | null;
  gitDirty: boolean | null;
  nodeVersion: string;
  cpuModel: string;
  cpus: number;
  memoryMb: number;
}

export function describeMachine(): Machine {
  return {
    gitCommit: gitCommit(),
    gitDirty: isDirty(),
    nodeVersion: process.version,
    cpuModel: cpus()[0]?.model ?? 'unknown',
    cpus: availableParallelism(),
    memoryMb: Math.round(totalmem() / BYTES_PER_MB),
  };
}

/** Returns true if tracked files differ from the commit. */
function isDirty(): boolean | null {
  const cwd = fileURLToPath(new URL('.', import.meta.url));
  try {
    const args = ['status', '--porcelain', '--untracked-files=no'];
    return execFileSync('git', args, { cwd, encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }).trim() !== '';
  } catch {
    return null;
  }
}

/** CPU time since boot in clock ticks, summed over all processors. */
export interface Ticks {
  all: number;
  busy: number;
  steal: number;
}

/** Parses the first line of /proc/stat: `cpu user nice system idle iowait irq softirq steal …`. */
export function parseProcStat(text: string): Ticks | null {
  const fields = /^cpu +(.*)$/m.exec(text)?.[1]?.split(' ').map(Number);
  if (fields === undefined || fields.length < 8) return null;
  const [user, nice, system, idle, iowait, irq, softirq, steal] = fields;
  const busy = user + nice + system + irq + softirq;
  return { all: busy + idle + iowait + steal, busy, steal };
}

/** Reads a file under /proc, or returns an empty string if the system has no such file. */
function readProc(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

function readTicks(): Ticks | null {
  return parseProcStat(readProc('/proc/stat'));
}

/** Returns the CPU seconds of child processes that have exited, which are fields 16 and 17 of /proc/self/stat. */
export function parseChildSeconds(text: string): number {
  return (Number(statField(text, 16)) + Number(statField(text, 17))) / TICKS_PER_SECOND || 0;
}

/**
 * Returns the CPU seconds of this process and its exited children, which include the nodes and other engines that a
 * case started.
 */
function ownSeconds(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1e6 + parseChildSeconds(readProc('/proc/self/stat'));
}

/**
 * Returns the bytes written to a device, from the tenth field of its line in /proc/diskstats, or null if it is not
 * listed.
 */
export function parseWrittenBytes(text: string, device: number): number | null {
  const major = (device >>> 8) & 0xfff;
  const minor = (device & 0xff) | ((device >>> 12) & 0xfff00);
  const line = new RegExp(`^ *${major} +${minor} .*`, 'm').exec(text)?.[0];
  return line === undefined ? null : Number(line.trim().split(/ +/)[9]) * SECTOR_BYTES;
}

/** Returns the bytes that all processes have written to the device of `path` since boot. */
export function diskBytesOf(path: string): number | null {
  return parseWrittenBytes(readProc('/proc/diskstats'), statSync(path).dev);
}

export interface Disturbance {
  cpuSeconds: number;
  /**
   * The percentage of CPU time that the hypervisor gave to other virtual machines, or null if the system does not
   * report it.
   */
  stealPercent: number | null;
  foreignCpuPercent: number | null;
  disturbed: boolean | null;
}

/**
 * Computes the shares of CPU time that other virtual machines and other processes took between two readings of
 * /proc/stat. `cpuSeconds` is the benchmark's own CPU time, which is subtracted.
 */
export function disturbanceBetween(
  before: Ticks | null,
  after: Ticks | null,
  cpuSeconds: number,
  wallSeconds: number,
): Disturbance {
  if (before === null || after === null || after.all <= before.all) {
    return { cpuSeconds, stealPercent: null, foreignCpuPercent: null, disturbed: null };
  }
  const all = after.all - before.all;
  const ownShare = cpuSeconds / (wallSeconds * availableParallelism());
  const stealPercent = (100 * (after.steal - before.steal)) / all;
  const foreignCpuPercent = Math.max(0, 100 * ((after.busy - before.busy) / all - ownShare));
  const disturbed = stealPercent > STEAL_PERCENT_MAX || foreignCpuPercent > FOREIGN_PERCENT_MAX;
  return { cpuSeconds, stealPercent, foreignCpuPercent, disturbed };
}

/**
 * Returns a function that reports how much CPU time other processes and virtual machines have taken since
 * `watchMachine` was called.
 */
export function watchMachine(): () => Disturbance {
  const ticks = readTicks();
  const own = ownSeconds();
  const start = performance.now();
  return () => disturbanceBetween(ticks, readTicks(), ownSeconds() - own, (performance.now() - start) / 1e3);
}
