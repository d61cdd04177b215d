/**
 * The levels of the rules by which a shard applies its log. A release that changes applying, replies or stored records
 * adds a level. A leader logs it once every member has announced it, so all replicas change at the same slot, and older
 * logs replay unchanged.
 */
export const RULES_BEFORE_06 = 0;
export const RULES_06 = 1;
export const RULES_07 = 2;
export const RULES_08 = 3;

/** The highest level that this release can apply. */
export const LATEST_RULES = RULES_08;
/** The level that a peer must be able to apply. Its cluster need not have logged that level yet. */
export const OLDEST_PEER_RULES = RULES_07;

/** Names the release that introduced a level, for messages. */
export function releaseOf(level: number): string {
  return ['0.5', '0.6', '0.7', '0.8'][level] ?? 'a later release';
}
