/** The limit of the process's virtual address space (`ulimit -v`), and reservations within it. */
import { readFileSync } from 'node:fs';
import { SynodError } from '../base/errors.ts';

/** Under a limit, a thread reserves this much for compiled code. V8's default is up to 512 MiB. */
export const CODE_RANGE_MB = 128;
/** A thread's code range, its arena of `malloc`, its stack and its first heap. */
const THREAD_BYTES = 2 * CODE_RANGE_MB * 2 ** 20;

/** Returns the limit in bytes, or Infinity if there is none or the system does not report it. */
export function addressSpaceLimit(): number {
  try {
    return parseAddressSpace(readFileSync('/proc/self/limits', 'latin1'));
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}

/** Reads the soft limit from the text of /proc/PID/limits. */
export function parseAddressSpace(limits: string): number {
  return Number(/^Max address space +(\d+)/m.exec(limits)?.[1] ?? Number.POSITIVE_INFINITY);
}

/** Returns the address space that the process has not reserved yet, or Infinity if there is no limit. */
export function freeAddressSpace(limit = addressSpaceLimit()): number {
  if (!Number.isFinite(limit)) return limit;
  return limit - 1024 * Number(/^VmSize:\s+(\d+)/m.exec(readFileSync('/proc/self/status', 'latin1'))?.[1] ?? 0);
}

/** Throws unless `count` more threads fit. V8 aborts the whole process if it cannot reserve a new thread's memory. */
export function checkRoomForThreads(count: number, limit = addressSpaceLimit()): void {
  if (freeAddressSpace(limit) < count * THREAD_BYTES) throw cannotReserve(limit);
}

/** Returns the size by which the state may grow within the address space. Snapshots, lanes and threads need the rest. */
export function roomForState(free = freeAddressSpace()): number {
  return Math.max(free / 4, (free - 2 * THREAD_BYTES) / 1.5);
}

/** Converts V8's report of a failed allocation into an error that names the limit. Other errors stay as they are. */
export function explainAllocation(error: unknown, limit = addressSpaceLimit()): unknown {
  const { name, message } = (error ?? {}) as Partial<Error>;
  return name === 'RangeError' && /allocat/i.test(message ?? '') ? cannotReserve(limit, error) : error;
}

function cannotReserve(limit: number, cause?: unknown): SynodError {
  const now = Number.isFinite(limit) ? `, which is ${Math.round(limit / 2 ** 20)} MiB` : '';
  return new SynodError(
    'ERR_SYNOD_CONFIG',
    `Synod cannot reserve memory. Raise the limit of the address space (ulimit -v${now}), or lower replicas, workers ` +
      'or memoryLogBytes.',
    cause === undefined ? undefined : { cause },
  );
}
