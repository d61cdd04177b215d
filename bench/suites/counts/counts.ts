/** What the suite `counts` counts, and which functions of a worker stand for it. */

export const COUNTS = {
  iterations: 'iterations',
  visits: 'visits',
  wakeups: 'wake-ups',
  contextSwitches: 'context switches',
  workerBytes: 'bytes, workers',
  callerBytes: 'bytes, caller',
} as const;
export type Counts = Record<keyof typeof COUNTS, number>;

export const ROLES = ['leader', 'follower'] as const;

/** Returns the name of a row's field, such as `leaderVisits`, or `baseLeaderVisits` for the build of `--base`. */
export function fieldOf(build: string, role: string, count: string): string {
  const [first, ...rest] = build === 'own' ? [role, count] : [build, role, count];
  return first + rest.map((word) => word[0].toUpperCase() + word.slice(1)).join('');
}

/** Each count is the number of calls of these functions in `src/replica/worker/` or `src/rings/`. */
const FUNCTIONS = {
  iterations: ['finishTurn'],
  visits: ['afterVisit'],
  // A worker that shares its thread with the sockets sleeps in the first, and any other in the second.
  wakeups: ['#sleep', '#park'],
} as const;

export function countsOfCalls(calls: ReadonlyMap<string, number>): Record<keyof typeof FUNCTIONS, number> {
  const count = (names: readonly string[]): number => names.reduce((sum, name) => sum + (calls.get(name) ?? 0), 0);
  const { iterations, visits, wakeups } = FUNCTIONS;
  for (const names of [iterations, visits, wakeups])
    if (count(names) === 0) throw new Error(`No thread called ${names.join(' or ')}. Was it renamed?`);
  return { iterations: count(iterations), visits: count(visits), wakeups: count(wakeups) };
}
