/** Asks the kernel about RDMA, without loading libfabric. */
import { readSoftLimit } from '../../platform/process-limits.ts';

/** Returns the process's locked-memory limit in bytes, or undefined if it has none or the system does not say. */
export function lockedMemoryLimit(): number | undefined {
  const bytes = readSoftLimit('locked memory');
  return Number.isFinite(bytes) ? bytes : undefined;
}
