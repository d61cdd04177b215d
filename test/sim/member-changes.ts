/**
 * Members come and go while a run is under faults: what a node's own thread does in production, for every member and group.
 *
 *   a draw ─▶ some running member is asked for another set (sometimes two are, for two sets) ─▶ the first group decides, the others follow
 *   a new member starts once a set names it, perhaps at the place of one that left; who left every group and may go is taken away at once (M10)
 */

import type { Prng } from '../../src/base/prng.ts';
import { dueSteps, firstMembers, type MemberSet, nextMembers, type WantedMember } from '../../src/paxos/member-set.ts';
import { isUnsound, type Struck } from './fault-strikes.ts';
import type { SimMember } from './sim-member.ts';

/** Members that are not there at the start. */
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
  /** Of the newest epoch and the one before, in which some groups may be. */
  #voterCounts: number[];
  /** The last epoch for which fewer than three voters were asked for. */
  #fewEpoch = 0;
  /** Of the last set that was asked for. */
  #askedEpoch = 0;

  constructor(struck: Struck, founders: number, prng: Prng) {
    this.#struck = struck;
    this.#members = struck.members;
    this.#prng = prng;
    this.#newest = firstMembers(this.#members.slice(0, founders).map(({ index }) => asWanted(index + 1)));
    this.#voterCounts = [founders];
    for (const member of this.#members.slice(founders)) member.isOut = true;
  }

  /** So many members can stay down, whichever they are: nobody while another epoch may come. */
  get spared(): number {
    return this.#newest.epoch >= this.#askedEpoch && this.#newest.wanted === undefined ? this.#spare : 0;
  }

  get #spare(): number {
    return (Math.min(...this.#voterCounts) - 1) >> 1;
  }

  /** Who forgets needs two others that vote, also in the epoch that may begin next. */
  get mayForget(): boolean {
    return this.#spare > 0 && this.#newest.epoch >= this.#fewEpoch;
  }

  /** A member knows a set of a group. */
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
          groups[group]?.host.change?.want(set, true);
      const mayGo = groups.every(({ driver: { replica } }) => replica.state.hasLeft && replica.epochs.isFounded);
      if (!this.#members.some((other) => areLinked(member, other))) this.#wake(member);
      const isStranded = !this.#newest.members.some(({ id }) => areLinked(member, this.#members[id - 1]));
      if (!mayGo && !(isStranded && this.#newest.removed.includes(member.index + 1))) continue;
      member.isOut = true;
      this.#struck.crash(member.index, 'it was removed, and is taken away');
    }
    if (isDrawing && this.#prng.chance(CHANGE_CHANCE)) this.#ask();
  }

  /** Its directory is empty: the others tell it who the members are, or that it is none any more. */
  #takeBack(member: SimMember): void {
    if (this.#newest.removed.includes(member.index + 1)) member.wipe(false);
    else if (this.#newest.epoch > 1) member.seat.join(this.#newest);
  }

  /** It slept while everybody that it knows left: whoever starts it anew names today's members. */
  #wake({ index, seat }: SimMember): void {
    const { epoch, members } = this.#newest;
    if (seat.epoch >= epoch || members.every(({ id }) => id !== index + 1)) return;
    seat.follow(this.#newest);
    this.#struck.crash(index, 'it is to know the members of today');
  }

  #ask(): void {
    for (let asked = this.#prng.chance(0.2) ? 2 : 1; asked > 0; asked--) {
      const { life } = this.#prng.pick(this.#members);
      const change = life?.groups[0]?.host.change;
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

  /** Some of those who are there stay, some new ones come. */
  #draw(): WantedMember[] {
    const { members, removed } = this.#newest;
    const fresh = this.#members.map(({ index }) => index + 1).filter((id) => !removed.includes(id));
    const wanted = fresh.filter((id) => this.#prng.chance(members.some((member) => member.id === id) ? 0.8 : 0.3));
    const ids = wanted.length === 0 ? members.map(({ id }) => id) : wanted.slice(0, VOTERS_MAX);
    return ids.map((id, at) => asWanted(id, at === 0 || this.#prng.chance(0.9)));
  }
}

/** Without a link nobody tells a member to go, or what it missed. Each of the two must know the other, and others may have taken their places. */
function areLinked({ index, seat }: SimMember, other: SimMember): boolean {
  return other.index !== index && !other.isOut && seat.placeOf(other.index) >= 0 && other.seat.placeOf(index) >= 0;
}

const FIRST = firstMembers([]);
