/** The limit of the process's virtual address space (`ulimit -v`), and reservations within it. */
import { readFileSync } from 'node:fs';
import { SynodError } from '../base/errors.ts';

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

/** Converts V8's report of a failed allocation into an error that names the limit. Other errors stay as they are. */
export function explainAllocation(error: unknown, limit = addressSpaceLimit()): unknown {
  const { name, message } = (error ?? {}) as Partial<Error>;
  if (name !== 'RangeError' || !/allocat/i.test(message ?? '')) return error;
  const now = Number.isFinite(limit) ? `, which is ${Math.round(limit / 2 ** 20)} MiB` : '';
  return new SynodError(
    'ERR_SYNOD_CONFIG',
    `Synod cannot reserve memory. Raise the limit of the address space (ulimit -v${now}), or lower replicas, workers ` +
      'or memoryLogBytes.',
    { cause: error },
  );
}
