/**
 * Counts the cores that this process can keep busy. `os.availableParallelism` follows the affinity mask, but it may
 * ignore a container's CPU limit if that is below one core.
 */
import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { posix } from 'node:path';

const CGROUPS = '/sys/fs/cgroup';

/** Returns a file's text, or '' if it cannot be read. */
type ReadText = (path: string) => string;

/** Returns the number of cores, or the CPU limit of the process's cgroup in whole cores if that is lower. */
export function usableCores(cores = availableParallelism(), read: ReadText = readText): number {
  return Math.max(1, Math.floor(Math.min(cores, ...cpuLimits(read))));
}

/**
 * Returns the limits of the process's cgroup and of its ancestors, all of which apply. A container may see its own
 * cgroup at the root of the mount, which the walk also reaches.
 */
function cpuLimits(read: ReadText): number[] {
  const limits: number[] = [];
  for (const [, controllers, path] of read('/proc/self/cgroup').matchAll(/^\d+:([^:\n]*):(\/.*)$/gm)) {
    const isUnified = controllers === '';
    if (!isUnified && !controllers.split(',').includes('cpu')) continue;
    const names = path.split('/').filter((name) => name !== '');
    for (let depth = 0; depth <= names.length; depth++) {
      const file = (name: string): string =>
        read(posix.join(CGROUPS, isUnified ? '' : 'cpu', ...names.slice(0, depth), name));
      const [quota, period] = isUnified
        ? file('cpu.max').split(' ')
        : [file('cpu.cfs_quota_us'), file('cpu.cfs_period_us')];
      limits.push(Number(quota) / Number(period));
    }
  }
  // A cgroup without a limit has the quota 'max' or -1.
  return limits.filter((limit) => limit > 0);
}

function readText(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    // reason: these files exist only on Linux, and only for the controllers that are enabled.
    return '';
  }
}
