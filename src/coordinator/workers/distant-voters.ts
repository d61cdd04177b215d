/**
 * Finds the voters that are far from a quorum, so that they are not chosen as leaders (paxos/preferred-leader.ts).
 *
 *   least round trips of the own links ─▶ the other voters, every second ─▶ each voter judges itself, and reports that too
 *
 * A voter is distant if another one reaches a quorum in under a third of its time, and at least 5 ms sooner. A link counts
 * with the lower of the figures from its two ends, because a busy node overestimates its own round trips.
 *
 * A voter needs a report from every voter that it is connected to. One that sends none would hand the leadership
 * straight back. Nodes that are all close to each other exchange nothing.
 */
import type { MemberIndex } from '../../base/types.ts';
import type { Topology } from './topology.ts';

interface Margin {
  factor: number;
  gainUs: number;
}

const BECOMES_DISTANT: Margin = { factor: 3, gainUs: 5000 };
/** A smaller margin keeps a voter distant, so that a link near the threshold moves no leaders back and forth. */
const STAYS_DISTANT: Margin = { factor: 2.5, gainUs: 4000 };
/** A voter must be far in this many turns in a row, because the first pings of a connection may meet a busy start. */
const CONFIRMING_TURNS = 3;
/** A report expires after this many turns. */
const REPORT_TURNS = 5;

export interface RoundTripsMessage {
  /** The sender's least recent round trips in microseconds, by member index. 0 means that there is no link to a voter. */
  roundTrips: number[];
  isDistant: boolean;
}

export interface DistancePorts {
  /** Returns the least recent round trip to a member in microseconds, or 0 if the link is down. */
  roundTripUs(member: MemberIndex): number;
  /** Sends the message if the member's release knows it. */
  send(member: MemberIndex, message: RoundTripsMessage): void;
  info(text: string): void;
}

export class DistantVoters {
  readonly #topology: Topology;
  readonly #ports: DistancePorts;
  readonly #reports = new Map<MemberIndex, RoundTripsMessage & { turn: number }>();
  #turn = 0;
  #farTurns = 0;

  /** `topology` is that of a node. */
  constructor(topology: Topology, ports: DistancePorts) {
    this.#topology = topology;
    this.#ports = ports;
  }

  /** The bit mask of the distant voters, this node included. */
  get mask(): number {
    const isDistant = (member: MemberIndex): boolean =>
      member === this.#self ? this.#isDistant : this.#reports.get(member)?.isDistant === true;
    return this.#voters.filter(isDistant).reduce((mask, member) => mask | (1 << member), 0);
  }

  onReport(from: MemberIndex, { roundTrips, isDistant }: RoundTripsMessage): void {
    if (Array.isArray(roundTrips) && roundTrips.every((us) => Number.isInteger(us) && us >= 0))
      this.#reports.set(from, { roundTrips, isDistant, turn: this.#turn });
  }

  /** Call it once a second. */
  turn(): void {
    this.#turn += 1;
    const [self, voters, wasDistant] = [this.#self, this.#voters, this.#isDistant];
    const roundTrips = this.#topology.nodeIds.map((_, member) =>
      member !== self && voters.includes(self) && voters.includes(member) ? this.#ports.roundTripUs(member) : 0,
    );
    for (const [member, { turn }] of this.#reports)
      if (!roundTrips[member] || this.#turn - turn > REPORT_TURNS) this.#reports.delete(member);
    const nearer = this.#findNearer(roundTrips, wasDistant ? STAYS_DISTANT : BECOMES_DISTANT);
    this.#farTurns = nearer === undefined ? 0 : this.#farTurns + 1;
    const isDistant = this.#isDistant;
    if (isDistant !== wasDistant) this.#ports.info(this.#describe(roundTrips, nearer));
    if (!wasDistant && Math.max(...roundTrips) < STAYS_DISTANT.gainUs) return;
    for (const member of voters) if (roundTrips[member] > 0) this.#ports.send(member, { roundTrips, isDistant });
  }

  get #self(): MemberIndex {
    return this.#topology.hosted[0];
  }

  get #voters(): readonly MemberIndex[] {
    return this.#topology.voters ?? [];
  }

  get #isDistant(): boolean {
    return this.#farTurns >= CONFIRMING_TURNS;
  }

  /** Returns the voter that reaches a quorum soonest, if it beats this one by the margin. */
  #findNearer(own: readonly number[], { factor, gainUs }: Margin): MemberIndex | undefined {
    const linked = this.#voters.filter((member) => own[member] > 0);
    if (!linked.every((member) => this.#reports.has(member))) return undefined;
    const timeOf = (member: MemberIndex): number => this.#quorumUs(member, own);
    const [best] = linked.sort((a, b) => timeOf(a) - timeOf(b));
    const ownUs = timeOf(this.#self);
    if (best === undefined || ownUs === Number.POSITIVE_INFINITY) return undefined;
    return factor * timeOf(best) < ownUs && timeOf(best) + gainUs <= ownUs ? best : undefined;
  }

  /** Returns the time in which a voter hears from a majority, or Infinity if it has too few links. */
  #quorumUs(voter: MemberIndex, own: readonly number[]): number {
    const measured = (from: MemberIndex, to: MemberIndex): number =>
      (from === this.#self ? own : this.#reports.get(from)?.roundTrips)?.[to] || Number.POSITIVE_INFINITY;
    const voters = this.#voters;
    const linked = voters.filter((other) => other !== voter && Number.isFinite(measured(voter, other)));
    const times = linked.map((other) => Math.min(measured(voter, other), measured(other, voter)));
    return times.sort((a, b) => a - b)[(voters.length >> 1) - 1] ?? Number.POSITIVE_INFINITY;
  }

  #describe(own: readonly number[], nearer: MemberIndex | undefined): string {
    const { nodeIds } = this.#topology;
    const name = `Node ${nodeIds[this.#self]}`;
    if (nearer === undefined) return `${name} no longer counts as distant, and may be chosen as a leader again.`;
    const time = (member: MemberIndex): string => `${(this.#quorumUs(member, own) / 1000).toFixed(1)} ms`;
    const effect =
      this.#voters.length === 3
        ? 'It hands its shards to nearer nodes that may lead, unless they serve lease reads or read grants.'
        : 'No shard moves to it, but it does not step aside.';
    return (
      `${name} is distant: it reaches a majority in ${time(this.#self)}, and node ${nodeIds[nearer]} in ` +
      `${time(nearer)}. ${effect} Set preferredNodes to choose the leaders yourself.`
    );
  }
}
