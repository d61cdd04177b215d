/**
 * Maps each group to its WAL, its worker and its preferred leader. The WAL must be the same in every process and in
 * every release.
 *
 *   group ─ mod logs ─▶ log ─ mod workers ─▶ worker
 * @hot
 */

import type { MachineIdentity } from '../../api/machine-identity.ts';
import type { Routing } from '../../api/routing.ts';
import { KV_MACHINES } from '../../api/state-machine.ts';
import type { GroupId, MemberIndex } from '../../base/types.ts';
import { type CommonConfig, planLayout, requestedWorkers } from '../../config/index.ts';

export function routingOf(
  { shards, machine }: Pick<CommonConfig, 'shards' | 'machine'>,
  byTag: boolean,
  kind?: MachineIdentity['kind'],
): Routing {
  const isKvBeside = !KV_MACHINES.includes(machine);
  if (kind === 'partitioned') return { shards, byTag, isKvBeside, isStoreBacked: true, isPartitioned: true };
  return kind === 'store' ? { shards, byTag, isKvBeside, isStoreBacked: true } : { shards, byTag, isKvBeside };
}

/**
 * How a replica's groups are spread over WALs and threads. `logs` is the number of WALs in the data directory, which
 * only resharding changes. `workers` is the number of worker threads that currently host those WALs.
 */
export interface Hosting {
  logs: number;
  workers: number;
}

/**
 * The members of every group, and which of them run in this process: all for an in-process cluster, or one for a node.
 */
export interface Topology extends Hosting {
  /** Node ids by member index. 0 marks an unused index. */
  nodeIds: readonly number[];
  /** The member index of each local replica. */
  hosted: readonly MemberIndex[];
  /** The voting members, which may lead. Defaults to all members. */
  voters?: readonly MemberIndex[];
  /** The ids of the nodes that the settings prefer as leaders. */
  preferredNodes?: readonly number[] | undefined;
  /** The bit mask of the voters that are far from a quorum. `LeaderPlacement` keeps it up to date. */
  distant?: number;
  /**
   * True if this process is one node of a networked cluster, even if it is currently the only member. It is not set for
   * an in-process cluster.
   */
  isNode?: boolean;
}

/**
 * True if all members run in this process, in which case calls go directly to the leader's worker. Otherwise calls go
 * to the local replica, which forwards them to the leader.
 */
export function isWhole({ nodeIds, hosted, isNode }: Topology): boolean {
  return isNode !== true && hosted.length === nodeIds.length;
}

/**
 * Returns the number of the WAL that stores a group's records. It never changes, because the number of WALs is fixed
 * until resharding replaces them all (rule S15).
 */
export function logOfGroup(groupId: GroupId, logs: number): number {
  return groupId % logs;
}

/** Returns the index of the worker that hosts a WAL. It can differ after a restart with another number of workers. */
export function workerOfLog(log: number, workers: number): number {
  return log % workers;
}

/** Returns the worker that hosts a group. It is the same in every replica of a process. */
export function workerOfGroup(groupId: GroupId, { logs, workers }: Hosting): number {
  return workerOfLog(logOfGroup(groupId, logs), workers);
}

/** Returns the numbers of the logs that a worker hosts. */
export function logsOfWorker(worker: number, logs: number, workers: number): number[] {
  return Array.from({ length: logs }, (_, log) => log).filter((log) => workerOfLog(log, workers) === worker);
}

/** Returns the groups whose records are stored in a log. */
export function groupsOfLog(log: number, logs: number, shards: number): GroupId[] {
  return Array.from({ length: shards }, (_, group) => group).filter((group) => logOfGroup(group, logs) === log);
}

/** With more shards, the failure of a node that led them all would take noticeably longer to overcome. */
const ONE_LEADER_SHARDS_MAX = 16;

type Members = Pick<Topology, 'nodeIds' | 'voters' | 'preferredNodes' | 'distant'>;

/** True if one member leads all shards, except under a load at which spreading them is faster. */
export function hasOneLeader(shards: number, { preferredNodes }: Members): boolean {
  return preferredNodes === undefined && shards <= ONE_LEADER_SHARDS_MAX;
}

/** Returns the voter with the lowest member index. */
export function firstVoter({ voters }: Members): MemberIndex {
  return lowest(voters);
}

function lowest(voters: Members['voters']): MemberIndex {
  return voters === undefined ? 0 : Math.min.apply(undefined, voters as MemberIndex[]);
}

/** Returns the voters that are not distant, or all voters if each one is. */
function nearVoters({ voters, distant = 0 }: Members): Members['voters'] {
  if (voters === undefined || distant === 0) return voters;
  // reason: this runs only when leaders are placed or the status is read.
  const near = voters.filter((member) => (distant & (1 << member)) === 0);
  return near.length > 0 ? near : voters;
}

/** Returns the member that should lead a group when all members are healthy. */
export function preferredMember(groupId: GroupId, shards: number, members: Members): MemberIndex {
  return hasOneLeader(shards, members) ? lowest(nearVoters(members)) : spreadMember(groupId, members);
}

/**
 * Returns the member that should lead a group if the leaders are spread. The groups are assigned round-robin to
 * `preferredNodes`, skipping nodes that do not vote. If no preferred node votes, the groups are assigned round-robin to
 * the voters that are not distant.
 */
export function spreadMember(groupId: GroupId, members: Members): MemberIndex {
  const { nodeIds, voters, preferredNodes = [] } = members;
  const count = preferredNodes.length;
  for (let i = 0; i < count; i++) {
    const member = nodeIds.indexOf(preferredNodes[(groupId + i) % count]);
    if (member >= 0 && voters?.includes(member) !== false) return member;
  }
  const near = nearVoters(members);
  return near === undefined ? groupId % nodeIds.length : (near[groupId % near.length] as MemberIndex);
}

/** Returns the number of workers that the settings request, but at most one per group. */
export function workersAsked(config: CommonConfig): number {
  return requestedWorkers(config);
}

/**
 * Returns the numbers of WALs and workers to use. `logs` is the directory's number of WALs, or 0 if there is no
 * directory yet, in which case each worker gets one WAL. There are never more workers than WALs, because the extra
 * workers would have nothing to do.
 */
export function hostingOf(config: CommonConfig, logs: number): Hosting {
  // reason: this runs once, at startup.
  const plan = planLayout(config, logs === 0 ? undefined : { shards: config.shards, logs });
  // reason: this runs once, at startup.
  for (const { fields, text } of plan.warnings) {
    if (config.logger === undefined) process.emitWarning(text, 'SynodWarning');
    else config.logger.warn(fields, text);
  }
  return { logs: logs || plan.logs, workers: plan.workers };
}
