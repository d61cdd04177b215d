/**
 * Adds and removes members during a faulty run. It does for every member and group what a node's application thread
 * does in production.
 *
 * At random, a running member is asked for a new member set, and sometimes two are asked for different sets. The first
 * group decides, and the other groups follow. A new member starts once a set includes it, and may reuse the index of a
 * removed one. A removed member is shut down as soon as no group needs it (rule M10).
 */

import type { Prng } from '../../src/base/prng.ts';
import { dueSteps, firstMembers, type MemberSet, nextMembers, type WantedMember } from '../../src/paxos/member-set.ts';
import { isUnsound, type Struck } from './fault-strikes.ts';
import type { SimMember } from './sim-member.ts';

/** The number of extra nodes that are not members at the start, and can be added later. */
export const SPARES = 3;
const CHANGE_CHANCE = 0.01;
const VOTERS_MAX = 5;

const asWanted = (id: number, isVoter = true): WantedMember => ({
  ...{ id, isVoter, incarnation: 0 },
  ...{ host: 'here', port: id },
});

export class MemberChanges {
  readonly #struck: Struck;
  readonly #members: readonly SimMember[];
  readonly #prng: Prng;
  #newest: MemberSet;
  /** The number of voters in the newest epoch and in the previous one, which some groups may still be in. */
  #voterCounts: number[];
  /** The last epoch for which fewer than three voters were requested. */
  #fewEpoch = 0;
  /** The epoch of the most recently requested member set. */
  #askedEpoch = 0;

  constructor(struck: Struck, founders: number, prng: Prng) {
    this.#struck = struck;
    this.#members = struck.members;
    this.#prng = prng;
    this.#newest = firstMembers(this.#members.slice(0, founders).map(({ index }) => asWanted(index + 1)));
    this.#voterCounts = [founders];
    for (const member of this.#members.slice(founders)) member.isOut = true;
  }

  /**
   * The number of arbitrary members that can stay down without losing a quorum. It is 0 while a reconfiguration may be
   * pending.
   */
  get spared(): number {
    return this.#newest.epoch >= this.#askedEpoch && this.#newest.wanted === undefined ? this.#spare : 0;
  }

  get #spare(): number {
    return (Math.min(...this.#voterCounts) - 1) >> 1;
  }

  /** True if a member may lose its state. It needs two other voters to recover, both now and in any requested epoch. */
  get mayForget(): boolean {
    return this.#spare > 0 && this.#newest.epoch >= this.#fewEpoch;
  }

  /** Called when a member learns the member set of a group. Lets the nodes that are new in that set start. */
  onMembers(set: MemberSet): void {
    if (set.epoch <= this.#newest.epoch) return;
    this.#newest = set;
    this.#voterCounts = [...this.#voterCounts.slice(-1), set.members.filter(({ isVoter }) => isVoter).length];
    const names = set.members.map(({ id, isVoter }) => `${id - 1}${isVoter ? '' : '?'}`);
    this.#struck.counts.reconfiguration += 1;
    this.#struck.say(`epoch ${set.epoch}: members ${names}`);
    for (const { id } of set.members) {
      const member = this.#members[id - 1] as SimMember;
      if (!member.isOut || member.lives > 0) continue;
      member.isOut = false;
      member.seat.join(set);
      const isReused = this.#members.some(({ seat, lives }) => lives > 0 && seat.place === member.seat.place);
      if (isReused) this.#struck.counts.reusedPlace += 1;
    }
  }

  tick(isDrawing: boolean): void {
    for (const member of this.#members) {
      if (member.isWiped && !member.isUp) this.#takeBack(member);
      const groups = member.isRunning ? (member.life?.groups ?? []) : [];
      if (groups.length === 0) continue;
      const known = groups.map(({ driver }) => driver.border.members ?? FIRST);
      const newest = known.reduce((best, set) => (set.epoch > best.epoch ? set : best));
      const epochs = groups.map(({ driver }) => driver.replica.state.configuration.epoch);
      if (newest !== FIRST)
        for (const { group, set } of dueSteps(newest, epochs, this.#members.length))
          member.life?.host.group(group)?.change?.want(set, true);
      const mayGo = groups.every(({ driver: { replica } }) => replica.state.hasLeft && replica.epochs.isFounded);
      if (this.#isCutOff(member)) this.#wake(member);
      const isStranded = !this.#newest.members.some(({ id }) => areLinked(member, this.#members[id - 1]));
      if (!mayGo && !(isStranded && this.#newest.removed.includes(member.index + 1))) continue;
      member.isOut = true;
      this.#struck.crash(member.index, 'it was removed, and is taken away');
    }
    if (isDrawing && this.#prng.chance(CHANGE_CHANCE)) this.#ask();
  }

  /**
   * Handles a member whose directory was wiped. It is given the current member set, or stays down if it has been
   * removed.
   */
  #takeBack(member: SimMember): void {
    if (this.#newest.removed.includes(member.index + 1)) member.wipe(false);
    else if (this.#newest.epoch > 1) member.seat.join(this.#newest);
  }

  /** True if the member's links, followed to any depth, lead only to removed members that know no later epoch. */
  #isCutOff(member: SimMember): boolean {
    const reached = new Set([member]);
    for (const one of reached)
      for (const other of this.#members) {
        if (reached.has(other) || !areLinked(one, other)) continue;
        if (!this.#newest.removed.includes(other.index + 1) || other.seat.epoch > member.seat.epoch) return false;
        reached.add(other);
      }
    return true;
  }

  /** Restarts a member that is cut off with the current member set, as an operator would. */
  #wake({ index, seat }: SimMember): void {
    const { epoch, members } = this.#newest;
    if (seat.epoch >= epoch || members.every(({ id }) => id !== index + 1)) return;
    seat.follow(this.#newest);
    this.#struck.crash(index, 'it is to know the members of today');
  }

  #ask(): void {
    for (let asked = this.#prng.chance(0.2) ? 2 : 1; asked > 0; asked--) {
      const { life } = this.#prng.pick(this.#members);
      const change = life?.host.group(0)?.change;
      const next = nextMembers(this.#newest, this.#draw(), this.#members.length);
      const { epoch, wanted } = this.#newest;
      const hasArrived = life?.groups.every(({ driver }) => driver.replica.state.configuration.epoch === epoch);
      if (next === undefined || change === undefined || wanted !== undefined || hasArrived !== true) continue;
      if ((next.wanted ?? next.members).filter(({ isVoter }) => isVoter).length <= 2) {
        if (this.#members.some(isUnsound)) continue;
        this.#fewEpoch = next.wanted === undefined ? next.epoch : next.epoch + 1;
      }
      this.#askedEpoch = next.epoch;
      change.want(next, true);
    }
  }

  /** Draws a random member set, which keeps some current members and adds some new ones. */
  #draw(): WantedMember[] {
    const { members, removed } = this.#newest;
    const fresh = this.#members.map(({ index }) => index + 1).filter((id) => !removed.includes(id));
    const wanted = fresh.filter((id) => this.#prng.chance(members.some((member) => member.id === id) ? 0.8 : 0.3));
    const ids = wanted.length === 0 ? members.map(({ id }) => id) : wanted.slice(0, VOTERS_MAX);
    return ids.map((id, at) => asWanted(id, at === 0 || this.#prng.chance(0.9)));
  }
}

/**
 * True if two members have a link, which requires that each is in the other's member table. A member without any link
 * cannot learn of its removal or of the changes that it missed.
 */
function areLinked({ index, seat }: SimMember, other: SimMember): boolean {
  return !other.isOut && seat.placeOf(other.index) >= 0 && other.seat.placeOf(index) >= 0;
}

const FIRST = firstMembers([]);
