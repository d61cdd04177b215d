/** Adds load to the health summary: the voters that set the pace or are left behind, and the calls that are refused. */
import type { MemberOverview, Problem, Verdict } from '../../api/status/overview.ts';
import { joined } from './faults.ts';

const COMMAND = { where: 'on any member', command: 'synod top' };

/**
 * A cluster that is paced or overloaded serves as it should, so its level stays. A voter that is left behind fails its own
 * callers, which is a warning.
 */
export function withLoad(
  verdict: Verdict,
  nodes: readonly MemberOverview[],
  refusedRate: number,
  since: number,
): Verdict {
  const named = (lag: MemberOverview['lag'], one: string, several: string): string[] => {
    const names = nodes.filter((node) => node.lag === lag && node.state === 'up').map(({ name }) => name);
    return names.length === 0 ? [] : [`${joined(names)} ${names.length === 1 ? one : several}`];
  };
  const behind = named('leftBehind', 'is left behind', 'are left behind');
  const notes = [...behind, ...named('setsPace', 'sets the pace', 'set the pace')];
  const problems = behind.map((what): Problem => {
    const why =
      'The leader does not wait for a machine that is less than half as fast, so calls there wait. Check the load on that host.';
    return { level: 'warn', since, what, why, ...COMMAND };
  });
  if (refusedRate > 0) {
    const why = `This process refuses ${refusedRate} calls per second because of overload. Its log names the bottleneck.`;
    problems.push({ level: 'warn', since, what: 'calls are refused', why, ...COMMAND });
  }
  if (notes.length + problems.length === 0) return verdict;
  return {
    ...verdict,
    level: verdict.level === 'ok' && behind.length > 0 ? 'warn' : verdict.level,
    title: [verdict.title, ...notes].join(', '),
    problems: [...verdict.problems, ...problems],
  };
}
