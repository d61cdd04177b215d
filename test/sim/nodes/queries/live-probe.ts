/** What the replicas of live-machine.ts, in any version, show to a script. */
import type { Indexes } from '../../../../src/machine/indexes/indexes.ts';

/** The query of this routing key is not counted. */
export const FRESH = 'page:fresh';

export const probe = {
  /** The number of queries that pages have run. */
  runs: 0,
  /** The value of `runs` when the latest fresh read ran. */
  runsBeforeFresh: 0,
  /** The indexes of the latest replicas, by member index and shard. */
  indexes: [[], [], []] as Indexes[][],
};
