/**
 * Adds the wall clocks to the health summary. No node knows the true time, so a clock is wrong only if most of the
 * measured ones agree against it. Otherwise the summary says just that they differ.
 */
import type { MemberOverview, Problem, Verdict } from '../../api/status/overview.ts';
import { plural } from '../../base/plural.ts';
import { joined } from './faults.ts';

/** Two measurements are together wrong by at most 2 s (coordinator/clock-comparison). The alert SynodClockOff has this limit too. */
export const CLOCK_OFFSET_MS_MAX = 3000;
const WHY = 'Dates and Date.now() in handlers follow the clock of the leader. Synchronize the clocks, as with NTP.';
const COMMAND = 'timedatectl status';

type Member = Pick<MemberOverview, 'name' | 'clockOffsetMs'>;

interface ComparedClocks {
  /** The offset of each measured clock by its node's name: from the majority, or else from the clock furthest from it. */
  offsetsMs: Map<string, number>;
  hasMajority: boolean;
}

/** The result is empty unless two clocks are known. */
export function compareClocks(nodes: readonly Member[]): ComparedClocks {
  const clocks = nodes.flatMap(({ name, clockOffsetMs: ms }) => (ms === undefined ? [] : [{ name, ms }]));
  if (clocks.length < 2) return { offsetsMs: new Map(), hasMajority: true };
  const sorted = clocks.map(({ ms }) => ms).sort((a, b) => a - b);
  const [first, median, last] = [sorted[0], sorted[sorted.length >> 1], sorted[sorted.length - 1]];
  const hasMajority = 2 * sorted.filter((ms) => !isOff(ms - median)).length > sorted.length;
  const offsetOf = (ms: number): number => ms - (hasMajority ? median : ms - first > last - ms ? first : last);
  return { offsetsMs: new Map(clocks.map(({ name, ms }) => [name, offsetOf(ms)])), hasMajority };
}

const isOff = (offsetMs: number): boolean => Math.abs(offsetMs) > CLOCK_OFFSET_MS_MAX;

export function withClocks(verdict: Verdict, nodes: readonly Member[], since: number): Verdict {
  const { offsetsMs, hasMajority } = compareClocks(nodes);
  const off = [...offsetsMs].filter(([, ms]) => isOff(ms));
  if (off.length === 0) return verdict;
  const problem = (what: string, where: string): Problem => ({
    level: 'warn',
    since,
    what,
    why: WHY,
    where,
    command: COMMAND,
  });
  const spread = `${offsetsMs.size > 2 ? 'up to ' : ''}${describeSpan(Math.max(...offsetsMs.values()))}`;
  const problems = hasMajority
    ? off.map(([name, ms]) =>
        problem(
          `the clock of ${name} is ${describeSpan(Math.abs(ms))} ${ms > 0 ? 'ahead' : 'behind'}`,
          `on the host of ${name}`,
        ),
      )
    : [problem(`the clocks of ${joined([...offsetsMs.keys()])} differ by ${spread}`, 'on their hosts')];
  return {
    ...verdict,
    level: verdict.level === 'ok' ? 'warn' : verdict.level,
    title: [verdict.title, ...problems.map(({ what }) => what)].join(', '),
    problems: [...verdict.problems, ...problems],
  };
}

const UNITS = [
  ['day', 86_400_000],
  ['hour', 3_600_000],
  ['minute', 60_000],
  ['second', 1000],
] as const;

function describeSpan(ms: number): string {
  const [unit, unitMs] = UNITS.find(([, length]) => ms >= 2 * length) ?? UNITS[3];
  return plural(Math.round(ms / unitMs), unit);
}
