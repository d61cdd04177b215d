/** The checks that each system must pass after its rounds, or lose its figures. */
import { setTimeout as pause } from 'node:timers/promises';
import type { Table } from './backend.ts';
import type { Sums } from './callers.ts';

/** The threads of a process run on until one of them has handled the signal. */
const STOPPING_MS = 100;
/** Far longer than a write takes, and shorter than etcd's election timeout. */
const STOPPED_MS = 500;
/** A leader that has lost its majority may fail a few writes before it is elected again. */
const WRITES_MAX = 5;

/** Throws unless every table holds exactly what the callers' acknowledged writes add up to. */
export function checkSums(parts: readonly Sums[]): void {
  const expected = parts.reduce((sum, { acknowledged }) => sum + acknowledged, 0);
  for (const table of Object.keys(parts[0].stored) as Table[]) {
    const found = parts.reduce((sum, { stored }) => sum + Number(stored[table]), 0);
    if (Number.isNaN(found)) throw new Error(`A row of the ${table} is missing.`);
    if (found !== expected)
      throw new Error(`The ${table} add up to ${found}, but the acknowledged writes to ${expected}.`);
  }
}

/**
 * Throws unless a write waits while both other copies are stopped, and succeeds once one of them continues.
 *
 * @param write Resolves with true if a write was acknowledged.
 * @param signal Sends a signal to one of the other copies.
 */
export async function checkSecondCopy(
  write: () => Promise<boolean>,
  signal: (copy: 0 | 1, name: 'SIGSTOP' | 'SIGCONT') => void,
  wait: (ms: number) => Promise<unknown> = pause,
): Promise<void> {
  try {
    signal(0, 'SIGSTOP');
    signal(1, 'SIGSTOP');
    await wait(STOPPING_MS);
    let written = write();
    if (await Promise.race([written, wait(STOPPED_MS).then(() => false)]))
      throw new Error('A write was acknowledged while both other copies were stopped.');
    signal(0, 'SIGCONT');
    for (let writes = 1; !(await written); writes++) {
      if (writes === WRITES_MAX) throw new Error('No write was acknowledged while two of the three copies ran.');
      written = write();
    }
  } finally {
    signal(0, 'SIGCONT');
    signal(1, 'SIGCONT');
  }
}
