/**
 * Tracks the cluster's members on the application thread, and drives each membership change to completion.
 *
 *   local groups ── the epoch and members that each has learned ──▶ newest set ──▶ directory, links, status
 *   changeMembers ──▶ group 0 chooses the next set ──▶ the other groups follow ──▶ next step, until the target holds
 *
 * The requested final member set (the target) is stored in the log. Any leader can therefore continue a change, and a
 * call to `changeMembers` can be interrupted and repeated (rule M23).
 */

import type { MemberStatus } from '../../api/status/status.ts';
import { SynodError } from '../../base/errors.ts';
import { MEMBERS_MAX } from '../../base/limits.ts';
import type { GroupId } from '../../base/types.ts';
import { dueSteps, type MemberEntry, type MemberSet, nextMembers, type WantedMember } from '../../paxos/member-set.ts';
import type { WorkerMessage } from '../../replica/worker/protocol.ts';

/**
 * The maximum number of groups that are asked to reconfigure at a time. Such requests expire, so they are repeated
 * every `ASK_MS`.
 */
const GROUPS_AT_ONCE = 64;
const ASK_MS = 100;
/**
 * A leader drops a reconfiguration request that is not repeated within this time (replica/group/reconfiguration.ts).
 */
const REQUEST_EXPIRY_MS = 2000;

export interface MembershipPorts {
  /** The members that are known at the start. */
  present: MemberSet;
  shards: number;
  /**
   * Asks a local group to end its epoch and continue with the members `set`. If `isAsking` is true and another node
   * leads the group, the request is forwarded to that node.
   */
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
   * `#groupsBehind` counts the groups that have not reached the newest epoch. `#unfounded` counts the groups that have not
   * yet chosen a slot in their current epoch. These counters avoid scanning all groups each time one group reports its
   * epoch, which thousands may do in a row.
   */
  #groupsBehind: number;
  #unfounded: number;
  /** The number of epoch reports received from groups since reconfiguration requests were last sent. */
  #reports = 0;
  #request: Request | undefined;
  /**
   * A requested member set whose caller has stopped waiting, and the time until which a leader may still act on that
   * request.
   */
  #late: { set: MemberSet; untilMs: number } | undefined;
  #isClosed = false;
  #timer: NodeJS.Timeout | undefined;

  constructor(ports: MembershipPorts) {
    this.#ports = ports;
    this.#newest = ports.present;
    this.#epochs = new Array<number>(ports.shards).fill(1);
    this.#founded = new Array<boolean>(ports.shards).fill(ports.present.epoch === 1);
    this.#groupsBehind = ports.present.epoch > 1 ? ports.shards : 0;
    this.#unfounded = this.#groupsBehind;
    if (ports.present.epoch > 1) this.#watch();
  }

  /** The newest member set that this node knows. */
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
    return this.#epochs.length - this.#groupsBehind;
  }

  /** False while a change is in progress or a local group has not learned the newest set. */
  get isSettled(): boolean {
    return this.#newest.wanted === undefined && this.#groupsBehind === 0 && this.#unfounded === 0;
  }

  /** True if the log holds a pending change to the `wanted` members. */
  isUnderWay(wanted: readonly WantedMember[]): boolean {
    return this.#newest.wanted !== undefined && hasSameVotingRights(this.#newest.wanted, wanted);
  }

  /** True if the change for which a caller waits is known to be in the log, and so continues without that caller. */
  get isRequestLogged(): boolean {
    return this.#request !== undefined && this.#request.set.epoch <= this.#newest.epoch;
  }

  /** Adopts a member set that another node has announced, and that is newer than any that a local shard has learned. */
  adopt(set: MemberSet): void {
    this.#newest = set;
    this.#groupsBehind = this.#epochs.length;
    this.#late = undefined;
    this.#ports.onMembers(set);
    this.#answer();
    this.#watch();
  }

  /**
   * Handles a local group's report that it has entered an epoch, or that the first slot of its epoch has been chosen.
   */
  onGroup({ groupId, set, isFounded }: Extract<WorkerMessage, { kind: 'members' }>): void {
    const { epoch } = this.#newest;
    this.#groupsBehind += Number(set.epoch < epoch) - Number(this.#epochs[groupId] < epoch);
    this.#unfounded += Number(this.#founded[groupId]) - Number(isFounded);
    this.#epochs[groupId] = set.epoch;
    this.#founded[groupId] = isFounded;
    if (set.epoch > epoch) {
      this.#newest = set;
      this.#groupsBehind = this.#epochs.length - 1;
      this.#late = undefined;
      this.#ports.onMembers(set);
    }
    this.#answer();
    this.#reports += 1;
    const isDue = set.epoch > epoch || this.#reports >= Math.min(GROUPS_AT_ONCE, this.#groupsBehind);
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
    const isUnderWay = this.isUnderWay(wanted);
    if (isUnderWay && !hasAddresses(present, wanted)) return busy(present);
    // A pending change whose new members are still catching up has not altered the voters yet, so a request for
    // different members may replace that change.
    const replacesPending = present.wanted !== undefined && !isUnderWay;
    let next: MemberSet | undefined;
    try {
      next = isUnderWay ? present : nextMembers(present, wanted, MEMBERS_MAX);
    } catch (error) {
      return Promise.reject(error);
    }
    const isSame = isUnderWay || next === undefined;
    if (replacesPending && this.isRequestLogged)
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
   * Rejects the caller that waits for a membership change. This does not cancel the change: if it is in the log it
   * continues, and if a leader has received the request it may still begin.
   */
  giveUp(error: SynodError): void {
    const set = this.#request?.set;
    if (set !== undefined && set.epoch > this.#newest.epoch)
      this.#late = { set, untilMs: performance.now() + REQUEST_EXPIRY_MS };
    this.#request?.reject(error);
    this.#request = undefined;
  }

  close(error: SynodError): void {
    this.giveUp(error);
    clearInterval(this.#timer);
    this.#isClosed = true;
  }

  /**
   * Sends the reconfiguration requests that are due, and starts a timer that repeats them until the change is complete.
   */
  #watch(): void {
    if (this.#isClosed) return;
    this.#timer ??= setInterval(() => this.#turn(), ASK_MS).unref();
    this.#turn();
  }

  #turn(): void {
    const request = this.#request;
    const { epoch } = this.#newest;
    const haveArrived = this.#groupsBehind === 0;
    this.#reports = 0;
    const steps = dueSteps(this.#newest, haveArrived ? [] : this.#epochs, MEMBERS_MAX);
    // Every node, not only the leader's, requests a group's next reconfiguration step. The leader's node might never
    // request the step itself, because one of its other shards may have stopped in an earlier epoch.
    for (const { group, set } of steps.slice(0, GROUPS_AT_ONCE)) this.#ports.want(group, set, true);
    // Group 0 starts each membership change. A group cannot skip an epoch, so the change is requested only after all
    // groups have reached the current epoch.
    if (request !== undefined && request.set.epoch > epoch && haveArrived) this.#ports.want(0, request.set, true);
    if (request !== undefined || !this.isSettled) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  /**
   * Resolves the waiting caller if its membership change is complete. If a competing change was chosen instead, the
   * caller is rejected as soon as one group has learned that change.
   */
  #answer(): void {
    const request = this.#request;
    // The caller's membership change cannot be complete until the epoch that it requested has been reached.
    if (request === undefined || this.#newest.epoch < request.set.epoch) return;
    const isOwn =
      hasSameVotingRights(this.#newest.wanted ?? this.#newest.members, request.wanted) &&
      hasAddresses(this.#newest, request.wanted);
    if (isOwn && !this.isSettled) return;
    this.#request = undefined;
    if (isOwn) request.resolve();
    else busy(this.#newest).catch((error: SynodError) => request.reject(error));
  }
}

/** True if both lists have the same ids with the same voting rights. */
function hasSameVotingRights(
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

/** True if the set has each of the `wanted` members at its wanted address. */
function hasAddresses({ members }: MemberSet, wanted: readonly WantedMember[]): boolean {
  return wanted.every(({ id, host, port }) =>
    members.some((member) => member.id === id && member.host === host && member.port === port),
  );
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
