/**
 * Which worker runs a group, and who should lead it. Pure functions, the same in every process and release.
 *
 *   group ─ mod logs ─▶ log ─ mod workers ─▶ worker
 *
 * @hot
 */

import type { Routing } from '../../api/routing.ts';
import { KV_MACHINES } from '../../api/state-machine.ts';
import type { GroupId, MemberIndex } from '../../base/types.ts';
import type { CommonConfig } from '../../config/index.ts';

export function routingOf({ shards, machine }: Pick<CommonConfig, 'shards' | 'machine'>, byTag: boolean): Routing {
  return { shards, byTag, isKvBeside: !KV_MACHINES.includes(machine) };
}

/** How many logs a replica's directory has, for ever, and how many workers host them in this start. */
export interface Hosting {
  logs: number;
  workers: number;
}

/** Who the members of every group are, and which of them live in this process: all of them (a cluster), or one (a node of several). */
export interface Topology extends Hosting {
  /** Ids of the members' nodes, by member index; 0 = a free place. */
  nodeIds: readonly number[];
  /** Member index of each replica here. */
  hosted: readonly MemberIndex[];
  /** Those that may lead; all members where nothing is said. */
  voters?: readonly MemberIndex[];
  /** Ids of the nodes that the settings want to lead. */
  preferredNodes?: readonly number[] | undefined;
  /** One node, whose cluster may get further ones. */
  isNode?: boolean;
}

/** Nobody is elsewhere: lanes follow the leader. Otherwise they stay here, and the replica here forwards. */
export function isWhole({ nodeIds, hosted, isNode }: Topology): boolean {
  return isNode !== true && hosted.length === nodeIds.length;
}

/** The log that holds a group, for ever: logs are as many as the directory was made with (S15). */
export function logOfGroup(groupId: GroupId, logs: number): number {
  return groupId % logs;
}

/** The worker that hosts a log in this start. */
export function workerOfLog(log: number, workers: number): number {
  return log % workers;
}

/** The worker that hosts a group: the same in every replica of a process. */
export function workerOfGroup(groupId: GroupId, { logs, workers }: Hosting): number {
  return workerOfLog(logOfGroup(groupId, logs), workers);
}

/** Numbers of the logs that a worker hosts. */
export function logsOfWorker(worker: number, logs: number, workers: number): number[] {
  return Array.from({ length: logs }, (_, log) => log).filter((log) => workerOfLog(log, workers) === worker);
}

/** Groups whose records stand in a log. */
export function groupsOfLog(log: number, logs: number, shards: number): GroupId[] {
  return Array.from({ length: shards }, (_, group) => group).filter((group) => logOfGroup(group, logs) === log);
}

/** The member that should lead when all are healthy: the group's own preferred node, or the next one that votes; without any, leaders spread over those that vote. */
export function preferredMember(
  groupId: GroupId,
  { nodeIds, voters, preferredNodes = [] }: Pick<Topology, 'nodeIds' | 'voters' | 'preferredNodes'>,
): MemberIndex {
  const count = preferredNodes.length;
  for (let i = 0; i < count; i++) {
    const member = nodeIds.indexOf(preferredNodes[(groupId + i) % count]);
    if (member >= 0 && voters?.includes(member) !== false) return member;
  }
  return voters === undefined ? groupId % nodeIds.length : (voters[groupId % voters.length] as MemberIndex);
}

/** Workers that the settings ask for: at most one per group. */
export function workersAsked({ workers, shards }: CommonConfig): number {
  return workers === 'per-group' ? shards : Math.min(workers, shards);
}

/** `logs` of the directory, 0 where there is none: then every worker has one. A worker without a log would have nothing to do. */
export function hostingOf(config: CommonConfig, logs: number): Hosting {
  const asked = workersAsked(config);
  if (logs === 0) return { logs: asked, workers: asked };
  if (asked > logs) {
    const text = 'the number of logs was fixed when the directory was made: more workers than that have nothing to do';
    config.logger?.warn({ logs, workers: asked }, text);
  }
  return { logs, workers: Math.min(asked, logs) };
}
