/** Names the faults that the headline of the health summary must never omit: stopped replicas and unusable disks. */
import type { Fault, MemberOverview, Problem } from '../../api/status/overview.ts';
import { DIFFERING_WORDS, DIVERGED_WORDS, FORKED_WORDS } from '../../api/status/replica-faults.ts';

/** Classifies the `error` of a shard. A status has only the message, whichever release it comes from. */
export function faultOf(error: string | undefined): Fault | undefined {
  if (error === undefined) return undefined;
  if (error.startsWith(FORKED_WORDS)) return 'forked';
  return error.startsWith(DIVERGED_WORDS) || error.startsWith(DIFFERING_WORDS) ? 'diverged' : 'stopped';
}

interface Condition {
  holds(member: MemberOverview): boolean;
  /** The words after the name of one member, and after several names. */
  verbs: [string, string];
  /** Absent if the health summary has other advice for the condition. */
  advice?: string;
}

const FORK_ADVICE = 'Follow "The histories differ" in recovery.md.';
const DIVERGENCE_ADVICE = 'Follow "Replicas have diverged" in recovery.md.';

const CONDITIONS: readonly Condition[] = [
  {
    holds: ({ fault }) => fault === 'forked',
    verbs: ['has stopped because the histories differ', 'have stopped because the histories differ'],
    advice: FORK_ADVICE,
  },
  {
    holds: ({ fault, mismatch }) => mismatch === 'history' && fault !== 'forked',
    verbs: ['reports that the histories differ', 'report that the histories differ'],
    advice: FORK_ADVICE,
  },
  {
    holds: ({ fault }) => fault === 'diverged',
    verbs: ['has diverged', 'have diverged'],
    advice: DIVERGENCE_ADVICE,
  },
  {
    holds: ({ fault, mismatch }) => mismatch === 'state' && fault !== 'diverged',
    verbs: ['reports that the states have diverged', 'report that the states have diverged'],
    advice: DIVERGENCE_ADVICE,
  },
  {
    holds: ({ fault, log }) => fault === 'stopped' && log !== 'failed',
    verbs: ['has a stopped shard', 'have a stopped shard'],
    advice: 'The error of the shard has the cause and the remedy.',
  },
  { holds: ({ log }) => log === 'failed', verbs: ['has a failed disk', 'have failed disks'] },
  { holds: ({ log }) => log === 'full', verbs: ['has a full disk', 'have full disks'] },
];

/** Returns one clause for each kind of fault, such as "node 1 and node 2 have full disks", the worst first. */
export function describeFaults(members: readonly MemberOverview[]): string[] {
  return CONDITIONS.flatMap(({ holds, verbs }) => {
    const names = members.filter((member) => member.state !== 'down' && holds(member)).map(({ name }) => name);
    return names.length === 0 ? [] : [`${joined(names)} ${verbs[names.length === 1 ? 0 : 1]}`];
  });
}

/** Returns the problems of a running member's replicas. */
export function replicaProblems(member: MemberOverview, where: string): Problem[] {
  const { name, since } = member;
  return CONDITIONS.flatMap(({ holds, verbs, advice }): Problem[] =>
    advice !== undefined && holds(member)
      ? [{ level: 'bad', since, what: `${name} ${verbs[0]}`, why: advice, where, command: 'synod status' }]
      : [],
  );
}

export function joined(names: readonly string[]): string {
  return names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`;
}
