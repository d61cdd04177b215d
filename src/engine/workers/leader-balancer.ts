/**
 * Who should lead the shards that have a replica here, and whether that replica may.
 *
 *   at each birth of a worker, and once a second   canLead(shard, node), members that vote ─ changed ─▶ worker
 *   every ten seconds                              commands of each shard since then ─▶ planTransfer ─▶ a hand-over at most
 */

import { assert } from '../../base/assert.ts';
import type { GroupId, MemberIndex } from '../../base/types.ts';
import type { CommonConfig } from '../../config/index.ts';
import { ROLE_LEADER } from '../../platform/memory/layout.ts';
import { StatusReader } from '../../platform/memory/status-block.ts';
import type { ControlMessage } from '../../replica/worker/protocol.ts';
import { preferredMember, type Topology } from './topology.ts';

const ASK_MS = 1000;
/** Between two looks at the load, in questions. */
const LOOK_EVERY = 10;

/** What a worker is told of a group. */
export interface Place {
  preferredMember: number;
  mayLead: boolean;
}

export interface LeadingPorts {
  post(replica: number, group: GroupId, message: ControlMessage): void;
  warn(text: string): void;
}

export class LeaderBalancer {
  /** What the application attaches to all votes. */
  payload = 0;
  readonly #config: Pick<CommonConfig, 'shards' | 'canLead'>;
  readonly #topology: Topology;
  readonly #statuses: readonly StatusReader[][];
  /** What the workers were told last: by replica, then by shard. */
  readonly #told: Place[][];
  readonly #commands: Float64Array;
  #timer: NodeJS.Timeout | undefined;
  #asked = 0;
  #logBytes = -1;
  #hasWarned = false;
  #voters = '';
  #ports: LeadingPorts | undefined;

  /** `status`: blocks by replica and group. */
  constructor(
    config: Pick<CommonConfig, 'shards' | 'canLead'>,
    topology: Topology,
    status: readonly (readonly SharedArrayBuffer[])[],
  ) {
    this.#config = config;
    this.#topology = topology;
    this.#statuses = status.map((blocks) => blocks.map((block) => new StatusReader(block)));
    this.#told = status.map(() => []);
    this.#commands = new Float64Array(config.shards);
  }

  /** What a worker that is born now has to know; it hears of changes from then on. */
  placeOf(replica: number, shard: GroupId): Place {
    const place = this.#look(replica, shard);
    this.#told[replica][shard] = place;
    return place;
  }

  /** Goes on until `end`. */
  begin(ports: LeadingPorts): void {
    this.#ports = ports;
    this.#timer = setInterval(() => this.turn(), ASK_MS).unref();
  }

  end(): void {
    clearInterval(this.#timer);
  }

  /** One second has passed. */
  turn(): void {
    const voters = String(this.#topology.voters);
    if (this.#config.canLead !== undefined || voters !== this.#voters) this.#tellAll();
    this.#voters = voters;
    // Where the settings say who leads, load does not.
    const isDue = this.#asked % LOOK_EVERY === 0 && this.#topology.preferredNodes === undefined;
    if (isDue && this.#hasLogGrown()) this.#evenOut(this.#asked > 0);
    this.#asked += 1;
  }

  /** Where no log has grown no shard is busy, and thousands need not be looked at. The first group of each log tells of it. */
  #hasLogGrown(): boolean {
    const before = this.#logBytes;
    this.#logBytes = this.#statuses[0].slice(0, this.#topology.logs).reduce((sum, { logBytes }) => sum + logBytes, 0);
    return this.#logBytes !== before;
  }

  #tellAll(): void {
    for (let replica = 0; replica < this.#told.length; replica++)
      for (let shard = 0; shard < this.#config.shards; shard++) this.#tell(replica, shard);
  }

  #tell(replica: number, shard: GroupId): void {
    const before = this.#told[replica][shard];
    const place = this.#look(replica, shard);
    if (before?.mayLead === place.mayLead && before.preferredMember === place.preferredMember) return;
    this.#told[replica][shard] = place;
    this.#ports?.post(replica, shard, { kind: 'leading', groupId: shard, ...place });
  }

  #look(replica: number, shard: GroupId): Place {
    const { nodeIds, hosted } = this.#topology;
    const node = nodeIds[hosted[replica]];
    return { preferredMember: preferredMember(shard, this.#topology), mayLead: this.#mayLead(shard, node) };
  }

  /** An answer that cannot be had is none: others lead. */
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

  /** `isKnown`: what was counted before is of ten seconds ago. */
  #evenOut(isKnown: boolean): void {
    const { hosted, nodeIds, voters = nodeIds.map((_, member) => member) } = this.#topology;
    const leaders: number[] = [];
    const rates: number[] = [];
    for (const [shard, status] of this.#statuses[0].entries()) {
      const { commands } = status;
      leaders.push(status.role === ROLE_LEADER ? hosted[0] : status.leaderHint);
      rates.push((commands - this.#commands[shard]) / (LOOK_EVERY * (ASK_MS / 1000)));
      this.#commands[shard] = commands;
    }
    if (!isKnown) return;
    for (const [replica, self] of hosted.entries()) {
      const found = planTransfer(self, voters, leaders, rates);
      if (found === undefined) continue;
      const { shard, member: memberIndex } = found;
      this.#ports?.post(replica, shard, { kind: 'transfer', groupId: shard, memberIndex, isOffer: true });
      return;
    }
  }
}

/** Commands per second below which it does not matter where a shard is led. */
const BUSY = 1000;
/** The busiest of both members must have so much less to do afterwards: figures that move about move no leader. */
const GAIN = 0.8;

export interface PlannedTransfer {
  shard: GroupId;
  member: MemberIndex;
}

/** What `self` should hand to whom; undefined where nothing helps enough. `leaders` and `rates` (commands per second) by shard. */
export function planTransfer(
  self: MemberIndex,
  voters: readonly MemberIndex[],
  leaders: readonly MemberIndex[],
  rates: readonly number[],
): PlannedTransfer | undefined {
  assert(leaders.length === rates.length, 'each shard has a rate');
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
