/** Adds the stuck groups of jobs to the health summary. All members hold the same jobs, so they concern the whole cluster. */
import type { Verdict } from '../../api/status/overview.ts';
import type { ReplicaStatus } from '../../api/status/status.ts';
import { plural } from '../../base/plural.ts';
import { withWarning } from './warning.ts';

/** `shards` has one replica of each shard. */
export function sumStuckGroups(shards: readonly Pick<ReplicaStatus, 'stuckGroups'>[]): { stuckGroups?: number } {
  const stuckGroups = shards.reduce((sum, shard) => sum + (shard.stuckGroups ?? 0), 0);
  return stuckGroups === 0 ? {} : { stuckGroups };
}

export function withJobs(verdict: Verdict, stuckGroups: number | undefined, since: number): Verdict {
  if (stuckGroups === undefined) return verdict;
  return withWarning(verdict, {
    since,
    what: `${plural(stuckGroups, 'group')} of jobs ${stuckGroups === 1 ? 'is' : 'are'} stuck`,
    why: 'The first job of such a group has failed, or keeps failing. Fix the cause, or remove the job with synod failed.',
    where: 'on any member',
    command: 'synod failed list --only jobs',
  });
}
