/**
 * Cuts off a leader while its clients still write, and may pause it with those slots open. Its later batches then have a
 * log time that its successor has not reached, and a third leadership may recover them (S19).
 */
import type { Prng } from '../../src/base/prng.ts';
import type { GroupDriver } from '../../src/replica/group/driver.ts';
import type { Struck } from './fault-strikes.ts';
import type { FaultMix } from './faults.ts';
import type { SimMember } from './sim-member.ts';

/** The chance per tick is this share of the chance of a partition. */
const SHARE = 0.15;
const CUT_TICKS_MAX = 150;
/** The cut ends this long after a successor is elected, and the clients resume as long after that. */
const SUCCESSOR_TICKS = 6;
/** The chance per tick that a client of the leader sends, so that its open slots span the whole cut. */
const SEND_CHANCE = 0.25;

interface Cut {
  member: SimMember;
  pauseTick: number;
  /** The tick at which a successor was first seen, or 0. */
  electedTick: number;
  endTick: number;
}

export class LeaderCuts {
  readonly #struck: Struck;
  readonly #faults: FaultMix;
  readonly #prng: Prng;
  #cut: Cut | undefined;

  constructor(struck: Struck, faults: FaultMix, prng: Prng) {
    this.#struck = struck;
    this.#faults = faults;
    this.#prng = prng;
  }

  strike(): void {
    const now = this.#struck.now();
    const cut = this.#cut;
    if (cut !== undefined) this.#write(cut, now);
    if (cut === undefined) {
      if (this.#prng.chance(SHARE * this.#faults.partition)) this.#begin(now);
    } else if (now >= cut.endTick + SUCCESSOR_TICKS) this.#cut = undefined;
    else if (now === cut.endTick + 1) this.#handBack(cut.member);
    else if (now === cut.pauseTick && cut.member.isRunning) this.#pause(cut.member, now);
    else if (cut.electedTick === 0 && now < cut.endTick && this.#successors(cut.member).length > 0) {
      cut.electedTick = now;
      cut.endTick = now + SUCCESSOR_TICKS;
      this.#struck.network.cuts.isolate(cut.member.index, cut.endTick);
    }
  }

  /** True while a cut decides when the clients write, and keeps other partitions away. */
  get isActive(): boolean {
    return this.#cut !== undefined && this.#struck.now() < this.#cut.endTick + SUCCESSOR_TICKS;
  }

  /** The successor gets only a few commands, so that it overwrites few of the open slots. */
  #write({ member, electedTick }: Cut, now: number): void {
    for (const client of this.#struck.clients) {
      const isAtLeader = client.home < 0 || client.home === member.index;
      const writes = electedTick > 0 ? now === electedTick + 2 : isAtLeader && this.#prng.chance(SEND_CHANCE);
      if (writes) client.write();
    }
  }

  #begin(now: number): void {
    const { members, network, say } = this.#struck;
    const member = members.find(
      ({ isRunning, life }) => isRunning && life?.groups.some(({ driver }) => driver.replica.isLeader),
    );
    if (member === undefined) return;
    const pauseTick = this.#faults.pause > 0 && this.#prng.chance(0.5) ? now + this.#prng.range(5, 20) : 0;
    this.#cut = { member, pauseTick, electedTick: 0, endTick: now + CUT_TICKS_MAX };
    network.cuts.isolate(member.index, this.#cut.endTick);
    say(`member ${member.index} is cut off while it leads`);
  }

  #pause(member: SimMember, now: number): void {
    this.#struck.counts.pause += 1;
    member.pausedUntil = now + this.#prng.range(1, 30);
    member.clock.wasStopped = true;
    this.#struck.say(`member ${member.index} pauses until ${member.pausedUntil}`);
  }

  #successors(deposed: SimMember): { member: SimMember; driver: GroupDriver }[] {
    return this.#struck.members
      .filter((member) => member !== deposed && member.isRunning)
      .flatMap((member) => (member.life?.groups ?? []).map(({ driver }) => ({ member, driver })))
      .filter(({ driver }) => driver.replica.isLeader);
  }

  /** Returns the leadership, as placement does for a preferred leader. */
  #handBack(deposed: SimMember): void {
    if (this.#faults.transfer === 0) return;
    for (const { member, driver } of this.#successors(deposed)) {
      const to = member.seat.placeOf(deposed.index);
      if (to >= 0) member.life?.host.group(driver.groupId)?.driver.transfer(to);
    }
  }
}
