/** Waits for a state of the control plane or the pods, and names that state if it is not reached. */
import { setTimeout as pause } from 'node:timers/promises';

/** Each poll queries other processes, so it is far less frequent than that of `until`. */
export const POLL_MS = 250;
const LIMIT_MS = 120_000;

export async function waitFor(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
  const deadline = performance.now() + LIMIT_MS;
  while (!(await holds())) {
    if (performance.now() > deadline) throw new Error(`Timed out after ${LIMIT_MS} ms waiting until ${what}.`);
    await pause(POLL_MS);
  }
}
