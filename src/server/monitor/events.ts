/**
 * Describes the changes between two observations of a cluster. Similar events are merged: '21 shards have a new
 * leader'. Members are matched by name, because a change of members moves their rows.
 */
import type { HappenedEvent, MemberOverview } from '../../api/status/overview.ts';
import { plural } from '../../base/plural.ts';

export interface Seen {
  at: number;
  leaders: string;
  nodes: readonly MemberOverview[];
}

export interface NotedEvent extends HappenedEvent {
  /** Present if the event is about the leaders of these shards. `describe` gives its text for any list of shards. */
  leaders?: { shards: number[]; describe(shards: readonly number[]): string };
}

/** The time is that of the later observation, unless the change has its own. */
type Change = [HappenedEvent['level'], string, Partial<Pick<NotedEvent, 'at' | 'leaders'>>?];

/** `observer` names the node that has seen both. A shard may have a leader although that node knows none. */
export function changesBetween(before: Seen, after: Seen, observer?: string): NotedEvent[] {
  // Resharding replaces all links and leaders, which is no further news.
  if (after.leaders.length !== before.leaders.length)
    return [{ at: after.at, text: `the cluster now has ${plural(after.leaders.length, 'shard')}`, level: 'ok' }];
  const removed = before.nodes.filter(({ name }) => rowOf(after, name) === undefined);
  const changes: Change[] = [
    ...removed.map(({ name }): Change => ['ok', `${name} was removed`]),
    ...after.nodes.flatMap((node) => memberChanges(rowOf(before, node.name), node)),
    ...linkChanges(before, after),
    ...leaderChanges(before, after, observer),
  ];
  return changes.map(([level, text, more]) => ({ at: after.at, text, level, ...more })).sort((a, b) => a.at - b.at);
}

function rowOf({ nodes }: Seen, name: string): MemberOverview | undefined {
  return nodes.find((node) => node.name === name);
}

const isStandby = ({ isNonVoting, isLearning }: MemberOverview): boolean => isNonVoting === true && isLearning !== true;

function memberChanges(before: MemberOverview | undefined, now: MemberOverview): Change[] {
  const { name, state, log, votes, since, isUnreachable } = now;
  if (before === undefined) return [['ok', `${name} was added${isStandby(now) ? ' as a standby' : ''}`]];
  const words: Change[] = [];
  if (before.state !== state)
    words.push(
      state === 'down'
        ? ['bad', `${name} is ${isUnreachable ? 'unreachable' : 'down'}`, { at: since }]
        : ['ok', `${name} is ${state}`],
    );
  else if (before.isUnreachable && !isUnreachable) words.push(['bad', `${name} is down`]);
  if (before.isNonVoting === true && now.isNonVoting !== true) words.push(['ok', `${name} is now a voter`]);
  if (before.isNonVoting !== true && isStandby(now)) words.push(['ok', `${name} is now a standby`]);
  // Without a report, the remaining fields are placeholders.
  if (!now.isHeard) return words;
  if (before.log !== log)
    words.push(log === 'sound' ? ['ok', `${name}: disk is healthy again`] : ['warn', `${name}: disk ${log}`]);
  if (before.votes !== votes && now.isNonVoting !== true && before.isNonVoting !== true) {
    if (votes) words.push(['ok', `${name} has caught up and votes`]);
    else if (state === 'up' && now.isNew !== true) words.push(['warn', `${name} is catching up and does not vote`]);
  }
  if (before.isHeard && now.restarts > before.restarts) words.push(['warn', `${name}: a worker restarted`]);
  return words;
}

/**
 * Describes the network links that broke or recovered between members that are up. Each link is described once, even if
 * both of its ends report the change.
 */
function linkChanges(before: Seen, after: Seen): Change[] {
  const isCut = (seen: Seen, names: string[]): boolean =>
    names.some((name) => rowOf(seen, name)?.unlinked.some((other) => names.includes(seen.nodes[other]?.name)));
  const isSettled = (seen: Seen, names: string[]): boolean =>
    names.every((name) => rowOf(seen, name)?.state === 'up' && rowOf(seen, name)?.isConnecting !== true);
  return after.nodes.flatMap((node, index) =>
    after.nodes.slice(index + 1).flatMap((partner): Change[] => {
      const names = [node.name, partner.name];
      const wasCut = isSettled(before, names) && isCut(before, names);
      if (!isSettled(after, names) || wasCut === isCut(after, names)) return [];
      const words = names.join(' and ');
      return [wasCut ? ['ok', `${words} are connected again`] : ['warn', `${words} lost their link`]];
    }),
  );
}

function leaderChanges(before: Seen, after: Seen, observer: string | undefined): Change[] {
  if (before.leaders.includes('?') || after.leaders.includes('?')) return [];
  const shards = after.leaders.length;
  const leaderOf = ({ leaders, nodes }: Seen, shard: number): string | undefined =>
    nodes[Number.parseInt(leaders[shard], 36)]?.name;
  const changed = [...Array(shards).keys()].filter((shard) => leaderOf(before, shard) !== leaderOf(after, shard));
  const describeLost = ({ length }: readonly number[]): string => {
    if (observer !== undefined) return `${observer} knows no leader for ${plural(length, 'shard')}`;
    return length === 1 ? 'a shard lost its leader' : `${length} shards lost their leader`;
  };
  const { lost = [], gained = [] } = Object.groupBy(changed, (shard) =>
    after.leaders[shard] === '-' ? 'lost' : 'gained',
  );
  return [...leaderChange('warn', lost, describeLost), ...leaderChange('ok', gained, describeGained)];
}

const describeGained = (shards: readonly number[]): string =>
  shards.length === 1 ? `shard ${shards[0]} has a new leader` : `${shards.length} shards have a new leader`;

function leaderChange(level: Change[0], shards: number[], describe: typeof describeGained): Change[] {
  return shards.length === 0 ? [] : [[level, describe(shards), { leaders: { shards, describe } }]];
}
