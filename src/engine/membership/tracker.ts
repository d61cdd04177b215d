/**
 * Tracks the members on the application thread, and drives changes to completion.
 *
 *   local groups ── the epoch and members that each has learned ──▶ newest set ──▶ directory, links, status
 *   changeMembers ──▶ group 0 chooses the next set ──▶ the other groups follow ──▶ next step, until the target holds
 *
 * The target is stored in the log. Any leader can therefore continue a change, and a call can be interrupted and
 * repeated (M23).
 */

import type { MemberStatus } from '../../api/status.ts';
import { SynodError } from '../../base/errors.ts';
import { MEMBERS_MAX } from '../../base/limits.ts';
import type { GroupId } from '../../base/types.ts';
import { dueSteps, type MemberEntry, type MemberSet, nextMembers, type WantedMember } from '../../paxos/member-set.ts';
import type { WorkerMessage } from '../../replica/worker/protocol.ts';

/** The number of groups that change at a time. Requests expire, so they are repeated every `ASK_MS`. */
const GROUPS_AT_ONCE = 64;
const ASK_MS = 100;
/** A leader drops a request that is not repeated within this time (replica/group/reconfiguration.ts). */
const WISH_MS = 2000;

export interface MembershipPorts {
  /** The members that are known at the start. */
  present: MemberSet;
  shards: number;
  /** Asks a local group to end its epoch. With `isAsking` the request is forwarded to a leader on another node. */
  want(group: GroupId, set: MemberSet, isAsking: boolean): void;
  /** Called when a newer member set is known. */
  onMembers(set: MemberSet): void;
}

/** A requested member set and the caller that waits for it. */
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
  /**
   * Counts of the groups that are not in the newest epoch, and of those whose epoch has no chosen slot yet. Counters
   * avoid a scan per report, since thousands of groups may report in a row.
   */
  #behind: number;
  #unfounded: number;
  /** The number of reports since requests were last sent. */
  #reports = 0;
  #request: Request | undefined;
  /** A request whose caller has stopped waiting, and the time until which a leader may still act on it. */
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

  /** The number of local shards in the newest epoch. */
  get arrived(): number {
    return this.#epochs.length - this.#behind;
  }

  /** False while a change is in progress or a local group has not learned the newest set. */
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

  /** A local group has entered an epoch, or has seen the first slot of its epoch chosen. */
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
   * Requests exactly the `wanted` members, and resolves once every local shard has them. Rejects with ERR_SYNOD_MEMBERS
   * if the target is invalid, and with ERR_SYNOD_MEMBERS_BUSY if another change prevents or replaces it.
   */
  change(wanted: readonly WantedMember[]): Promise<void> {
    const present = this.#newest;
    const back = wanted.find(({ id }) => present.removed.includes(id));
    if (back !== undefined)
      return refuse(
        `Node ${back.id} was removed from this cluster, and its id cannot be used again. Choose another id.`,
      );
    if (!wanted.some(({ isVoter }) => isVoter))
      return refuse('The new members include no voter. Name at least one voting member.');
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
      this.giveUp(new SynodError('ERR_SYNOD_MEMBERS_BUSY', 'A later request replaced this membership change.'));
    if (this.#request !== undefined || (!this.isSettled && !isSame && !replacesPending)) return busy(present);
    if (next === undefined && this.#late !== undefined && performance.now() < this.#late.untilMs)
      return busy(this.#late.set);
    if (next === undefined && this.isSettled) return Promise.resolve();
    return new Promise((resolve, reject) => {
      this.#request = { set: next ?? present, wanted, resolve, reject };
      this.#watch();
    });
  }

  /**
   * Rejects the waiting caller. A change in the log continues, and a request that a leader has received may still
   * begin.
   */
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

  /** Repeats the requests for as long as a change is in progress. */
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
    // Groups enter epochs one at a time, so group 0 waits for the lagging ones.
    if (request !== undefined && request.set.epoch > epoch && haveArrived) this.#ports.want(0, request.set, true);
    if (request !== undefined || !this.isSettled) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  /** Settles the waiting request. If another change won, the caller is rejected as soon as one group has learned it. */
  #answer(): void {
    const request = this.#request;
    // A report about an earlier epoch does not answer the request.
    if (request === undefined || this.#newest.epoch < request.set.epoch) return;
    const isOwn = isAlike(this.#newest.wanted ?? this.#newest.members, request.wanted);
    if (isOwn && !this.isSettled) return;
    this.#request = undefined;
    if (isOwn) request.resolve();
    else busy(this.#newest).catch((error: SynodError) => request.reject(error));
  }
}

/** True if both lists have the same ids with the same voting rights. */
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
  const text =
    `Another membership change, to ${ids}, is in progress. Wait until it has finished, then check whether yours ` +
    'is still needed.';
  return Promise.reject(new SynodError('ERR_SYNOD_MEMBERS_BUSY', text));
}
