/**
 * Describes the changes between two observations of a cluster. Similar events are merged: '21 shards have a new
 * leader'.
 */
import type { HappenedEvent, MemberOverview } from '../../api/status/overview.ts';

export interface Seen {
  at: number;
  leaders: string;
  nodes: readonly MemberOverview[];
}

export function changesBetween(before: Seen, after: Seen): HappenedEvent[] {
  const note = (level: HappenedEvent['level'], text: string): HappenedEvent => ({ at: after.at, text, level });
  return [
    ...after.nodes.flatMap((node, index) =>
      memberChanges(before.nodes[index], node).map(([level, text]) => note(level, text)),
    ),
    ...linkChanges(before.nodes, after.nodes).map(([level, text]) => note(level, text)),
    ...leaderChanges(before.leaders, after.leaders).map(([level, text]) => note(level, text)),
  ];
}

type Change = [HappenedEvent['level'], string];

function memberChanges(before: MemberOverview | undefined, now: MemberOverview): Change[] {
  if (before === undefined) return [];
  const words: Change[] = [];
  if (before.state !== now.state) words.push([now.state === 'down' ? 'bad' : 'ok', `${now.name} is ${now.state}`]);
  if (before.log !== now.log) {
    words.push(
      now.log === 'sound' ? ['ok', `${now.name}: disk is healthy again`] : ['warn', `${now.name}: disk ${now.log}`],
    );
  }
  if (before.votes !== now.votes)
    words.push([
      now.votes ? 'ok' : 'warn',
      `${now.name} ${now.votes ? 'votes again' : 'is catching up and does not vote'}`,
    ]);
  if (now.restarts > before.restarts) words.push(['warn', `${now.name}: a worker restarted`]);
  return words;
}

/**
 * Describes the network links that broke or recovered between members that are up. Each link is described once, even if
 * both of its ends report the change.
 */
function linkChanges(before: readonly MemberOverview[], now: readonly MemberOverview[]): Change[] {
  const isCut = (nodes: readonly MemberOverview[], one: number, other: number): boolean =>
    nodes[one]?.unlinked.includes(other) === true || nodes[other]?.unlinked.includes(one) === true;
  const isUp = (place: number): boolean => now[place]?.state === 'up' && before[place]?.state === 'up';
  return now.flatMap((node, one) =>
    now.flatMap((partner, other): Change[] => {
      if (other <= one || !isUp(one) || !isUp(other) || isCut(before, one, other) === isCut(now, one, other)) return [];
      const words = `${node.name} and ${partner.name}`;
      return [isCut(now, one, other) ? ['warn', `${words} lost their link`] : ['ok', `${words} are connected again`]];
    }),
  );
}

function leaderChanges(before: string, now: string): Change[] {
  let gained = 0;
  let lost = 0;
  let shard = -1;
  for (let index = 0; index < now.length; index += 1) {
    if (before[index] === now[index]) continue;
    shard = index;
    if (now[index] === '-') lost += 1;
    else gained += 1;
  }
  const words: Change[] = [];
  if (lost > 0) words.push(['warn', lost === 1 ? 'a shard lost its leader' : `${lost} shards lost their leader`]);
  if (gained > 0) {
    words.push([
      'ok',
      gained === 1 && lost === 0 ? `shard ${shard} has a new leader` : `${gained} shards have a new leader`,
    ]);
  }
  return words;
}
