/**
 * Tracks the leader of each group and chooses the local replica that serves the group's lanes. Each such assignment is
 * a route. The router reads only the status that replicas write to shared memory.
 *
 *   all members are local   lanes go to the leader's worker, with a new route for each leadership
 *   one node of several     lanes stay with the local replica, which forwards to the leader; each restart of its
 *                           worker creates a new route
 */

import { DIFFERING_WORDS, DIVERGED_WORDS, FORKED_WORDS } from '../../api/status/replica-faults.ts';
import { AT_MEMORY_LIMIT } from '../../api/status/status.ts';
import { popcount } from '../../base/bits.ts';
import { asRetryable, PLEASE_REPORT, SynodError } from '../../base/errors.ts';
import { MEMORY_PERCENT_MAX, VOTING_LAG_SLOTS_MAX } from '../../base/limits.ts';
import { withCause } from '../../base/machine-quotes.ts';
import type { GroupId, MemberIndex } from '../../base/types.ts';
import { OVERFLOW_CAUSE, SEE_SAFE_CODE } from '../../machine/environment/mistakes.ts';
import {
  CLIENT_CHANGE_COUNTER_WORD,
  CLIENT_CLOSING_WORD,
  CLIENT_CUT_OFF_WORD,
  DOORBELL_WORDS,
  DOUBT_DISPUTED,
  DOUBT_NONE,
  GROUP_ERROR_FORKED,
  GROUP_ERROR_INVARIANT,
  GROUP_ERROR_LOG,
  GROUP_ERROR_MACHINE,
  GROUP_ERROR_NONDETERMINISTIC,
  LANE_READS_SESSION,
  LANE_READS_STALE,
  LANE_WRITES,
  LOG_FULL,
  REUSES_ALWAYS,
  REUSES_FOR_KEYS,
  ROLE_FOLLOWER,
  ROLE_LEADER,
  ROLE_REMOVED,
} from '../../rings/layout.ts';
import { ID_RESERVE_SHARE, MemoryGauge } from '../../rings/memory-gauge.ts';
import { StatusReader } from '../../rings/status-block.ts';
import { capacityOf } from '../state-capacity.ts';
import type { WorkerSlot } from '../workers/supervisor.ts';
import { isWhole, type Topology } from '../workers/topology.ts';
import { closed } from './errors.ts';
import type { LaneClient } from './lane-client.ts';
import { budgetExhausted, growthTest, heldByOthers, isForSidecar, shardFull } from './state-full.ts';

/**
 * The router's callbacks. A `member` argument is an index among the group's members, and a `replica` argument is an
 * index among the replicas in this process.
 */
export interface RouterHost {
  onLeader(group: GroupId, member: MemberIndex): void;
  /** A replica has stopped in this group. `error` names the member and the slot. */
  onGroupError(group: GroupId, member: MemberIndex, error: SynodError): void;
  /** Called when this node has been removed from the group's members. */
  onRemoved?(group: GroupId): void;
  slot(replica: number, group: GroupId): Pick<WorkerSlot, 'isUp' | 'epoch'> & Partial<Pick<WorkerSlot, 'post'>>;
}

interface GroupView {
  /** The group's shared-memory status on each replica in this process, indexed by replica. */
  statuses: StatusReader[];
  lanes: LaneClient[];
  /** The member index of the presumed leader, or -1. */
  leader: MemberIndex;
  /**
   * `server` is the index of the local replica that receives the group's calls, or -1 if there is none. `serial`
   * changes when that replica becomes leader again or its worker restarts, so that the calls are routed to it afresh.
   */
  server: number;
  serial: number;
  /** A bit mask of the replicas whose error has been reported. */
  stopped: number;
  /** True if a local replica is close to the largest size of a shard. */
  isStateFull: boolean;
  /** The error with which the group has failed in this process, or undefined while it works. */
  failure: SynodError | undefined;
  /** The error for calls while the local replicas wait for a quorum that agrees with their replies. */
  doubt: SynodError | undefined;
  /** True once the local replica has been permanently removed from the group. */
  isRemoved: boolean;
}

export interface RouterMemory {
  /** The shared-memory status of each local replica, indexed by replica and then by group. */
  status: readonly (readonly SharedArrayBuffer[])[];
  /**
   * Shared memory with a counter that workers increment whenever they change a replica's status. Without this counter,
   * every poll must read the status of all groups.
   */
  clientDoorbell?: SharedArrayBuffer | undefined;
}

/**
 * The number of polls that the router skips while the workers signal no status change. After that many, it checks some
 * groups anyway, so that a missed signal only delays the detection of a new leader.
 */
const POLLS_SKIPPED = 50;
/**
 * The number of groups that are checked in a periodic scan while no change is signaled. Successive scans rotate through
 * all groups.
 */
const GROUPS_PER_SCAN = 64;

export class Router {
  readonly memory: MemoryGauge;
  /** Tells which commands are rejected while the state is full. */
  mayGrow = growthTest(false);
  /** True if the machine's state is a plain value. */
  hasPlainState = false;
  /** Called whenever a command is rejected at the memory limit. */
  onFull: (() => void) | undefined;
  /** True in the handle of a port. Its thread may make a call before it has read that the engine is closing. */
  isInOtherThread = false;
  /** Ends the errors about replicas that have diverged. */
  divergenceRemedy = DIVERGENCE_RUNBOOK;
  /** True in a test cluster, whose errors quote the exception that has stopped a shard. */
  quotesMachine = false;
  readonly #groups: GroupView[];
  readonly #host: RouterHost;
  readonly #hosted: readonly MemberIndex[];
  readonly #isWhole: boolean;
  readonly #topology: Topology;
  readonly #changeCounter: Int32Array | undefined;
  readonly #workers: number;
  /**
   * `#seen` is the value that the workers' status change counter had at the last check. `#skippedPolls` counts the
   * polls since the router last scanned any group.
   */
  #seen = -1;
  #skippedPolls = 0;
  #roundAt = 0;
  /** The number of local replicas that form a majority. If fewer are running, the group cannot answer. */
  readonly #quorum: number;

  constructor({ status, clientDoorbell }: RouterMemory, host: RouterHost, topology: Topology) {
    this.#host = host;
    this.memory = new MemoryGauge(clientDoorbell ?? new SharedArrayBuffer(4 * DOORBELL_WORDS));
    this.#changeCounter = clientDoorbell === undefined ? undefined : new Int32Array(clientDoorbell);
    this.#workers = topology.workers;
    this.#hosted = topology.hosted;
    this.#isWhole = isWhole(topology);
    this.#topology = topology;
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
      doubt: undefined,
      isRemoved: false,
    }));
  }

  addLane(lane: LaneClient): void {
    const view = this.#groups[lane.shard];
    view.lanes.push(lane);
    lane.workerRunOf = (replica) => {
      const { isUp, epoch } = this.#host.slot(replica, lane.shard);
      return isUp ? epoch : 0;
    };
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

  /**
   * Returns the error for calls of `kind` (writes, or reads of one consistency) if the group has failed in this process
   * or the node was removed. A removed node still serves stale and session reads.
   */
  failureOf(group: GroupId, kind = LANE_READS_STALE): SynodError | undefined {
    if (this.isInOtherThread && this.#changeCounter?.[CLIENT_CLOSING_WORD] === 1) return closed();
    const { doubt, failure = doubt, isRemoved } = this.#groups[group];
    if (failure !== undefined || !isRemoved || kind === LANE_READS_STALE || kind === LANE_READS_SESSION) return failure;
    return new SynodError(
      'ERR_SYNOD_NO_LEADER',
      `This node was removed from the cluster and no longer serves shard ${group}. Call a current member.`,
    );
  }

  /**
   * Returns an error if the replica that serves the group's calls has no disk space for its WAL, or for a snapshot that it
   * needs. It cannot apply further commands, and all replies come from it, so a command would get no reply even if another
   * member leads.
   */
  refusalOf(group: GroupId): SynodError | undefined {
    const { server, statuses } = this.#groups[group];
    if (server < 0) return undefined;
    const { lacksSnapshotSpace } = statuses[server];
    if (!lacksSnapshotSpace && statuses[server].logState !== LOG_FULL) return undefined;
    const subject = lacksSnapshotSpace ? `The snapshot that shard ${group} needs` : `The log of shard ${group}`;
    const others = this.#isWhole
      ? ', and no replica with free space leads the shard'
      : ' on this node, although other nodes may accept commands';
    return new SynodError(
      'ERR_SYNOD_DISK_FULL',
      `${subject} has no space${others}. The command had no effect. Free disk space and retry. ` +
        "With durability 'memory', raise memoryLogBytes instead.",
    );
  }

  /** Returns the error that rejects a call, if any. Reads continue if only disk space or memory is lacking. */
  refusalFor(group: GroupId, kind: number, command?: Uint8Array): SynodError | undefined {
    const failure = this.failureOf(group, kind);
    if (failure !== undefined || kind !== LANE_WRITES) return failure;
    return this.refusalOf(group) ?? this.growthRefusalOf(group, command);
  }

  /** Returns an error if the command could enlarge a state that has reached the memory budget or a shard's limit. */
  growthRefusalOf(group: GroupId, command?: Uint8Array): SynodError | undefined {
    const isAtLimit = this.#isAtMemoryLimit(group, command);
    if (!(isAtLimit || this.#groups[group].isStateFull) || (command !== undefined && !this.mayGrow(command)))
      return undefined;
    if (command !== undefined) this.onFull?.();
    if (!isAtLimit) return shardFull(group);
    return this.memory.isFull ? budgetExhausted(this.memory) : heldByOthers(group);
  }

  /** True if `growthRefusalOf` refuses in some shard. The status, the metric and the warning all report this. */
  get isFull(): boolean {
    return this.#groups.some((view, group) => view.isStateFull || this.#isAtMemoryLimit(group));
  }

  /** True if the group's state has also used up the reserve for the records of ids. */
  isOverdrawn(group: GroupId): boolean {
    return this.memory.isOverdrawn || 100 * this.#shareOf(group) > (1 + ID_RESERVE_SHARE) * MEMORY_PERCENT_MAX;
  }

  /** The most that the state can hold within the budget and the limits of its shards, or 0 if nothing limits it. */
  get capacityBytes(): number {
    const { usedBytes, limitBytes } = this.memory;
    const fullestShare = this.#groups.reduce((most, _, group) => Math.max(most, this.#shareOf(group)), 0);
    const stores = this.#groups.length * this.#hosted.length;
    return capacityOf({ usedBytes, limitBytes, stores, fullestShare, isPlain: this.hasPlainState });
  }

  /** The figures of all pagers in this process. `isFull` is true if some scratch file cannot grow. */
  get cold(): StatusReader['cold'] {
    const sum = { reads: 0, readUs: 0, isFull: false };
    // reason: once per status
    for (const { cold } of this.#groups.flatMap(({ statuses }) => statuses)) {
      sum.reads += cold.reads;
      sum.readUs += cold.readUs;
      sum.isFull ||= cold.isFull;
    }
    return sum;
  }

  #shareOf(group: GroupId): number {
    return Math.max(...this.#groups[group].statuses.map(({ memoryShare }) => memoryShare));
  }

  #isAtMemoryLimit(group: GroupId, command?: Uint8Array): boolean {
    if (this.memory.isFull) return true;
    if (!this.memory.isSpent) return false;
    const needed = command !== undefined && isForSidecar(command) ? REUSES_FOR_KEYS : REUSES_ALWAYS;
    const { statuses } = this.#groups[group];
    const stores = this.#groups.length * statuses.length;
    for (const status of statuses)
      if (status.reuses < needed && !this.memory.isSmall(status.storeBytes, stores)) return true;
    return false;
  }

  /** Returns why the group rejects commands, for the status. The text becomes a metric's label, so it has no figures. */
  describeRefusal(group: GroupId): string | undefined {
    const refusal = this.refusalOf(group);
    if (refusal === undefined && this.#isAtMemoryLimit(group)) return AT_MEMORY_LIMIT;
    return (refusal ?? this.growthRefusalOf(group))?.message;
  }

  /** Records whether this node lacks links to a majority, for the routers of all threads. An idle leader would not notice. */
  setCutOff(isCutOff: boolean): void {
    if (this.#changeCounter !== undefined) Atomics.store(this.#changeCounter, CLIENT_CUT_OFF_WORD, Number(isCutOff));
  }

  /** False if this node knows that it could not confirm a command of the group soon. */
  isInTouch(group: GroupId): boolean {
    const { role, leaderHint, slotsBehind } = this.#groups[group].statuses[0];
    const isLed = role === ROLE_LEADER || (role === ROLE_FOLLOWER && leaderHint >= 0);
    return isLed && slotsBehind <= VOTING_LAG_SLOTS_MAX && this.#changeCounter?.[CLIENT_CUT_OFF_WORD] !== 1;
  }

  statusOf(group: GroupId, replica: number): StatusReader {
    return this.#groups[group].statuses[replica];
  }

  /**
   * Checks all groups for new leaders and errors if a change was signaled; otherwise it occasionally checks some of the
   * groups. Returns the number of groups whose serving replica changed.
   */
  check(): number {
    const { length } = this.#groups;
    if (this.#isNew()) return this.#scan(0, length);
    this.#skippedPolls += 1;
    if (this.#skippedPolls <= POLLS_SKIPPED) return 0;
    const from = this.#roundAt < length ? this.#roundAt : 0;
    this.#roundAt = Math.min(length, from + GROUPS_PER_SCAN);
    return this.#scan(from, this.#roundAt);
  }

  #scan(from: GroupId, end: GroupId): number {
    this.#skippedPolls = 0;
    let changed = 0;
    for (let group = from; group < end; group++) {
      const view = this.#groups[group];
      this.#checkErrors(group, view);
      if (!this.#isInDoubt(view)) view.doubt = undefined;
      else view.doubt ??= this.#offerOthers(describeDoubt(group, this.divergenceRemedy));
      view.isStateFull = isAnyStateFull(view.statuses);
      changed += this.#isWhole ? this.#followLeader(group, view) : this.#routeLocally(group, view);
    }
    return changed;
  }

  #isNew(): boolean {
    if (this.#changeCounter === undefined) return true;
    let seen = Atomics.load(this.#changeCounter, CLIENT_CHANGE_COUNTER_WORD);
    for (let replica = 0; replica < this.#hosted.length; replica++) {
      for (let worker = 0; worker < this.#workers; worker++) {
        // `slot` expects a group id, but the worker's index can be passed instead, because worker n always hosts group
        // n.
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
    if (leader < 0 && view.leader >= 0) this.#wakeReplicas(group);
    view.leader = leader;
    if (changed > 0 && leader >= 0) this.#host.onLeader(group, leader);
    return changed;
  }

  /**
   * Wakes the replicas of a group that lost its leader, so that they elect a new one. They may be quiesced, and no
   * command reaches them while there is no leader.
   */
  #wakeReplicas(group: GroupId): void {
    for (let replica = 0; replica < this.#hosted.length; replica++)
      this.#host.slot(replica, group).post?.({ kind: 'wake', groupId: group });
  }

  #routeLocally(group: GroupId, view: GroupView): number {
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

  /**
   * Directs all calls of the group to the local replica `server`, or to no replica if `server` is -1. Returns 1 if this
   * changed the assignment, and otherwise 0.
   */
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
      const error = this.#offerOthers(describeError(group, member, status, this.divergenceRemedy));
      if (this.quotesMachine) error.message = withCause(error);
      if (this.#isFatal(view, member, status)) view.failure = error;
      this.#host.onGroupError(group, member, error);
    }
  }

  /** The other nodes may run other code than one that has diverged or thrown, so a client may repeat its call there. */
  #offerOthers(error: SynodError): SynodError {
    if (this.#isWhole) return error;
    const hasOthers = this.#topology.nodeIds.filter((id) => id !== 0).length > 1;
    const isLocal =
      error.code === 'ERR_SYNOD_NONDETERMINISTIC' || (error.code === 'ERR_SYNOD_MACHINE_FAILED' && hasOthers);
    return isLocal ? asRetryable(error) : error;
  }

  /** In one process, calls go to the leader, which can serve as long as a quorum is free of disputes. */
  #isInDoubt({ statuses }: GroupView): boolean {
    if (!this.#isWhole) return statuses[0].doubt !== DOUBT_NONE;
    let disputed = 0;
    for (let replica = 0; replica < statuses.length; replica++)
      if (statuses[replica].doubt === DOUBT_DISPUTED && statuses[replica].error === 0) disputed += 1;
    return statuses.length - disputed < this.#quorum;
  }

  /**
   * Returns true if a replica's error makes the whole group fail in this process. That is the case if the leader's
   * replies differ from those of the other replicas, or if fewer than a majority of the local replicas are still
   * running.
   */
  #isFatal(view: GroupView, member: MemberIndex, status: StatusReader): boolean {
    if (status.error === GROUP_ERROR_NONDETERMINISTIC && member === view.leader) return true;
    return !this.#hasQuorum(view);
  }

  #hasQuorum(view: GroupView): boolean {
    return view.statuses.length - popcount(view.stopped) >= this.#quorum;
  }

  /** Forgets the error of a replica whose worker was replaced, so that a new error is reported again. */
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

const DIVERGENCE_RUNBOOK = 'Follow "Replicas have diverged" in recovery.md.';

function describeDoubt(group: GroupId, remedy: string): SynodError {
  return new SynodError(
    'ERR_SYNOD_NONDETERMINISTIC',
    `${DIFFERING_WORDS}of shard ${group} differ, and no majority agrees with this one, so it answers no calls. ` +
      `Start all members. ${remedy}`,
  );
}

/** The exception and the command may hold users' data, so only the logger and callers in this process get them. */
function machineDetails({ failureDetails }: StatusReader): Error {
  return Object.assign(new Error(failureDetails), { stack: failureDetails });
}

/** Converts the error code in a replica's shared-memory status to a `SynodError`. */
export function describeError(
  group: GroupId,
  replica: MemberIndex,
  status: StatusReader,
  remedy = DIVERGENCE_RUNBOOK,
): SynodError {
  const where = `shard ${group}, replica ${replica}, slot ${status.errorSlot}`;
  switch (status.error) {
    case GROUP_ERROR_MACHINE:
      return new SynodError(
        'ERR_SYNOD_MACHINE_FAILED',
        `The state machine threw (${where}). Fix the machine and reopen. Until then, the log that this shard ` +
          `shares with others cannot be truncated. The node's log has the exception and the command. ` +
          'A machine with a plain state refuses a command by returning a reply that says so, never by throwing a refusal.',
        { cause: machineDetails(status) },
      );
    case GROUP_ERROR_NONDETERMINISTIC: {
      const culprit = `shard ${group}, replica ${status.errorMember}, at or below slot ${status.errorSlot}`;
      return new SynodError(
        'ERR_SYNOD_NONDETERMINISTIC',
        `${DIVERGED_WORDS}: its results are not those of a majority (${culprit}), so it answers no reads ` +
          'and casts no votes. Its code, packages, locale or release of Node.js differ, or apply is not ' +
          `deterministic. ${OVERFLOW_CAUSE} ${SEE_SAFE_CODE} ${remedy}`,
      );
    }
    case GROUP_ERROR_FORKED:
      return new SynodError(
        'ERR_SYNOD_FORKED',
        `${FORKED_WORDS}: this replica's log is not that of the other voters (${where}), so it answers no ` +
          'reads and casts no votes. Follow "The histories differ" in recovery.md.',
      );
    case GROUP_ERROR_LOG:
      return new SynodError(
        'ERR_SYNOD_LOG_FAILED',
        `The log cannot be written (${where}). Check the disk. The replica recovers automatically, unless ` +
          "status() keeps showing its log as 'failed'; then restart this process.",
      );
    case GROUP_ERROR_INVARIANT:
      return new SynodError(
        'ERR_SYNOD_INVARIANT',
        `An internal invariant failed (${where}), and the replica stopped to protect its state. ${PLEASE_REPORT}`,
      );
    default:
      return new SynodError('ERR_SYNOD_INVARIANT', `Unknown error ${status.error} (${where}).`);
  }
}
