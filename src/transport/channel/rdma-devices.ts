/** Asks the kernel about RDMA, without loading libfabric. */
import { readdirSync } from 'node:fs';
import { release } from 'node:os';
import { readSoftLimit } from '../../platform/process-limits.ts';

/**
 * Returns true if the kernel lists an RDMA device, and is recent enough to use it safely. Before Linux 5.13, starting a
 * child process can detach registered memory from the network card, and libfabric's efa provider then aborts the process.
 */
export function hasRdmaDevice(devices = '/sys/class/infiniband', kernel = release()): boolean {
  const [major = 0, minor = 0] = kernel.split('.').map((part) => Number.parseInt(part, 10));
  if (major < 5 || (major === 5 && minor < 13)) return false;
  try {
    return readdirSync(devices).length > 0;
  } catch {
    return false;
  }
}

/** Returns the process's locked-memory limit in bytes, or undefined if it has none or the system does not say. */
export function lockedMemoryLimit(): number | undefined {
  const bytes = readSoftLimit('locked memory');
  return Number.isFinite(bytes) ? bytes : undefined;
}
