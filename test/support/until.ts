/**
 * Polls for a condition that other threads or processes bring about. It pauses between polls, to leave the CPU to them
 * and to parallel tests.
 */
import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises';

/** Work that is already queued on the event loop finishes within this many iterations. */
const TURNS = 50;
/** Polls become less frequent over time, because a poll may query other processes. */
const PAUSE_MS_MAX = 10;
const LIMIT_MS = 60_000;

/** Resolves when `holds` returns true, and rejects after `limitMs`. */
export async function until(holds: () => boolean | Promise<boolean>, limitMs = LIMIT_MS): Promise<void> {
  const deadline = performance.now() + limitMs;
  for (let looks = 1; !(await holds()); looks++) {
    if (performance.now() > deadline) throw new Error(`${String(holds)} does not hold in ${limitMs} ms`);
    await (looks < TURNS ? turn() : pause(Math.min(PAUSE_MS_MAX, looks / TURNS)));
  }
}
