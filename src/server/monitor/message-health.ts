/** Adds a machine's messages to the health summary. All members hold the same ones, so they concern the whole cluster. */
import type { MessagesOverview, Verdict } from '../../api/status/overview.ts';
import type { MessagesStatus } from '../../api/status/status.ts';
import { withWarning } from './warning.ts';

/** The age of a pending message from which the summary warns. Failovers and backups delay messages by less. */
const LATE_MS = 30_000;

/** `shards` has the figures of each shard, which only a store-backed machine has. */
export function sumMessages(shards: readonly (MessagesStatus | undefined)[]): { messages?: MessagesOverview } {
  const all = shards.filter((shard) => shard !== undefined);
  if (all.length === 0) return {};
  const sum = (figure: 'pending' | 'failed'): number => all.reduce((total, shard) => total + shard[figure], 0);
  const oldestMs = Math.max(...all.map((shard) => shard.oldestMs));
  return { messages: { pending: sum('pending'), failed: sum('failed'), oldestMs } };
}

export function withMessages(verdict: Verdict, messages: MessagesOverview | undefined, since: number): Verdict {
  if (messages === undefined || (messages.failed === 0 && messages.oldestMs < LATE_MS)) return verdict;
  const [what, why, command] =
    messages.oldestMs >= LATE_MS
      ? [
          'messages are delayed',
          "A shard does not take the messages of another. The node's log names the cause.",
          'synod status --json',
        ]
      : [
          'messages or timers have failed',
          'A handler threw or was missing, and no caller got the error. Retry or remove them with synod failed.',
          'synod failed list',
        ];
  return withWarning(verdict, { since, what, why, where: 'on any member', command });
}
