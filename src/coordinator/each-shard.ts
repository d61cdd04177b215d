/** Visits all shards without holding the buffers of thousands of calls at once. */
import type { GroupId } from '../base/types.ts';

/** Each read, barrier or snapshot in progress holds buffers. */
export const SHARDS_AT_ONCE = 16;

/** Calls `ask` for a few shards at a time, and resolves with the answers by shard. */
export async function inEachShard<Answer>(shards: number, ask: (shard: GroupId) => Promise<Answer>): Promise<Answer[]> {
  const answers: Answer[] = [];
  for (let first = 0; first < shards; first += SHARDS_AT_ONCE) {
    const some = Array.from({ length: Math.min(SHARDS_AT_ONCE, shards - first) }, (_, i) => ask(first + i));
    answers.push(...(await Promise.all(some)));
  }
  return answers;
}
