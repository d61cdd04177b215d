/** Looks for lost wake-ups, by visiting the groups that a worker has decided to skip. */
import type { Life } from './member-events.ts';

/**
 * Visits each active group that is not ready, and calls `onLost` for one that had work. Call it after an iteration that
 * did nothing, if the clock has not moved since the last tick.
 *
 * A forward's retry may wait for the next tick. It can become due without the clock, because a reply in another lane or
 * a smaller backlog of the link shortens its timeout. It is still reported if the last tick did not visit the group.
 */
export function visitSkipped({ host, groups }: Life, onLost: (group: number) => void): void {
  for (const group of host.active) {
    if (!group.isRunning || host.isReady(group.groupId)) continue;
    const forwarder = groups[group.groupId].forwarding?.forwarder;
    const timeouts = forwarder?.timeouts;
    const work = group.order() + group.execute() + group.driver.sendLoaded();
    // The scheduler does not know of this visit, and must continue the retry that it began.
    if (forwarder?.timeouts !== timeouts && group.turn.skipped === 0) host.group(group.groupId);
    else if (work > 0) onLost(group.groupId);
  }
}
