/** The limit of the process's virtual address space (`ulimit -v`), and reservations within it. */
import { readFileSync } from 'node:fs';
import { SynodError } from '../base/errors.ts';
import { readSoftLimit } from './process-limits.ts';

/** Under a limit, a thread reserves this much for compiled code. V8's default is up to 512 MiB. */
export const CODE_RANGE_MB = 128;
/** Each thread reserves this much for V8's tables. */
const TABLES_MB = 256;
/** A thread's code range and tables, its arena of `malloc`, its stack and its first heap. */
const THREAD_BYTES = (2 * CODE_RANGE_MB + TABLES_MB) * 2 ** 20;
/** The state leaves this much for threads that start later, and for the heaps to grow. */
const LATER_BYTES = 512 * 2 ** 20;
/** Neither lanes nor the state may take this last part. V8 aborts the process if a heap or a new thread finds no room. */
const SPARE_BYTES = 192 * 2 ** 20;
/** The address space that one byte of state needs, with its copies for snapshots. */
const STATE_FACTOR = 1.5;

/** Returns the limit in bytes, or Infinity if there is none or the system does not report it. */
export function addressSpaceLimit(): number {
  return readSoftLimit('address space');
}

/** Returns the address space that the process has not reserved yet, or Infinity if it is unlimited or unknown. */
export function freeAddressSpace(limit = addressSpaceLimit()): number {
  if (!Number.isFinite(limit)) return limit;
  try {
    return limit - 1024 * Number(/^VmSize:\s+(\d+)/m.exec(readFileSync('/proc/self/status', 'latin1'))?.[1] ?? 0);
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}

/** Throws unless `count` more threads fit. V8 aborts the whole process if it cannot reserve a new thread's memory. */
export function checkRoomForThreads(count: number, limit = addressSpaceLimit()): void {
  if (freeAddressSpace(limit) < count * THREAD_BYTES) throw cannotReserve(limit);
}

/** True if buffers of this size leave the heaps room to grow. */
export function hasRoomForBuffers(bytes: number, limit: number): boolean {
  return freeAddressSpace(limit) >= bytes + SPARE_BYTES;
}

/** Throws unless buffers of this size fit. */
export function checkRoomForBuffers(bytes: number, limit: number): void {
  if (!hasRoomForBuffers(bytes, limit)) throw cannotReserve(limit);
}

/**
 * Returns a function that tells by how much the state may exceed its size at this call, given how much it has grown since.
 * The answer falls as lanes, threads or the application reserve address space. One WebAssembly instance takes 10 GiB.
 */
export function roomForState(
  measureFree: (limit: number) => number = freeAddressSpace,
): (grownBytes: number) => number {
  const limit = addressSpaceLimit();
  const freeAtFirst = measureFree(limit);
  return (grownBytes) => {
    const free = measureFree(limit);
    const usable = Math.min(freeAtFirst, free + STATE_FACTOR * grownBytes);
    return Math.max(usable / 4, (usable - LATER_BYTES) / STATE_FACTOR) - Math.max(0, SPARE_BYTES - free);
  };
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
    `Synod cannot reserve memory. Raise the limit of the address space (ulimit -v${now}), or lower shards, replicas, workers ` +
      'or memoryLogBytes.',
    cause === undefined ? undefined : { cause },
  );
}
