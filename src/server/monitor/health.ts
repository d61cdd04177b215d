/**
 * Summarizes a cluster's health in one sentence: whether it serves, which members are missing, and how many more may
 * fail. The dashboard, `synod top`, `synod status` and the alerts all use this assessment, so they agree.
 */

import type { LogState, MemberOverview, Problem, Verdict } from '../../api/status/overview.ts';
import { expiryProblems, fileProblems } from './credential-health.ts';
import { describeFaults, joined, replicaProblems } from './faults.ts';
import { findRemedy, REFUSED } from './refusal-remedies.ts';

export interface HealthInput {
  kind: 'node' | 'replica';
  nodes: readonly MemberOverview[];
  /** The number of shards without a leader. */
  leaderless: number;
  shards: number;
  /** True while the cluster is starting, which ends when it has served all shards or a time limit has passed. */
  isStarting: boolean;
  /** True if the reporting node is no longer a member. */
  isRemoved?: boolean;
  /** The name of the reporting node. */
  name?: string | undefined;
  /** True if the cluster has continued without the data directory of the reporting node. */
  isExcluded?: boolean;
  /** True if the reporting node has paused its calls for resharding. */
  isPaused?: boolean;
  /** True if the reporting node has just started, and has yet to reach some member for the first time. */
  isConnecting?: boolean;
  /** False if the reporting node's log is in memory or on a volatile file system. */
  durable?: boolean;
  /** The current time in milliseconds since 1970. */
  at: number;
}

/** Matches the problem of a member that is not connected, which is no news during a start. */
const ABSENT = / is (?:down|unreachable)$/;

const countAway = (nodes: readonly MemberOverview[]): number =>
  nodes.filter(({ state, isNonVoting }) => state === 'down' && isNonVoting !== true).length;

/** True if the voters that a node can reach are no majority. It then cannot tell whether the others are down. */
export function isCutOff(kind: HealthInput['kind'], nodes: readonly MemberOverview[]): boolean {
  const voters = nodes.filter(({ isNonVoting }) => isNonVoting !== true).length;
  return kind === 'node' && countAway(nodes) > voters - majorityOf(nodes);
}

/**
 * Marks each absent node as unreachable, unless a majority of the voters reports that it has no link to it. One node's
 * missing link may be its own fault, as after a pause of its process.
 */
export function markUnreachable(kind: HealthInput['kind'], nodes: readonly MemberOverview[]): MemberOverview[] {
  const witnesses = nodes.filter(
    ({ state, isHeard, isNonVoting }) => state !== 'down' && isHeard && isNonVoting !== true,
  );
  return nodes.map((node, index) => {
    const isConfirmed = witnesses.filter(({ unlinked }) => unlinked.includes(index)).length >= majorityOf(nodes);
    return kind === 'node' && node.state === 'down' && !isConfirmed ? { ...node, isUnreachable: true } : node;
  });
}

export function assessHealth(cluster: HealthInput): Verdict {
  const { nodes, kind, leaderless, shards, at } = cluster;
  const voting = nodes.filter(isVoting).length;
  const needed = majorityOf(nodes);
  const own = describeOwnState(cluster);
  if (own !== undefined) return { ...own, voting, needed, problems: [] };
  const ofFiles = nodes.flatMap((node) => fileProblems(node, whereOf(node)));
  const endings = nodes.flatMap((node) => expiryProblems(node, whereOf(node), at));
  endings.sort((left, right) => left.since - right.since);
  const faults = describeFaults(nodes);
  const mayStart = faults.length === 0 && !hasLostMajority(nodes);
  const isStarting = cluster.isStarting && mayStart;
  const isApart = isCutOff(kind, nodes);
  const ofMembers = nodes.flatMap((node) => problemsOf(node, isApart || node.isUnreachable === true));
  const problems = [...ofMembers, ...findBrokenLinks(nodes), ...ofFiles, ...endings];
  problems.sort((left, right) => right.since - left.since);
  const say = (level: Verdict['level'], headline: string, text: string): Verdict => ({
    level: level === 'ok' && ofFiles.length > 0 ? 'warn' : level,
    title: [headline, ...faults, ...ofFiles.map(({ what }) => what)].join(', '),
    text,
    voting,
    needed,
    problems: level === 'wait' ? problems.filter(({ what }) => !ABSENT.test(what)) : problems,
  });

  const absent = joined(nodes.filter(({ state }) => state === 'down').map(({ name }) => name));
  if (absent !== '' && mayStart && nodes.every(({ state, isNew, isHeard }) => state === 'down' || isNew || !isHeard)) {
    const text =
      'A node with an empty directory, as at a first start, serves only after every member has connected once.';
    return say(isStarting ? 'wait' : 'bad', `Waiting for ${absent}`, text);
  }
  if (absent !== '' && mayStart && (cluster.isConnecting === true || (isStarting && isApart)))
    return say('wait', 'Starting', afterLoss(nodes, `This node has not reached ${absent} yet.`));
  if (isStarting && leaderless > 0) {
    const led = shards - leaderless;
    const text = `${led} of ${shards} shards ${led === 1 ? 'has' : 'have'} a leader. Commands for the others wait.`;
    return say('wait', 'Starting', shards === 1 ? 'The shard has no leader yet, so commands wait.' : text);
  }
  // The members' reports may be a second older than the first elections.
  if (isStarting && voting < needed && nodes.every(({ state }) => state !== 'down'))
    return say('wait', 'Starting', `Every shard has a leader, but too few ${kind}s have reported that they vote.`);
  const advice = nodes.flatMap((node) => (node.state === 'down' ? [] : replicaProblems(node, '')))[0]?.why;
  if (isApart && countAway(nodes) >= needed) {
    const text =
      `This node cannot reach ${absent}, so it cannot serve writes. They may be serving without it, so check them and ` +
      'the network before you restart anything. Stale reads still work here.';
    return say('bad', 'No majority in reach', afterLoss(nodes, text));
  }
  if (voting < needed) {
    // The shards that have not stopped may still have their majority.
    const isPartial = shards > 1 && nodes.filter(isRunningVoter).length >= needed;
    const text = advice === undefined ? withoutQuorum(cluster, needed - voting) : `Writes are blocked. ${advice}`;
    return isPartial ? say('bad', 'Not serving every shard', advice ?? text) : say('bad', 'Not serving', text);
  }
  // A leader may keep its role although the members that it needs ignore it.
  if (nodes.some(({ mismatch }) => mismatch === 'history') && !nodes.some(({ fault }) => fault === 'forked'))
    return say('bad', 'Writes may be blocked', advice ?? '');
  const missing = nodes.filter(({ state }) => state !== 'up' && state !== 'joining').map(({ name }) => name);
  const title = missing.length > 0 ? `Serving without ${joined(missing)}` : 'Serving';
  if (leaderless === shards) {
    // The message says that the members "vote" only if all of them have sent a status report. Without a report, this
    // node knows only that a member is connected.
    const verb = nodes.every((node) => node.isHeard || !isVoting(node)) ? 'vote' : 'are connected';
    const who = voting === 1 ? `the ${kind} votes` : `${voting} ${kind}s ${verb}`;
    return say('bad', 'Not serving', `No shard has a leader, although ${who}.`);
  }
  if (leaderless > 0) {
    const verb = leaderless === 1 ? 'is' : 'are';
    return say('warn', title, `${leaderless} of ${shards} shards ${verb} electing a leader. The others are serving.`);
  }
  const spare = nodes.length === 1 ? `It is the only ${kind}.` : describeFaultTolerance(kind, nodes);
  if (advice !== undefined) return say('warn', title, `${advice} ${spare}`);
  if (missing.length > 0 || faults.length > 0) return say('warn', title, `Every shard has a leader. ${spare}`);
  const problem = describeWorstProblem(nodes, endings[0]);
  if (problem !== undefined) return say('warn', `Serving, ${problem[0]}`, `${problem[1]} ${spare}`);
  const presence = nodes.every(({ isHeard }) => isHeard) ? 'up' : 'connected';
  return say('ok', title, `Every shard has a leader, every ${kind} is ${presence}. ${spare}`);
}

/** Describes a reporting node that cannot judge the cluster, or returns undefined. */
function describeOwnState(cluster: HealthInput): Pick<Verdict, 'level' | 'title' | 'text'> | undefined {
  if (cluster.isRemoved === true) {
    // The others may need its log until every shard has left it.
    const text =
      `The cluster has removed ${cluster.name ?? 'this node'}. Stop it once it logs "its data is no longer needed". ` +
      'Ask a current member about the health of the cluster.';
    return { level: 'warn', title: 'Removed', text };
  }
  if (cluster.isExcluded === true) {
    const text =
      'The cluster has continued without this node, and may lack writes that only this node holds. Replace this node, ' +
      'or let it rejoin with an empty directory.';
    return { level: 'bad', title: 'Excluded', text };
  }
  if (cluster.isPaused !== true) return undefined;
  const text = 'Calls wait while the data is moved. If this lasts, synod status names the members that are awaited.';
  return { level: 'warn', title: 'Paused for resharding', text };
}

/**
 * Describes the worst remaining problem of a cluster whose members are all up and whose shards all have leaders.
 * Returns a suffix for the title and an explanatory sentence, or undefined if there is no problem.
 */
function describeWorstProblem(
  nodes: readonly MemberOverview[],
  ending: Problem | undefined,
): [string, string] | undefined {
  const led = 'Every shard has a leader.';
  const slow = nodes.find(({ log }) => log === 'slow');
  if (slow !== undefined) return [`${slow.name} has a slow disk`, led];
  const joining = nodes.find(({ state }) => state === 'joining');
  if (joining !== undefined)
    return [`${joining.name} is joining`, 'It has just been added, and no write waits for it.'];
  const connecting = nodes.find(({ isConnecting }) => isConnecting);
  if (connecting !== undefined)
    return [`${connecting.name} is starting`, 'It has just started or returned, and is connecting to the others.'];
  const learning = nodes.find(({ votes }) => !votes);
  if (learning !== undefined) {
    const lag = learning.behind ? `It is ${learning.behind.toLocaleString('en-US')} slots behind, and` : 'It';
    const outlook =
      learning.isNonVoting === true && learning.isLearning !== true
        ? 'is a standby, so no write waits for it'
        : `will vote${learning.isLearning || learning.isNew ? '' : ' again'} once it has caught up with the others`;
    const text = [describeLoss([learning]) ?? [], `${lag} ${outlook}.`];
    return [`${learning.name} is catching up`, text.flat().join(' ')];
  }
  const started = nodes.find(({ isCatchingUp }) => isCatchingUp);
  if (started !== undefined)
    return [`${started.name} is catching up`, 'It will be ready once it has applied what it missed.'];
  const apart = nodes.find((node) => unreachablePeers(node, nodes).length > 0);
  if (apart !== undefined) {
    const others = joined(unreachablePeers(apart, nodes).map(({ name }) => name));
    return [`${apart.name} has no link to ${others}`, led];
  }
  return ending === undefined ? undefined : [ending.what, led];
}

/** True if the member has a vote and a usable disk, even if one of its shards has stopped. */
function isRunningVoter({ state, log, votes, isNonVoting, fault }: MemberOverview): boolean {
  const hasVote = votes || fault !== undefined;
  return isNonVoting !== true && state === 'up' && hasVote && log !== 'full' && log !== 'failed';
}

/** True unless the member is known not to count toward a majority in some shard. */
function isVoting(member: MemberOverview): boolean {
  return isRunningVoter(member) && member.fault === undefined;
}

/** Returns why a voting member cannot be relied on to keep every shard's majority, or undefined if it can. */
function doubtAbout({ name, isHeard, isUnsettled, isCatchingUp, log, mismatch }: MemberOverview): string | undefined {
  if (!isHeard) return `${name} has not reported whether it votes`;
  if (isUnsettled === true) return `${name} waits for a leader or a membership change`;
  if (isCatchingUp === true) return `${name} has not caught up`;
  if (log === 'slow') return `the disk of ${name} may have stalled`;
  return mismatch === 'history' ? `${name} ignores another member` : undefined;
}

function majorityOf(nodes: readonly MemberOverview[]): number {
  return Math.floor(nodes.filter(({ isNonVoting }) => isNonVoting !== true).length / 2) + 1;
}

const DISK_REMEDIES: Readonly<Partial<Record<LogState, string>>> = {
  full: 'disk space is freed',
  failed: 'the disk works again and the process is restarted',
};

/** Names the running members whose loss of log records is not yet repaired, if there are any. */
function describeLoss(nodes: readonly MemberOverview[]): string | undefined {
  const names = nodes.filter(({ state, hasLostRecords }) => state !== 'down' && hasLostRecords).map(({ name }) => name);
  if (names.length === 0) return undefined;
  return `The ${names.length === 1 ? `log of ${names[0]} has` : `logs of ${joined(names)} have`} lost records.`;
}

function afterLoss(nodes: readonly MemberOverview[], text: string): string {
  return [describeLoss(nodes) ?? [], text].flat().join(' ');
}

/** True if so many voters have lost log records that the others are no majority, even if all of them are up. */
function hasLostMajority(nodes: readonly MemberOverview[]): boolean {
  const intact = nodes.filter(({ isNonVoting, hasLostRecords }) => isNonVoting !== true && hasLostRecords !== true);
  return intact.length < majorityOf(nodes);
}

function withoutQuorum({ kind, nodes, durable = true }: HealthInput, missing: number): string {
  const voters = nodes.filter(({ isNonVoting }) => isNonVoting !== true);
  const loss = describeLoss(voters);
  if (loss !== undefined && hasLostMajority(nodes))
    return `${loss} Writes are blocked until a majority with intact logs is available. If there is none, acknowledged writes may be lost; follow "A majority is lost" in recovery.md.`;
  const isFull = nodes.some(({ state, log }) => state !== 'down' && log === 'full');
  const advice = isFull ? ' Follow "A disk is full" in recovery.md.' : '';
  const more = missing === 1 ? `one more ${kind} is` : `${missing} more ${kind}s are`;
  // Another member cannot help a sole voter, which would have to log the change first.
  const remedy = voters.length === 1 && voters[0].state === 'up' ? DISK_REMEDIES[voters[0].log] : undefined;
  // A running member without a vote may be an old copy, or of a release that does not report a loss.
  const isIntact = voters.every(({ state, votes }) => state === 'down' || votes);
  const promise = durable && isIntact ? ', and no acknowledged write is lost' : '';
  const text = `Writes are blocked until ${remedy ?? `${more} available`}. Stale reads still work${promise}.${advice}`;
  const reach = isCutOff(kind, nodes) ? 'Half of the voters are unreachable, so check the network too.' : [];
  return [loss ?? [], reach, text].flat().join(' ');
}

/** Says how many members may fail. Operators act on that promise, so it counts only voters about which there is no doubt. */
function describeFaultTolerance(kind: string, nodes: readonly MemberOverview[]): string {
  const voter = nodes.some(({ isNonVoting }) => isNonVoting) ? `voting ${kind}` : kind;
  const needed = majorityOf(nodes);
  const voting = nodes.filter(isVoting);
  if (voting.length === needed) return `No other ${voter} may fail now.`;
  const bridges = findSinglePointsOfFailure(nodes, voting);
  if (bridges.length > 0) return `Writes will block if ${bridges.join(' or ')} fails.`;
  const reliable = voting.filter((member) => doubtAbout(member) === undefined);
  const spare = reliable.length - needed;
  if (spare <= 0 || findSinglePointsOfFailure(nodes, reliable).length > 0)
    return `Stopping a ${voter} could block writes, because ${voting.map(doubtAbout).find(Boolean)}.`;
  // If network links are broken, some combinations of two failed members may cost the quorum. The message then promises
  // to survive only one failure.
  return spare === 1 || findBrokenLinks(nodes).length > 0 || nodes.some(({ isConnecting }) => isConnecting)
    ? `Any one ${voter} may fail.`
    : `Any ${spare} ${voter}s may fail.`;
}

/**
 * Returns the names of the members that are single points of failure because of broken links. If such a member failed,
 * none of the other members in `voting` could reach a majority.
 */
function findSinglePointsOfFailure(nodes: readonly MemberOverview[], voting: readonly MemberOverview[]): string[] {
  const needed = majorityOf(nodes);
  const reaches = (one: MemberOverview, other: MemberOverview): boolean =>
    !one.unlinked.includes(nodes.indexOf(other)) && !other.unlinked.includes(nodes.indexOf(one));
  const isBridge = (gone: MemberOverview): boolean => {
    const left = voting.filter((member) => member !== gone);
    return !left.some((leader) => left.filter((other) => other === leader || reaches(leader, other)).length >= needed);
  };
  return voting.filter(isBridge).map(({ name }) => name);
}

const whereOf = ({ address }: MemberOverview): string =>
  address === '' ? 'in this process' : `on ${address.replace(/:\d+$/, '')}`;

/**
 * Returns a shell command that checks whether the member is listening. No start command can be suggested, because the
 * member may be embedded in an application.
 */
function probeCommand({ address }: MemberOverview): string {
  return address === '' ? 'synod status' : `nc -vz ${address.replace(/:(\d+)$/, ' $1')}`;
}

function problemsOf(member: MemberOverview, isApart: boolean): Problem[] {
  const { name, state, log, since } = member;
  const where = whereOf(member);
  if (state === 'down' && member.refusal !== undefined) {
    const advice = [findRemedy(member.refusal) ?? [], 'The logs of both nodes have the details.'].flat().join(' ');
    const why = `The last handshake failed: ${member.refusal}. ${advice}`;
    return [{ level: 'bad', since, what: `${name} ${REFUSED}`, why, where, command: 'synod status' }];
  }
  if (state === 'down') {
    const why = isApart
      ? 'It may be running, and even serving with others. Check the network, and ask it with synod status.'
      : 'If its process has stopped, start it again, and it will catch up automatically. Otherwise check the network.';
    const what = `${name} is ${isApart ? 'unreachable' : 'down'}`;
    return [{ level: 'bad', since, what, why, where: isApart ? 'on this host' : where, command: probeCommand(member) }];
  }
  const advice = LOG_ADVICE[log];
  const disk = advice === undefined ? [] : [{ ...advice, since, what: `${name}: disk ${log}`, where }];
  return [...replicaProblems(member, where), ...disk];
}

/** Returns the members that are running, but to which the given member has no network link. */
function unreachablePeers(member: MemberOverview, nodes: readonly MemberOverview[]): MemberOverview[] {
  const isSettled = (node?: MemberOverview): boolean => node?.state === 'up' && node.isConnecting !== true;
  return isSettled(member) ? member.unlinked.map((other) => nodes[other]).filter(isSettled) : [];
}

/** Returns one problem for each broken network link between two running members, even if both of them report it. */
function findBrokenLinks(nodes: readonly MemberOverview[]): Problem[] {
  return nodes.flatMap((node, index) =>
    unreachablePeers(node, nodes).flatMap((other): Problem[] => {
      const place = nodes.indexOf(other);
      if (other.unlinked.includes(index) && place < index) return [];
      return [
        {
          level: 'warn',
          since: Math.max(node.since, other.since),
          what: `${node.name} has no link to ${other.name}`,
          why: 'Both are up, and other members relay their traffic. Check the network between them.',
          where: whereOf(node),
          command: probeCommand(other),
        },
      ];
    }),
  );
}

const LOG_ADVICE: Readonly<Partial<Record<LogState, Pick<Problem, 'level' | 'why' | 'command'>>>> = {
  full: {
    level: 'warn',
    why:
      'It rejects commands and has transferred its leaderships, but still serves reads. Free some disk space; no ' +
      'restart is needed.',
    command: 'df -h .',
  },
  slow: {
    level: 'warn',
    why:
      'Its log flushes are much slower than those of the others, so it has transferred its leaderships. Check ' +
      'the disk.',
    command: 'iostat -x 1 5',
  },
  failed: {
    level: 'bad',
    why: 'A write or fsync failed, so its log rejects all writes. Check the disk, then restart the process.',
    command: 'dmesg | tail',
  },
};
