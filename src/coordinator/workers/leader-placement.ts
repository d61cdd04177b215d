/**
 * Tells the workers, at their start and then every second, which member should lead each shard and whether the local
 * replica may. The first of these cases applies:
 *
 *   `preferredNodes` is set                        those nodes, round-robin
 *   spreading measurably helps                     the voters, round-robin
 *   a quiet shard among many (busy-shards.ts)      the same, so that a failure causes fewer elections
 *   otherwise                                      the first voter that is fit to lead (paxos/preferred-leader.ts)
 *
 * Without `preferredNodes`, these choices leave out the voters that are far from a quorum (distant-voters.ts).
 *
 * Only the first voter measures (spread-trial.ts), so the members cannot disagree for long. It repeats its decision to
 * spread every second, and the others drop that decision when it falls silent.
 */

import { isLoopback } from '../../api/net/loopback.ts';
import { LOG_BLOCK_BYTES } from '../../base/limits.ts';
import { isPromise } from '../../base/promises.ts';
import type { GroupId, MemberIndex } from '../../base/types.ts';
import type { CommonConfig } from '../../config/index.ts';
import { FIRST_FIT } from '../../paxos/preferred-leader.ts';
import { usableCores } from '../../platform/cores.ts';
import type { ControlMessage } from '../../replica/worker/protocol.ts';
import { StatusReader } from '../../rings/status-block.ts';
import { BusyShards } from './busy-shards.ts';
import { DistantVoters, type RoundTripsMessage } from './distant-voters.ts';
import { SpreadTrial } from './spread-trial.ts';
import { firstVoter, hasOneLeader, spreadMember, type Topology } from './topology.ts';

const TURN_MS = 1000;
/** The turns for which the first voter's decision to spread holds at another node. */
const SPREAD_TURNS = 10;
/** A new preference wakes a quiesced shard, so thousands of shards get theirs over several turns. */
const CHANGES_PER_TURN = 256;

/** The leadership settings that a worker receives for a group. */
export interface Place {
  preferredMember: number;
  mayLead: boolean;
}

export interface SpreadMessage {
  spreadLeaders: boolean;
}

export interface PlacementPorts {
  post(replica: number, group: GroupId, message: ControlMessage): void;
  send(node: number, message: SpreadMessage | RoundTripsMessage): void;
  /** Returns the least recent round trip to a member in microseconds, or 0 if the link is down. */
  roundTripUs(member: MemberIndex): number;
  info(text: string): void;
  warn(text: string): void;
}

export class LeaderPlacement {
  /**
   * The integer that the application has set with `setVotePayload`. The workers attach it to all of their Paxos votes.
   */
  payload = 0;
  readonly #config: Pick<CommonConfig, 'shards' | 'canLead'>;
  readonly #topology: Topology;
  readonly #statuses: readonly StatusReader[];
  /** The figures of WAL n are in the status of group n. */
  readonly #logs: readonly StatusReader[];
  /** The settings that were last sent to the workers, by replica and then by shard. */
  readonly #sent: (Place & { distant: number })[][];
  /** Undefined if spreading cannot help. */
  readonly #trial: SpreadTrial | undefined;
  /** Undefined unless the shards are too many for one leader. */
  readonly #busy: BusyShards | undefined;
  #logBytes = -1;
  /** Undefined in a single process, or if the user chooses the leaders. */
  readonly #distances: DistantVoters | undefined;
  #sampled: { atMs: number; bytes: number } | undefined;
  #spreadTurns = 0;
  /** Describes what the preferred members depended on when all shards had last been told. */
  #sentBasis = '';
  #timer: NodeJS.Timeout | undefined;
  #hasWarned = false;
  #ports: PlacementPorts | undefined;

  /** `status` holds the shared-memory status of each local replica, indexed by replica and then by group. */
  constructor(
    config: Pick<CommonConfig, 'shards' | 'canLead'> & { members?: readonly { host: string }[] },
    topology: Topology,
    status: readonly (readonly SharedArrayBuffer[])[],
    cores = usableCores(),
  ) {
    this.#config = config;
    this.#topology = topology;
    this.#statuses = status[0].map((block) => new StatusReader(block));
    this.#logs = this.#statuses.slice(0, topology.logs);
    this.#sent = status.map(() => []);
    const followsLoad = config.shards > 1 && topology.preferredNodes === undefined;
    this.#busy = followsLoad && !hasOneLeader(config.shards, topology) ? new BusyShards() : undefined;
    // Replicas that share too few cores gain nothing from another leader.
    const sharing = config.members?.filter(({ host }) => isLoopback(host)).length ?? 0;
    this.#trial = followsLoad && cores >= Math.max(topology.hosted.length, sharing) ? new SpreadTrial() : undefined;
    if (topology.isNode !== true || topology.preferredNodes !== undefined) return;
    this.#distances = new DistantVoters(topology, {
      roundTripUs: (member) => this.#ports?.roundTripUs(member) ?? 0,
      send: (member, message) => this.#ports?.send(topology.nodeIds[member], message),
      info: (text) => this.#ports?.info(text),
    });
  }

  /** Returns a shard's settings for a worker that is starting. Later changes are sent to the worker as messages. */
  placeOf(replica: number, shard: GroupId): Place {
    const place = this.#currentPlace(replica, shard);
    // A worker starts without distant voters, and the next turn reports them.
    this.#sent[replica][shard] = { ...place, distant: 0 };
    if (this.#topology.distant) this.#sentBasis = '';
    return place;
  }

  /** Calls `turn` once a second, until `end` is called. */
  begin(ports: PlacementPorts): void {
    this.#ports = ports;
    this.#timer = setInterval(() => this.turn(), TURN_MS).unref();
  }

  end(): void {
    clearInterval(this.#timer);
  }

  turn(nowMs = performance.now()): void {
    const wasSpread = this.#spreadTurns > 0;
    if (wasSpread) this.#spreadTurns -= 1;
    this.#measure(nowMs, wasSpread);
    this.#distances?.turn();
    this.#busy?.sample(this.#hasLogGrown() ? this.#statuses.map(({ commands }) => commands) : undefined);
    this.#update(wasSpread);
  }

  onPeerMessage(from: MemberIndex, { spreadLeaders }: SpreadMessage): void {
    if (from !== firstVoter(this.#topology)) return;
    const wasSpread = this.#spreadTurns > 0;
    this.#spreadTurns = spreadLeaders === true ? SPREAD_TURNS : 0;
    if (wasSpread !== spreadLeaders) this.#update(wasSpread);
  }

  onRoundTrips(from: MemberIndex, message: RoundTripsMessage): void {
    this.#distances?.onReport(from, message);
  }

  get #voterIds(): readonly number[] {
    const { nodeIds, voters } = this.#topology;
    return voters?.map((member) => nodeIds[member]) ?? nodeIds;
  }

  /** Spares an idle node the reading of thousands of counters. */
  #hasLogGrown(): boolean {
    const before = this.#logBytes;
    this.#logBytes = this.#logs.reduce((sum, { logBytes }) => sum + logBytes, 0);
    return this.#logBytes !== before;
  }

  #measure(atMs: number, wasSpread: boolean): void {
    const trial = this.#trial;
    const decides = this.#topology.hosted.includes(firstVoter(this.#topology)) && this.#voterIds.length > 1;
    if (trial === undefined || !decides) return;
    // Each WAL write is padded to whole blocks, and the padding is not sent to other nodes.
    const bytes = this.#logs.reduce((sum, { logBytes, flushes }) => sum + logBytes - flushes * LOG_BLOCK_BYTES, 0);
    const before = this.#sampled;
    this.#sampled = { atMs, bytes };
    if (before !== undefined) trial.sample((1000 * (bytes - before.bytes)) / (atMs - before.atMs));
    const { isSpread } = trial;
    this.#spreadTurns = isSpread ? SPREAD_TURNS : 0;
    if (!isSpread && !wasSpread) return;
    const { nodeIds, hosted } = this.#topology;
    for (const node of this.#voterIds)
      if (!hosted.includes(nodeIds.indexOf(node))) this.#ports?.send(node, { spreadLeaders: isSpread });
    if (!wasSpread) this.#ports?.info('The load is heavy, so the leaders are spread for as long as that is faster.');
    if (!isSpread) this.#ports?.info('Spread leaders are not faster at this load, so they gather again.');
  }

  /** Sends the settings that have changed. A change that the load has caused moves the leaders at once. */
  #update(wasSpread: boolean): void {
    const isSpread = this.#spreadTurns > 0;
    const distant = this.#distances?.mask ?? 0;
    this.#topology.distant = distant;
    const basis = `${this.#topology.voters} ${distant} ${isSpread} ${this.#busy?.changes}`;
    if (basis === this.#sentBasis && this.#config.canLead === undefined) return;
    this.#sentBasis = basis;
    for (const [replica, sent] of this.#sent.entries()) {
      for (let shard = 0, changes = 0; shard < this.#config.shards; shard++) {
        const place = this.#currentPlace(replica, shard);
        const mayWait = sent[shard]?.mayLead === place.mayLead;
        const isSamePlace = mayWait && sent[shard].preferredMember === place.preferredMember;
        if (isSamePlace && sent[shard].distant === distant) continue;
        if (mayWait && ++changes > CHANGES_PER_TURN) this.#sentBasis = '';
        else {
          const distance = distant !== (sent[shard]?.distant ?? 0) && { distant };
          sent[shard] = { ...place, distant };
          const isByLoad = isSpread !== wasSpread || this.#busy?.loadOf(shard) === 'busy';
          const urgency = isByLoad && !isSamePlace && { isUrgent: true };
          this.#ports?.post(replica, shard, { kind: 'leading', groupId: shard, ...place, ...distance, ...urgency });
        }
      }
    }
  }

  #currentPlace(replica: number, shard: GroupId): Place {
    const { nodeIds, hosted } = this.#topology;
    return { preferredMember: this.#preferredMember(shard), mayLead: this.#mayLead(shard, nodeIds[hosted[replica]]) };
  }

  #preferredMember(shard: GroupId): MemberIndex {
    const topology = this.#topology;
    if (topology.preferredNodes !== undefined) return spreadMember(shard, topology);
    const load = this.#busy?.loadOf(shard);
    if (load === 'used') return -1;
    if (this.#spreadTurns === 0 && load !== 'quiet') return FIRST_FIT;
    return this.#isDistantHome(shard) ? -1 : spreadMember(shard, topology);
  }

  /**
   * True if the shard would be spread to this node, were the node not distant. The node then names no other leader, and so
   * keeps the shard unless vote notices let it step aside.
   */
  #isDistantHome(shard: GroupId): boolean {
    const { distant = 0, hosted } = this.#topology;
    return (distant & (1 << hosted[0])) !== 0 && spreadMember(shard, { ...this.#topology, distant: 0 }) === hosted[0];
  }

  /** Calls the user's `canLead`. An exception counts as false, so that another node leads the shard. */
  #mayLead(shard: GroupId, node: number): boolean {
    const { canLead } = this.#config;
    try {
      const result: unknown = canLead === undefined || canLead(shard, node);
      if (!isPromise(result)) return result === true;
      Promise.resolve(result).catch(() => {});
      throw new TypeError('canLead must return a boolean, not a promise.');
    } catch (error) {
      if (!this.#hasWarned)
        this.#ports?.warn(`canLead threw, so node ${node} does not lead shard ${shard}: ${String(error)}`);
      this.#hasWarned = this.#ports !== undefined;
      return false;
    }
  }
}
