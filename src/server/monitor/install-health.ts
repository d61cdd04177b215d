/** Adds a refused installation of the machine to the health summary. The node stays ready, because its store must serve the remedy. */
import type { Verdict } from '../../api/status/overview.ts';

const WHAT = 'the machine cannot be installed';
/** It names no key, because the monitor's endpoint asks for no credentials. */
const WHY = "The store has keys that begin with '{'. Delete them, or move them behind a prefix.";

/** `since` is undefined unless the installation is refused. */
export function withInstall(verdict: Verdict, since: number | undefined): Verdict {
  if (since === undefined) return verdict;
  const command = "synod list '{' --keys-only";
  const problem = { level: 'warn', since, what: WHAT, why: WHY, where: 'on this member', command } as const;
  const problems = [...verdict.problems, problem];
  return verdict.level === 'ok'
    ? { ...verdict, level: 'warn', title: `Serving, ${WHAT}`, text: `${WHY} ${verdict.text}`, problems }
    : { ...verdict, problems };
}
