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
  isCutOff?: boolean | undefined;
}

type Change = [HappenedEvent['level'], string];

/** `observer` names the node that has seen both. A shard may have a leader although that node knows none. */
export function changesBetween(before: Seen, after: Seen, observer?: string): HappenedEvent[] {
  // Resharding replaces all links and leaders, which is no further news.
  if (after.leaders.length !== before.leaders.length)
    return [{ at: after.at, text: `the cluster now has ${plural(after.leaders.length, 'shard')}`, level: 'ok' }];
  const removed = before.nodes.filter(({ name }) => rowOf(after, name) === undefined);
  const changes: Change[] = [
    ...removed.map(({ name }): Change => ['ok', `${name} was removed`]),
    ...after.nodes.flatMap((node) => memberChanges(rowOf(before, node.name), node, after.isCutOff === true)),
    ...linkChanges(before, after),
    ...leaderChanges(before, after, observer),
  ];
  return changes.map(([level, text]) => ({ at: after.at, text, level }));
}

function rowOf({ nodes }: Seen, name: string): MemberOverview | undefined {
  return nodes.find((node) => node.name === name);
}

const isStandby = ({ isNonVoting, isLearning }: MemberOverview): boolean => isNonVoting === true && isLearning !== true;

function memberChanges(before: MemberOverview | undefined, now: MemberOverview, isCutOff: boolean): Change[] {
  const { name, state, log, votes } = now;
  if (before === undefined) return [['ok', `${name} was added${isStandby(now) ? ' as a standby' : ''}`]];
  const words: Change[] = [];
  if (before.state !== state)
    words.push(
      state === 'down' ? ['bad', `${name} is ${isCutOff ? 'unreachable' : 'down'}`] : ['ok', `${name} is ${state}`],
    );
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
  const lost = changed.filter((shard) => after.leaders[shard] === '-').length;
  const gained = changed.length - lost;
  const words: Change[] = [];
  if (lost > 0 && observer !== undefined)
    words.push(['warn', `${observer} knows no leader for ${plural(lost, 'shard')}`]);
  else if (lost > 0) words.push(['warn', lost === 1 ? 'a shard lost its leader' : `${lost} shards lost their leader`]);
  if (gained === 1)
    words.push(['ok', `shard ${changed.find((shard) => after.leaders[shard] !== '-')} has a new leader`]);
  else if (gained > 0) words.push(['ok', `${gained} shards have a new leader`]);
  return words;
}
