/**
 * Decides which member should lead each shard, and whether the local replica may lead it.
 *
 *   at worker startup and every second   canLead(shard, node), voting members ─ if changed ─▶ worker
 *   every second                         moderate load ─▶ busy shards prefer the leader of shard 0
 *   otherwise every ten seconds          command rate of each shard ─▶ planTransfer ─▶ at most one transfer
 */

import { assert } from '../../base/assert.ts';
import { LOG_BLOCK_BYTES } from '../../base/limits.ts';
import type { GroupId, MemberIndex } from '../../base/types.ts';
import type { CommonConfig } from '../../config/index.ts';
import { usableCores } from '../../platform/cores.ts';
import type { ControlMessage } from '../../replica/worker/protocol.ts';
import { ROLE_LEADER } from '../../rings/layout.ts';
import { StatusReader } from '../../rings/status-block.ts';
import { LeaderGathering } from './leader-gathering.ts';
import { preferredMember, type Topology } from './topology.ts';

const ASK_MS = 1000;
/** Leaders are rebalanced by load once in this many one-second timer ticks. */
const REBALANCE_EVERY = 10;

/** The leadership settings that a worker receives for a group. */
export interface Place {
  preferredMember: number;
  mayLead: boolean;
}

export interface LeadingPorts {
  post(replica: number, group: GroupId, message: ControlMessage): void;
  warn(text: string): void;
}

export class LeaderBalancer {
  /**
   * The integer that the application has set with `setVotePayload`. The workers attach it to all of their Paxos votes.
   */
  payload = 0;
  readonly #config: Pick<CommonConfig, 'shards' | 'canLead'>;
  readonly #topology: Topology;
  readonly #statuses: readonly StatusReader[][];
  /**
   * The leadership settings (preferred leader, and permission to lead) that were last sent to the workers, by replica
   * and then by shard.
   */
  readonly #sent: Place[][];
  readonly #commands: Float64Array;
  readonly #gathering: LeaderGathering;
  /**
   * Under moderate load, one member leads all busy shards, so that they share network round trips and WAL writes. This
   * is that member's index, or -1 while leaders are spread over the members.
   */
  #gatherer = -1;
  /**
   * The totals of commands per shard, WAL bytes and fsyncs at the previous load sample. The load of the last second is
   * the difference between the current totals and these.
   */
  #sampled: { commands: number[]; bytes: number; flushes: number } | undefined;
  #timer: NodeJS.Timeout | undefined;
  #asked = 0;
  #logBytes = -1;
  #hasWarned = false;
  #voters = '';
  #ports: LeadingPorts | undefined;

  /** `status` holds the shared-memory status of each local replica, indexed by replica and then by group. */
  constructor(
    config: Pick<CommonConfig, 'shards' | 'canLead'>,
    topology: Topology,
    status: readonly (readonly SharedArrayBuffer[])[],
    cores = usableCores(),
  ) {
    this.#gathering = new LeaderGathering(cores < topology.hosted.length);
    this.#config = config;
    this.#topology = topology;
    this.#statuses = status.map((blocks) => blocks.map((block) => new StatusReader(block)));
    this.#sent = status.map(() => []);
    this.#commands = new Float64Array(config.shards);
  }

  /**
   * Returns a shard's leadership settings (its preferred leader, and whether `replica` may lead it) for a worker that
   * is starting. Later changes are sent to the worker as messages.
   */
  placeOf(replica: number, shard: GroupId): Place {
    const settings = this.#currentSettings(replica, shard);
    this.#sent[replica][shard] = settings;
    return settings;
  }

  /** Starts the timer that reviews the shards' leaders once a second, until `end` is called. */
  begin(ports: LeadingPorts): void {
    this.#ports = ports;
    this.#timer = setInterval(() => this.turn(), ASK_MS).unref();
  }

  end(): void {
    clearInterval(this.#timer);
  }

  /** Updates the preferred leaders and, if it is due, rebalances leaders by load. The timer calls it once a second. */
  turn(): void {
    const voters = String(this.#topology.voters);
    const hasMoved = this.#gather();
    if (hasMoved || this.#config.canLead !== undefined || voters !== this.#voters) this.#sendAll();
    this.#voters = voters;
    // Preferred nodes in the settings take precedence over balancing by load.
    const isDue = this.#asked % REBALANCE_EVERY === 0 && this.#topology.preferredNodes === undefined;
    if (isDue && this.#hasLogGrown()) this.#rebalance(this.#asked > 0 && this.#gatherer < 0);
    this.#asked += 1;
  }

  /**
   * Samples the load. Returns true if the set of shards that should share one leader has changed, or if that leader has
   * changed.
   */
  #gather(): boolean {
    const { preferredNodes, hosted } = this.#topology;
    if (preferredNodes !== undefined || this.#config.shards === 1) return false;
    const { shards } = this.#gathering;
    const [size, gatherer] = [shards.size, this.#gatherer];
    this.#sample();
    const [first] = this.#statuses[0];
    const leader = first.role === ROLE_LEADER ? hosted[0] : first.leaderHint;
    if (shards.size === 0) this.#gatherer = -1;
    else if (leader >= 0) this.#gatherer = leader;
    return shards.size !== size || this.#gatherer !== gatherer;
  }

  #sample(): void {
    const statuses = this.#statuses[0];
    const logs = statuses.slice(0, this.#topology.logs);
    const bytes = logs.reduce((sum, { logBytes }) => sum + logBytes, 0);
    const flushes = logs.reduce((sum, log) => sum + log.flushes, 0);
    const before = this.#sampled;
    if (before?.bytes === bytes) {
      this.#gathering.sample([], 0);
      return;
    }
    const commands = statuses.map((status) => status.commands);
    this.#sampled = { commands, bytes, flushes };
    if (before === undefined) return;
    // Subtract one block per fsync, to estimate the bytes that are replicated. Each WAL write is padded to whole
    // blocks, and the padding is not sent to other nodes.
    const logged = bytes - before.bytes - (flushes - before.flushes) * LOG_BLOCK_BYTES;
    this.#gathering.sample(
      commands.map((count, shard) => count - before.commands[shard]),
      logged,
    );
  }

  /**
   * True if `shard` is one of the busy shards that should currently share a leader, namely the leader of shard 0. It is
   * false for shard 0 itself, which keeps its usual preferred leader.
   */
  #isGathered(shard: GroupId): boolean {
    return shard !== 0 && this.#gatherer >= 0 && this.#gathering.shards.has(shard);
  }

  /**
   * Returns true if any WAL has grown since the last call. If no WAL has grown, no shard is busy, and the caller can
   * skip checking thousands of shards. The size of WAL n is stored in the status of group n.
   */
  #hasLogGrown(): boolean {
    const before = this.#logBytes;
    this.#logBytes = this.#statuses[0].slice(0, this.#topology.logs).reduce((sum, { logBytes }) => sum + logBytes, 0);
    return this.#logBytes !== before;
  }

  #sendAll(): void {
    for (let replica = 0; replica < this.#sent.length; replica++)
      for (let shard = 0; shard < this.#config.shards; shard++) this.#sendIfChanged(replica, shard);
  }

  #sendIfChanged(replica: number, shard: GroupId): void {
    const before = this.#sent[replica][shard];
    const settings = this.#currentSettings(replica, shard);
    if (before?.mayLead === settings.mayLead && before.preferredMember === settings.preferredMember) return;
    this.#sent[replica][shard] = settings;
    this.#ports?.post(replica, shard, {
      kind: 'leading',
      groupId: shard,
      ...settings,
      ...(this.#isGathered(shard) && { isUrgent: true }),
    });
  }

  #currentSettings(replica: number, shard: GroupId): Place {
    const { nodeIds, hosted } = this.#topology;
    const node = nodeIds[hosted[replica]];
    const member = this.#isGathered(shard) ? this.#gatherer : preferredMember(shard, this.#topology);
    return { preferredMember: member, mayLead: this.#mayLead(shard, node) };
  }

  /** Calls the user's `canLead`. An exception counts as false, so that another node leads the shard. */
  #mayLead(shard: GroupId, node: number): boolean {
    const { canLead } = this.#config;
    try {
      return canLead === undefined || canLead(shard, node) === true;
    } catch (error) {
      if (!this.#hasWarned)
        this.#ports?.warn(`canLead threw, so node ${node} does not lead shard ${shard}: ${String(error)}`);
      this.#hasWarned = this.#ports !== undefined;
      return false;
    }
  }

  /**
   * Transfers at most one leadership to balance the load. If `mayMove` is false, it only records the command counts
   * from which the next call computes rates.
   */
  #rebalance(mayMove: boolean): void {
    const { hosted, nodeIds, voters = nodeIds.map((_, member) => member) } = this.#topology;
    const leaders: number[] = [];
    const rates: number[] = [];
    for (const [shard, status] of this.#statuses[0].entries()) {
      const { commands } = status;
      leaders.push(status.role === ROLE_LEADER ? hosted[0] : status.leaderHint);
      rates.push((commands - this.#commands[shard]) / (REBALANCE_EVERY * (ASK_MS / 1000)));
      this.#commands[shard] = commands;
    }
    if (!mayMove) return;
    for (const [replica, self] of hosted.entries()) {
      const found = planTransfer(self, voters, leaders, rates);
      if (found === undefined) continue;
      const { shard, member: memberIndex } = found;
      this.#ports?.post(replica, shard, { kind: 'transfer', groupId: shard, memberIndex, isOffer: true });
      return;
    }
  }
}

/** The leadership of a shard with fewer commands per second than this is never transferred to balance the load. */
const BUSY = 1000;
/**
 * A leadership is transferred only if, afterwards, both the old and the new leader carry less than this fraction of the
 * old leader's current load. The margin keeps fluctuating rates from moving leaders.
 */
const GAIN = 0.8;

export interface PlannedTransfer {
  shard: GroupId;
  member: MemberIndex;
}

/**
 * Returns the shard that `self` should transfer and its new leader, or undefined if no transfer helps enough. `leaders`
 * and `rates` (commands per second) are indexed by shard.
 */
export function planTransfer(
  self: MemberIndex,
  voters: readonly MemberIndex[],
  leaders: readonly MemberIndex[],
  rates: readonly number[],
): PlannedTransfer | undefined {
  assert(leaders.length === rates.length, 'there must be one rate per shard');
  const loads = new Map(voters.map((member) => [member, 0]));
  for (const [shard, member] of leaders.entries()) loads.set(member, (loads.get(member) ?? 0) + rates[shard]);
  const own = loads.get(self) ?? 0;
  const others = voters.filter((member) => member !== self);
  if (others.length === 0 || others.some((member) => (loads.get(member) as number) > own)) return undefined;
  const member = others.reduce((least, other) =>
    (loads.get(other) as number) < (loads.get(least) as number) ? other : least,
  );
  const least = loads.get(member) as number;
  let best = own * GAIN;
  let found: PlannedTransfer | undefined;
  for (const [shard, leader] of leaders.entries()) {
    if (leader !== self || rates[shard] < BUSY) continue;
    const after = Math.max(own - rates[shard], least + rates[shard]);
    if (after >= best) continue;
    best = after;
    found = { shard, member };
  }
  return found;
}
