/**
 * The levels of the rules by which a shard applies its log. A release that changes applying, replies or stored records
 * adds a level. A leader logs it once every member has announced it, so all replicas change at the same slot, and older
 * logs replay unchanged.
 */
export const RULES_BEFORE_06 = 0;
export const RULES_06 = 1;
export const RULES_07 = 2;
export const RULES_08 = 3;
export const RULES_10 = 4;

// What each level has changed.
/** A store-backed machine can send messages and enqueue jobs. */
export const MESSAGES_FROM = RULES_06;
/** A call's digest does not depend on the order of its writes or timers. */
export const UNORDERED_DIGESTS_FROM = RULES_06;
/** Until a version switch, new code refuses the commands that only it has a handler for. */
export const NEW_COMMANDS_WAIT_FROM = RULES_06;

/** The context has all its fields, whatever the form of the payload. */
export const COMPLETE_CONTEXT_FROM = RULES_07;
/** The record of an id keeps its routing hash. */
export const ROUTED_IDS_FROM = RULES_07;
/** An unreadable or unknown command does not use up its id. */
export const RETRYABLE_UNKNOWN_FROM = RULES_07;
/** A full backlog defers messages and delays timers, and messages carry their depth. */
export const DEFERRED_MESSAGES_FROM = RULES_07;

/** A refusal includes the error's `data`. */
export const REFUSAL_DATA_FROM = RULES_08;
/** A leader opens a term, and the batches of other terms are void. */
export const TERMS_FROM = RULES_08;
/** Resharding takes the calendar only from the shards that have keys with a date. */
export const DATED_CALENDAR_FROM = RULES_08;

/** A command may hold the commands of several routing keys, and a handler may call other keys. */
export const TRANSACTIONS_FROM = RULES_10;

/**
 * The level that a cluster logs unless its machine has transactions. TRANSACTIONS_FROM is thus the replicated sign of
 * `transactions: true`. Replicas go by that sign, because the option can differ between them during a deployment.
 */
export const DEFAULT_RULES = RULES_08;
/** The highest level that this release can apply. */
export const LATEST_RULES = RULES_10;
/** The level that a peer must be able to apply. Its cluster need not have logged that level yet. */
export const OLDEST_PEER_RULES = RULES_08;

/** Names the release that introduced a level, for messages. */
export function releaseOf(level: number): string {
  return ['0.5', '0.6', '0.7', '0.8', '0.10'][level] ?? 'a later release';
}
