/** Adds a machine's indexes to the health summary. Each process builds its own, so they concern the reporting one. */
import type { IndexesOverview, Verdict } from '../../api/overview.ts';
import type { IndexesStatus } from '../../api/status.ts';

/** `replicas` has the figures of each replica in this process, which only a machine with indexes has. */
export function sumIndexes(replicas: readonly (IndexesStatus | undefined)[]): { indexes?: IndexesOverview } {
  const all = replicas.filter((replica) => replica !== undefined);
  if (all.length === 0) return {};
  const progress = all.reduce((sum, replica) => sum + replica.progress, 0) / all.length;
  const some = (flag: 'isBuilding' | 'isFull'): boolean => all.some((replica) => replica[flag]);
  return { indexes: { isBuilding: some('isBuilding'), isFull: some('isFull'), progress } };
}

export function withIndexes(verdict: Verdict, indexes: IndexesOverview | undefined, since: number): Verdict {
  if (indexes === undefined || !(indexes.isFull || indexes.isBuilding)) return verdict;
  if (!indexes.isFull) {
    const text = `${verdict.text} The indexes are ${Math.floor(100 * indexes.progress)}% built, and their queries wait.`;
    return { ...verdict, text };
  }
  const what = 'an index does not fit in memory';
  const why = 'Its queries fail, and the log names it. Delete data, remove the index, or add memory.';
  const problem = { level: 'warn', since, what, why, where: 'on this member', command: 'synod status --json' } as const;
  const problems = [...verdict.problems, problem];
  return verdict.level === 'ok'
    ? { ...verdict, level: 'warn', title: `Serving, ${what}`, problems }
    : { ...verdict, problems };
}
