/**
 * Who the members of a node's cluster are, and how they change, as the application's thread sees it.
 *
 *   groups here ── epoch and members that each has learned ──▶ newest set ──▶ directory, links, status
 *   changeMembers ── the first group is asked for the next set ──▶ the others follow it ──▶ next step, until the wanted members vote alone
 *
 * What is wanted stands in the log: whoever leads goes on with it, and every call may be broken off and repeated (M23).
 */

import type { MemberStatus } from '../../api/status.ts';
import { SynodError } from '../../base/errors.ts';
import { MEMBERS_MAX } from '../../base/limits.ts';
import type { GroupId } from '../../base/types.ts';
import { dueSteps, type MemberEntry, type MemberSet, nextMembers, type WantedMember } from '../../paxos/member-set.ts';
import type { WorkerMessage } from '../../replica/worker/protocol.ts';

/** Groups that change at a time, and how often they are asked: a wish is over before long. */
const GROUPS_AT_ONCE = 64;
const ASK_MS = 100;
/** A leader forgets a wish within this (replica/group/reconfiguration). */
const WISH_MS = 2000;

export interface MembershipPorts {
  /** The members that are known at the start. */
  present: MemberSet;
  shards: number;
  /** Asks a group here to end its epoch; `isAsking`: its leader is told, wherever that is. */
  want(group: GroupId, set: MemberSet, isAsking: boolean): void;
  /** The members are others from now on. */
  onMembers(set: MemberSet): void;
}

/** A set that was asked for, and who waits for it. */
interface Request {
  set: MemberSet;
  wanted: readonly WantedMember[];
  resolve(): void;
  reject(error: SynodError): void;
}

export class MembershipTracker {
  readonly #ports: MembershipPorts;
  readonly #epochs: number[];
  readonly #founded: boolean[];
  #newest: MemberSet;
  /** Groups that are not in the newest epoch, and those whose epoch is not founded: thousands may report one after the other. */
  #behind: number;
  #unfounded: number;
  /** Reports since groups were asked last. */
  #reports = 0;
  #request: Request | undefined;
  /** A change that nobody waits for, and until when it may begin. */
  #late: { set: MemberSet; untilMs: number } | undefined;
  #isClosed = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(ports: MembershipPorts) {
    this.#ports = ports;
    this.#newest = ports.present;
    this.#epochs = new Array<number>(ports.shards).fill(1);
    this.#founded = new Array<boolean>(ports.shards).fill(ports.present.epoch === 1);
    this.#behind = ports.present.epoch > 1 ? ports.shards : 0;
    this.#unfounded = this.#behind;
    if (ports.present.epoch > 1) this.#watch();
  }

  /** The newest set that is known here. */
  get set(): MemberSet {
    return this.#newest;
  }

  get members(): MemberStatus[] {
    const { members, wanted = [] } = this.#newest;
    return members.map(({ id, host, port, isVoter }) => {
      const isLearning = !isVoter && wanted.some((one) => one.id === id && one.isVoter);
      return { id, host, port, votes: isVoter, ...(isLearning ? { isLearning } : {}) };
    });
  }

  /** Shards here whose members are the newest ones. */
  get arrived(): number {
    return this.#epochs.length - this.#behind;
  }

  /** False while a change is under way, or groups here have not learned the newest one yet. */
  get isSettled(): boolean {
    return this.#newest.wanted === undefined && this.#behind === 0 && this.#unfounded === 0;
  }

  /** Another node has announced a later member set than any shard here has learned. */
  adopt(set: MemberSet): void {
    this.#newest = set;
    this.#behind = this.#epochs.length;
    this.#late = undefined;
    this.#ports.onMembers(set);
    this.#answer();
    this.#watch();
  }

  /** A group here is in another epoch, or whoever left that may go. */
  onGroup({ groupId, set, isFounded }: Extract<WorkerMessage, { kind: 'members' }>): void {
    const { epoch } = this.#newest;
    this.#behind += Number(set.epoch < epoch) - Number(this.#epochs[groupId] < epoch);
    this.#unfounded += Number(this.#founded[groupId]) - Number(isFounded);
    this.#epochs[groupId] = set.epoch;
    this.#founded[groupId] = isFounded;
    if (set.epoch > epoch) {
      this.#newest = set;
      this.#behind = this.#epochs.length - 1;
      this.#late = undefined;
      this.#ports.onMembers(set);
    }
    this.#answer();
    this.#reports += 1;
    const isDue = set.epoch > epoch || this.#reports >= Math.min(GROUPS_AT_ONCE, this.#behind);
    if (isDue || this.#timer === undefined) this.#watch();
  }

  /**
   * Asks for exactly the wanted members, and resolves when they are. Rejects with ERR_SYNOD_MEMBERS where that cannot be, ERR_SYNOD_MEMBERS_BUSY while another
   * change is under way.
   */
  change(wanted: readonly WantedMember[]): Promise<void> {
    const present = this.#newest;
    const back = wanted.find(({ id }) => present.removed.includes(id));
    if (back !== undefined)
      return refuse(`Node ${back.id} was removed from this cluster, and an id never comes back: give it another one.`);
    if (!wanted.some(({ isVoter }) => isVoter)) return refuse('Nobody would vote: name at least one member that does.');
    const isUnderWay = present.wanted !== undefined && isAlike(present.wanted, wanted);
    // While learners catch up the voters have not changed, so any other target may replace the pending one.
    const replacesPending = present.wanted !== undefined && !isUnderWay;
    let next: MemberSet | undefined;
    try {
      next = isUnderWay ? present : nextMembers(present, wanted, MEMBERS_MAX);
    } catch (error) {
      return Promise.reject(error);
    }
    const isSame = isUnderWay || next === undefined;
    if (replacesPending && this.#request !== undefined && this.#request.set.epoch <= present.epoch)
      this.giveUp(new SynodError('ERR_SYNOD_MEMBERS_BUSY', 'A later request replaced this change of members.'));
    if (this.#request !== undefined || (!this.isSettled && !isSame && !replacesPending)) return busy(present);
    if (next === undefined && this.#late !== undefined && performance.now() < this.#late.untilMs)
      return busy(this.#late.set);
    if (next === undefined && this.isSettled) return Promise.resolve();
    return new Promise((resolve, reject) => {
      this.#request = { set: next ?? present, wanted, resolve, reject };
      this.#watch();
    });
  }

  /** Nobody waits any more; what the log holds goes on, and what a leader was asked for may still begin. */
  giveUp(error: SynodError): void {
    const set = this.#request?.set;
    if (set !== undefined && set.epoch > this.#newest.epoch) this.#late = { set, untilMs: performance.now() + WISH_MS };
    this.#request?.reject(error);
    this.#request = undefined;
  }

  close(error: SynodError): void {
    this.giveUp(error);
    clearInterval(this.#timer);
    this.#isClosed = true;
  }

  /** Asks again and again as long as something is under way. */
  #watch(): void {
    if (this.#isClosed) return;
    this.#timer ??= setInterval(() => this.#turn(), ASK_MS).unref();
    this.#turn();
  }

  #turn(): void {
    const request = this.#request;
    const { epoch } = this.#newest;
    const haveArrived = this.#behind === 0;
    this.#reports = 0;
    const steps = dueSteps(this.#newest, haveArrived ? [] : this.#epochs, MEMBERS_MAX);
    // Every node forwards a due step to the leader, whose own node may have a stopped shard and never see it as due.
    for (const { group, set } of steps.slice(0, GROUPS_AT_ONCE)) this.#ports.want(group, set, true);
    // A group enters one epoch after the other: the first one waits for those behind it.
    if (request !== undefined && request.set.epoch > epoch && haveArrived) this.#ports.want(0, request.set, true);
    if (request !== undefined || !this.isSettled) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  /** Another change than the one that was asked for is told as soon as the first group has it. */
  #answer(): void {
    const request = this.#request;
    // What a group still says of the epoch before is no answer.
    if (request === undefined || this.#newest.epoch < request.set.epoch) return;
    const isOwn = isAlike(this.#newest.wanted ?? this.#newest.members, request.wanted);
    if (isOwn && !this.isSettled) return;
    this.#request = undefined;
    if (isOwn) request.resolve();
    else busy(this.#newest).catch((error: SynodError) => request.reject(error));
  }
}

/** The same members with the same votes. */
function isAlike(
  some: readonly Pick<MemberEntry, 'id' | 'isVoter'>[],
  others: readonly Pick<MemberEntry, 'id' | 'isVoter'>[],
): boolean {
  const name = (members: typeof some): string =>
    members
      .map(({ id, isVoter }) => `${id} ${isVoter}`)
      .sort()
      .join();
  return name(some) === name(others);
}

function refuse(text: string): Promise<never> {
  return Promise.reject(new SynodError('ERR_SYNOD_MEMBERS', `${text} Nothing was changed.`));
}

function busy({ members, wanted }: MemberSet): Promise<never> {
  const ids = (wanted ?? members).map(({ id }) => id).join(', ');
  const text = `Another change of members is under way, to ${ids}: wait until it is over, then look whether yours is still needed.`;
  return Promise.reject(new SynodError('ERR_SYNOD_MEMBERS_BUSY', text));
}
