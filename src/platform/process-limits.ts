/** The resource limits of this process (`ulimit`), which only Linux reports. */
import { readFileSync } from 'node:fs';

type Resource = 'address space' | 'locked memory' | 'open files';

/** Returns what `ulimit -S` shows, in bytes or files. The result is Infinity if the resource is unlimited or unreported. */
export function readSoftLimit(resource: Resource): number {
  try {
    return parseSoftLimit(readFileSync('/proc/self/limits', 'latin1'), resource);
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}

/** Reads a soft limit from the text of /proc/PID/limits. */
export function parseSoftLimit(limits: string, resource: Resource): number {
  return Number(new RegExp(`^Max ${resource} +(\\d+)`, 'm').exec(limits)?.[1] ?? Number.POSITIVE_INFINITY);
}
