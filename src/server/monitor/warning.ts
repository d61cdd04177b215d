/** The form that the warnings of the health summary share. */
import type { Verdict } from '../../api/status/overview.ts';

/** Adds a problem that does not keep the cluster from serving. It becomes the title unless there is a worse one. */
export function withWarning(verdict: Verdict, problem: Omit<Verdict['problems'][number], 'level'>): Verdict {
  const problems = [...verdict.problems, { level: 'warn', ...problem } as const];
  return verdict.level === 'ok'
    ? { ...verdict, level: 'warn', title: `Serving, ${problem.what}`, problems }
    : { ...verdict, problems };
}
