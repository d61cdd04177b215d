/** Counts in messages. */

/** Returns the count with a regular noun, as in "1 shard" and "4 shards". */
export const plural = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`;
