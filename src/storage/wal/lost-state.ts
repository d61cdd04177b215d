/** How the records of a group show that its replica has lost its state, and that it has rejoined since (rule S12). */
import { KIND_PROMISE, KIND_VOTE, KIND_VOTE_AGAIN } from './format.ts';
import type { RecoveredRecord } from './wal.ts';

/**
 * A flag in the checksum field of a mark, which is a WAL record that restates a group's promise and truncation point.
 * The flag says that the replica has lost its state and has not rejoined yet. Because each mark repeats this fact, the
 * WAL segment that first recorded the loss can be deleted (rules S12, S14).
 */
export const MARK_LOST_STATE = 1;

/** True if the record shows that its replica had rejoined, because a replica that lost its state makes no promise. */
export function provesRejoin({ kind }: RecoveredRecord): boolean {
  return kind === KIND_PROMISE || kind === KIND_VOTE || kind === KIND_VOTE_AGAIN;
}
