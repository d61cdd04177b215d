/** Reads the peak resident memory of this process. */
import { readFileSync } from 'node:fs';

/** On Linux, `maxRSS` begins at the size of the parent process, so it would report a large parent in place of this one. */
export function peakResidentBytes(): number {
  if (process.platform !== 'linux') return 1024 * process.resourceUsage().maxRSS;
  return 1024 * Number(/^VmHWM:\s*(\d+)/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1]);
}
