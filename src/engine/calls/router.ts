/**
 * Which replica here serves the lanes of each group, and who leads it. Looks at status blocks only: no messages.
 *
 *   all members here    lanes go to the leader's worker, anew for each leadership
 *   one of several      lanes stay with the replica here, anew for each life of its worker; it forwards to whoever leads
 */
import { popcount } from '../../base/bits.ts';
import { SynodError } from '../../base/errors.ts';
import type { GroupId, MemberIndex } from '../../base/types.ts';
import { mayGrow } from '../../machine/kv/protocol/encode.ts';
import {
  CLIENT_NEWS_WORD,
  GROUP_ERROR_INVARIANT,
  GROUP_ERROR_LOG,
  GROUP_ERROR_MACHINE,
  GROUP_ERROR_NONDETERMINISTIC,
  LANE_READS_SESSION,
  LANE_READS_STALE,
  LANE_WRITES,
  LOG_FULL,
  ROLE_LEADER,
  ROLE_REMOVED,
} from '../../platform/memory/layout.ts';
import { StatusReader } from '../../platform/memory/status-block.ts';
import type { WorkerSlot } from '../workers/supervisor.ts';
import { isWhole, type Topology } from '../workers/topology.ts';
import type { LaneClient } from './lane-client.ts';

/** What the router reports, and what it may ask. Members are named by their index, replicas by their place in this process. */
export interface RouterHost {
  onLeader(group: GroupId, member: MemberIndex): void;
  /** A replica's part of a group stopped; `error` names member and slot. */
  onGroupError(group: GroupId, member: MemberIndex, error: SynodError): void;
  /** The node is no member of the group any more. */
  onRemoved?(group: GroupId): void;
  slot(replica: number, group: GroupId): Pick<WorkerSlot, 'isUp' | 'epoch'> & Partial<Pick<WorkerSlot, 'post'>>;
}

interface GroupView {
  /** By replica. */
  statuses: StatusReader[];
  lanes: LaneClient[];
  /** Member index of the believed leader, -1 while none is known. */
  leader: MemberIndex;
  /** Replica that the lanes are routed to, -1 while there is none, and the serial of that route. */
  server: number;
  serial: number;
  /** Bit mask of replicas whose error was reported. */
  stopped: number;
  /** A replica here has hardly any memory left for the state. */
  isStateFull: boolean;
  /** Set once too few replicas go on. */
  failure: SynodError | undefined;
  /** The replica here is no member any more, and never will be. */
  isRemoved: boolean;
}

export interface RouterMemory {
  /** Blocks by replica and group. */
  status: readonly (readonly SharedArrayBuffer[])[];
  /** With the count of what is new in the status blocks; without it they are always looked at. */
  clientDoorbell?: SharedArrayBuffer | undefined;
}

/** Looks that may be left out while nothing is said to be new: what is never said is seen all the same. */
const LOOKS_LEFT_OUT = 50;
/** Such a look takes so many groups, in turns. */
const GROUPS_PER_LOOK = 64;

export class Router {
  readonly #groups: GroupView[];
  readonly #host: RouterHost;
  readonly #hosted: readonly MemberIndex[];
  readonly #isWhole: boolean;
  readonly #news: Int32Array | undefined;
  readonly #workers: number;
  /** What was new at the last look, and looks left out since. */
  #seen = -1;
  #leftOut = 0;
  #roundAt = 0;
  /** Of the replicas here: without them nobody answers. */
  readonly #quorum: number;

  constructor({ status, clientDoorbell }: RouterMemory, host: RouterHost, topology: Topology) {
    this.#host = host;
    this.#news = clientDoorbell === undefined ? undefined : new Int32Array(clientDoorbell);
    this.#workers = topology.workers;
    this.#hosted = topology.hosted;
    this.#isWhole = isWhole(topology);
    this.#quorum = Math.floor(status.length / 2) + 1;
    this.#groups = (status[0] ?? []).map((_, group) => ({
      statuses: status.map((replica) => new StatusReader(replica[group])),
      lanes: [],
      leader: -1,
      server: -1,
      serial: 0,
      stopped: 0,
      isStateFull: false,
      failure: undefined,
      isRemoved: false,
    }));
  }

  addLane(lane: LaneClient): void {
    const view = this.#groups[lane.shard];
    view.lanes.push(lane);
    if (view.server >= 0) lane.route(view.server, view.serial);
  }

  removeLane(lane: LaneClient): void {
    const { lanes } = this.#groups[lane.shard];
    const at = lanes.indexOf(lane);
    if (at >= 0) lanes.splice(at, 1);
    lane.unroute();
  }

  lanesOf(group: GroupId): readonly LaneClient[] {
    return this.#groups[group].lanes;
  }

  leaderOf(group: GroupId): MemberIndex {
    return this.#groups[group].leader;
  }

  /** Why the group serves no more lanes of that kind here, if it does not. A node that was removed still tells what it has applied. */
  failureOf(group: GroupId, kind = LANE_READS_STALE): SynodError | undefined {
    const { failure, isRemoved } = this.#groups[group];
    if (failure !== undefined || !isRemoved || kind === LANE_READS_STALE || kind === LANE_READS_SESSION) return failure;
    return new SynodError(
      'ERR_SYNOD_NO_LEADER',
      `This node was removed from the cluster, and has no part in shard ${group} any more: call a node that is a member.`,
    );
  }

  /**
   * Why the group takes no commands for now, reads excepted. Replies come from the replica that serves the lanes, which can follow no further
   * without room: whoever leads, a command sent from here would not be answered.
   */
  refusalOf(group: GroupId): SynodError | undefined {
    const { server, statuses } = this.#groups[group];
    if (server < 0 || statuses[server].logState !== LOG_FULL) return undefined;
    const others = this.#isWhole ? ', and no replica with space leads' : ' at this node; other nodes may take commands';
    return new SynodError(
      'ERR_SYNOD_DISK_FULL',
      `The log of shard ${group} finds no space${others}: free some, then try again. Nothing was done.`,
    );
  }

  /** Why a call is not taken, if it is not. Where only room is missing reads go on. */
  refusalFor(group: GroupId, kind: number, command?: Uint8Array): SynodError | undefined {
    const failure = this.failureOf(group, kind);
    if (failure !== undefined || kind !== LANE_WRITES) return failure;
    return this.refusalOf(group) ?? this.growthRefusalOf(group, command);
  }

  /** Why the group takes no command that may add to its state: any replica here that has no memory left would stop at it. */
  growthRefusalOf(group: GroupId, command?: Uint8Array): SynodError | undefined {
    if (!this.#groups[group].isStateFull || (command !== undefined && !mayGrow(command))) return undefined;
    return new SynodError(
      'ERR_SYNOD_STATE_FULL',
      `Shard ${group} has used up nearly all memory that a kv machine can have (8 GiB): delete keys, then restart the replicas one after the other, which gives the room back. Nothing was done.`,
    );
  }

  statusOf(group: GroupId, replica: number): StatusReader {
    return this.#groups[group].statuses[replica];
  }

  /** Looks at every group where anything may have changed, and else now and then at some; returns how many routes did. */
  check(): number {
    const { length } = this.#groups;
    if (this.#isNew()) return this.#look(0, length);
    this.#leftOut += 1;
    if (this.#leftOut <= LOOKS_LEFT_OUT) return 0;
    const from = this.#roundAt < length ? this.#roundAt : 0;
    this.#roundAt = Math.min(length, from + GROUPS_PER_LOOK);
    return this.#look(from, this.#roundAt);
  }

  #look(from: GroupId, end: GroupId): number {
    this.#leftOut = 0;
    let changed = 0;
    for (let group = from; group < end; group++) {
      const view = this.#groups[group];
      this.#checkErrors(group, view);
      view.isStateFull = isAnyStateFull(view.statuses);
      changed += this.#isWhole ? this.#followLeader(group, view) : this.#stayHere(group, view);
    }
    return changed;
  }

  #isNew(): boolean {
    if (this.#news === undefined) return true;
    let seen = Atomics.load(this.#news, CLIENT_NEWS_WORD);
    for (let replica = 0; replica < this.#hosted.length; replica++) {
      for (let worker = 0; worker < this.#workers; worker++) {
        // The group of a worker's number is one of its own.
        const { isUp, epoch } = this.#host.slot(replica, worker);
        seen += 2 * epoch + (isUp ? 1 : 0);
      }
    }
    const isNew = seen !== this.#seen;
    this.#seen = seen;
    return isNew;
  }

  #followLeader(group: GroupId, view: GroupView): number {
    let leader = -1;
    let best = -1;
    for (let replica = 0; replica < view.statuses.length; replica++) {
      const status = view.statuses[replica];
      if (status.role !== ROLE_LEADER || !this.#host.slot(replica, group).isUp) continue;
      if (status.ballot > best) {
        best = status.ballot;
        leader = replica;
      }
    }
    const changed = this.#route(view, leader, leader < 0 ? 0 : view.statuses[leader].leadership);
    if (leader < 0 && view.leader >= 0) this.#stir(group);
    view.leader = leader;
    if (changed > 0 && leader >= 0) this.#host.onLeader(group, leader);
    return changed;
  }

  /** Nobody leads, and no lane leads to the others, which may rest. */
  #stir(group: GroupId): void {
    for (let replica = 0; replica < this.#hosted.length; replica++)
      this.#host.slot(replica, group).post?.({ kind: 'stir', groupId: group });
  }

  #stayHere(group: GroupId, view: GroupView): number {
    const { isUp, epoch } = this.#host.slot(0, group);
    const changed = this.#route(view, isUp ? 0 : -1, isUp ? epoch : 0);
    const { role, leaderHint } = view.statuses[0];
    if (role === ROLE_REMOVED && !view.isRemoved) {
      view.isRemoved = true;
      this.#host.onRemoved?.(group);
    }
    const leader = !isUp ? -1 : role === ROLE_LEADER ? this.#hosted[0] : leaderHint;
    if (leader === view.leader) return changed;
    view.leader = leader;
    if (leader >= 0) this.#host.onLeader(group, leader);
    return changed;
  }

  /** Returns 1 where the route is another. */
  #route(view: GroupView, server: number, serial: number): number {
    if (server === view.server && serial === view.serial) return 0;
    view.server = server;
    view.serial = serial;
    for (const lane of view.lanes) {
      if (server < 0) lane.unroute();
      else lane.route(server, serial);
    }
    return 1;
  }

  #checkErrors(group: GroupId, view: GroupView): void {
    for (let replica = 0; replica < view.statuses.length; replica++) {
      const status = view.statuses[replica];
      if (status.error === 0 || ((view.stopped >>> replica) & 1) === 1) continue;
      view.stopped |= 1 << replica;
      const member = this.#hosted[replica];
      const error = describeError(group, member, status);
      if (this.#isFatal(view, member, status)) view.failure = error;
      this.#host.onGroupError(group, member, error);
    }
  }

  /** A group fails as a whole when the replies of its leader deviate, or when too few replicas go on here. */
  #isFatal(view: GroupView, member: MemberIndex, status: StatusReader): boolean {
    if (status.error === GROUP_ERROR_NONDETERMINISTIC && member === view.leader) return true;
    return !this.#hasQuorum(view);
  }

  #hasQuorum(view: GroupView): boolean {
    return view.statuses.length - popcount(view.stopped) >= this.#quorum;
  }

  /** A replacement worker has cleared its status: its error, if it has one again, is a new one. */
  forget(replica: number, group: GroupId): void {
    const view = this.#groups[group];
    view.stopped &= ~(1 << replica);
    if (this.#hasQuorum(view)) view.failure = undefined;
  }
}

function isAnyStateFull(statuses: readonly StatusReader[]): boolean {
  for (let replica = 0; replica < statuses.length; replica++) if (statuses[replica].isStateFull) return true;
  return false;
}

/** What a group's error means, for people. */
export function describeError(group: GroupId, replica: MemberIndex, status: StatusReader): SynodError {
  const where = `shard ${group}, replica ${replica}, slot ${status.errorSlot}`;
  switch (status.error) {
    case GROUP_ERROR_MACHINE:
      return new SynodError(
        'ERR_SYNOD_MACHINE_FAILED',
        `The state machine threw (${where}): mend the machine, then reopen. Until then the log that it shares with other shards only grows.\n${status.failureDetails}`,
      );
    case GROUP_ERROR_NONDETERMINISTIC: {
      const culprit = `shard ${group}, replica ${status.errorMember}, at or below slot ${status.errorSlot}`;
      return new SynodError(
        'ERR_SYNOD_NONDETERMINISTIC',
        `Replies of the replicas differ (${culprit}): remove clocks, randomness and I/O from apply.`,
      );
    }
    case GROUP_ERROR_LOG:
      return new SynodError(
        'ERR_SYNOD_LOG_FAILED',
        `The log cannot be written (${where}): check the medium. The replica comes back by itself, or where its log stays 'failed' in status(), once this process is restarted.`,
      );
    case GROUP_ERROR_INVARIANT:
      return new SynodError(
        'ERR_SYNOD_INVARIANT',
        `An invariant does not hold (${where}): the replica stopped to protect its state; report this.`,
      );
    default:
      return new SynodError('ERR_SYNOD_INVARIANT', `Unknown error ${status.error} (${where}).`);
  }
}
