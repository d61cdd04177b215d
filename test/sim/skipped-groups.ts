/** Looks for lost wake-ups, by visiting the groups that a worker has decided to skip. */
import type { GroupScheduler } from '../../src/replica/worker/scheduler.ts';

/**
 * Visits each active group that is not ready, and calls `onLost` for one that had work. Call it after an iteration that
 * did nothing. Retries that are due count as work too, so the clock must not have moved since the last tick.
 */
export function visitSkipped(host: GroupScheduler, onLost: (group: number) => void): void {
  for (const group of host.active) {
    if (!group.isRunning || host.isReady(group.groupId)) continue;
    if (group.order() + group.execute() + group.driver.sendLoaded() > 0) onLost(group.groupId);
  }
}
