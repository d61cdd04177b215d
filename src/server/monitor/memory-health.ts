/** Adds the state's memory to the health summary. All members hold the same state, so it concerns the whole cluster. */
import type { MemoryOverview, Verdict } from '../../api/status/overview.ts';
import { withWarning } from './warning.ts';

/** The share of the limit from which the summary warns. */
const NEAR_SHARE = 0.8;

export function withMemory(verdict: Verdict, memory: MemoryOverview | undefined, since: number): Verdict {
  if (memory === undefined) return verdict;
  const { usedBytes, limitBytes, isFull, cold } = memory;
  const command = 'synod status --json';
  if (!isFull && (limitBytes === 0 || usedBytes < NEAR_SHARE * limitBytes)) {
    if (cold === undefined || cold.bytes < NEAR_SHARE * cold.limitBytes) return verdict;
    const why = 'Beyond it, the memory fills. Delete data, or raise coldBytesMax and free disk space on every member.';
    return withWarning(verdict, {
      since,
      what: 'the state is near its limit on disk',
      why,
      where: 'on any member',
      command,
    });
  }
  const what = isFull ? 'the state is at its memory limit' : 'the state is near its memory limit';
  const why =
    isFull && usedBytes < limitBytes
      ? "Some shards serve only reads and deletes. The node's log names the cause and the remedy."
      : `${isFull ? 'Only' : 'At the limit, only'} reads and deletes are served. Delete data. The node's log says whether more memory or more shards would help.`;
  return withWarning(verdict, { since, what, why, where: 'on any member', command });
}
