/**
 * Tells one history of a cluster's data from every other, which the id of a cluster cannot: nodes derive that from their
 * settings, so a start on empty volumes has the same one.
 *
 *   first leader of shard 0 ─ draws the id ─▶ record of the rules ─▶ head of shard 0's images ─▶ head of a backup
 *
 * It is replicated state, so every member has it, however it came by its data. A restore or a forced recovery turns the
 * id into an ancestor, and the new cluster's first leader draws another. Two restores of one backup therefore differ.
 */

/** The list must fit into the first line of a backup. */
const ANCESTORS_MAX = 32;

/** The shard whose log and images hold the identity. */
export const IDENTITY_SHARD = 0;

export interface HistoryIdentity {
  /** A random number below 2^53. It is absent from a restore until the first leader has logged one. */
  readonly id?: number | undefined;
  /** The ids of the histories from which this one was restored or recovered, with the latest last. */
  readonly ancestors: readonly number[];
  /** How often this history has changed its shard count. Slots can be compared only between two such changes. */
  readonly reshardings: number;
}

/** The first id that is logged stays. */
export function withId(history: HistoryIdentity | undefined, id: number): HistoryIdentity {
  return history?.id === undefined ? { id, ancestors: history?.ancestors ?? [], reshardings: 0 } : history;
}

export function afterResharding(history: HistoryIdentity | undefined): HistoryIdentity | undefined {
  return history && { ...history, reshardings: history.reshardings + 1 };
}

export function afterRestore({ id, ancestors }: HistoryIdentity): HistoryIdentity {
  return { ancestors: id === undefined ? ancestors : [...ancestors, id].slice(-ANCESTORS_MAX), reshardings: 0 };
}
