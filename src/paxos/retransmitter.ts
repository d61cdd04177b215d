/**
 * Decides when a leader repeats an ACCEPT. A link that stays connected loses nothing, so a repetition without a loss only
 * delays the values behind it. A slot is therefore repeated to a member on evidence, and by time only as a last resort.
 *
 *   the frame found no room, or the link is new ───┐
 *   the member has voted for a later slot ─────────┼─▶ window.resendTo ─▶ the proposer repeats the ACCEPT in this tick
 *   no vote for a timeout plus the link's backlog ─┘
 *
 * The timeout covers a frame that the receiver dropped. As in `RetryTimeout`, it is twice the time of the member's last
 * vote, and doubles with each repetition. This file affects only liveness, never safety.
 * @hot
 */
import { CONTRACTS, ensures } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { MemberIndex, Slot } from '../base/types.ts';
import { HEARTBEAT_REPLY_FLAGS, M_COMMIT, M_FROM, REPLY_BURDENED } from './message.ts';
import type { ReplicaState } from './replica-state.ts';
import { PROPOSAL_OPEN } from './slot-window.ts';

/** The timeout grows to at most this many times its least value. */
export const RETRY_FACTOR_MAX = 8;

const perMember = (): number[] => new Array<number>(MEMBERS_MAX).fill(0);

export class Retransmitter {
  readonly #state: ReplicaState;
  /** One past the highest slot for which each member has voted in this leadership. */
  readonly #votedEnd = perMember();
  /** ACCEPTs for this slot and later ones were sent after every repetition, so a vote for one shows earlier losses. */
  readonly #orderedFrom = perMember();
  /** The tick of each member's last new vote or timeout. */
  readonly #movedTick = perMember();
  /** The ticks for which the leader waited for each member's last vote. */
  readonly #voteTicks = perMember();
  /** The number of consecutive timeouts. */
  readonly #timeouts = perMember();
  /** The connection that carried the ACCEPTs in flight (`ReplicaState.linkSerials`). */
  readonly #linkSerials = perMember();
  /** Each member's last reported commit watermark, and the mask of those that reported a burden. */
  readonly #commits = perMember();
  #burdened = 0;

  constructor(state: ReplicaState) {
    this.#state = state;
  }

  /** Starts a leadership. */
  begin(): void {
    this.#votedEnd.fill(0);
    this.#orderedFrom.fill(0);
    this.#voteTicks.fill(0);
    this.#timeouts.fill(0);
    for (let m = 0; m < MEMBERS_MAX; m++) this.#linkSerials[m] = this.#state.linkSerials[m];
  }

  /** The least timeout. Nothing is overdue within two round trips to a quorum. */
  get leastTicks(): number {
    const { retryTicks, tickMs } = this.#state.timing;
    const farTicks = tickMs === undefined ? 0 : Math.ceil((2 * this.#state.quorumRoundTripUs) / (1000 * tickMs));
    return Math.max(retryTicks, farTicks);
  }

  /** Records a member's votes for the slots from `first` to before `end`. Call it before they are counted. */
  onVotes(member: MemberIndex, first: Slot, end: Slot): void {
    const { window, tick } = this.#state;
    if (end <= first) return;
    const isNew = window.contains(first) && ((window.acceptedMembers[window.index(first)] >>> member) & 1) === 0;
    if (!isNew && end <= this.#votedEnd[member]) return;
    if (isNew && this.#movedTick[member] < tick) {
      const sentTick = window.sentTick[window.index(first)];
      const since = this.#timeouts[member] > 0 ? sentTick : Math.max(sentTick, this.#movedTick[member]);
      this.#voteTicks[member] = tick - since;
    }
    if (end > this.#votedEnd[member]) this.#votedEnd[member] = end;
    this.#movedTick[member] = tick;
    this.#timeouts[member] = 0;
  }

  /**
   * Ends the backoff of a member that is catching up or whose log has room again. It has probably dropped the ACCEPTs
   * so far, and may accept the next.
   */
  onHeartbeatReply(reply: Float64Array): void {
    const member = reply[M_FROM] as MemberIndex;
    const bit = 1 << member;
    const isBurdened = (reply[HEARTBEAT_REPLY_FLAGS] & REPLY_BURDENED) !== 0;
    const isRelieved = !isBurdened && (this.#burdened & bit) !== 0;
    this.#burdened = isBurdened ? this.#burdened | bit : this.#burdened & ~bit;
    if (isRelieved) this.#voteTicks[member] = 0;
    if (isRelieved || reply[M_COMMIT] > this.#commits[member]) this.#timeouts[member] = 0;
    this.#commits[member] = reply[M_COMMIT] as Slot;
  }

  /** Records that an ACCEPT to `members` follows those for later slots, whose votes then prove nothing about it. */
  onOutOfOrder(members: number): void {
    const { nextSlot } = this.#state.window;
    for (let m = 0; members >>> m !== 0; m++) if (((members >>> m) & 1) === 1) this.#orderedFrom[m] = nextSlot;
  }

  /**
   * Marks the open slots that must be sent again in `window.resendTo`. Returns the mask of the members whose link is up.
   *
   * ensures P29: a slot is marked for a member if its link is new, or if it has voted for a slot that was sent later
   * ensures P30: otherwise, only once it has cast no vote for its timeout plus its link's backlog
   */
  markLost(): number {
    const { configuration, linkSerials, window } = this.#state;
    let linked = 0;
    for (let m = 0; configuration.peers >>> m !== 0; m++) {
      if (((configuration.peers >>> m) & 1) === 0) continue;
      const isNewLink = linkSerials[m] !== this.#linkSerials[m];
      this.#linkSerials[m] = linkSerials[m];
      if (linkSerials[m] === 0) continue;
      linked |= 1 << m;
      if (isNewLink) this.#timeouts[m] = 0;
      if (window.nextSlot > window.base) this.#markLostBy(m, isNewLink);
    }
    return linked;
  }

  #markLostBy(member: MemberIndex, isNewLink: boolean): void {
    const { window, tick } = this.#state;
    const bit = 1 << member;
    const patience = this.#patience(member);
    const isStalled = tick - this.#movedTick[member] >= patience;
    const skippedEnd = this.#votedEnd[member] > this.#orderedFrom[member] ? this.#votedEnd[member] : 0;
    let isOverdue = false;
    for (let slot = window.base; slot < window.nextSlot; slot++) {
      const i = window.index(slot);
      if (window.proposal[i] !== PROPOSAL_OPEN || ((window.acceptedMembers[i] | window.resendTo[i]) & bit) !== 0)
        continue;
      // A receiver that has dropped one frame has usually dropped the next ones too.
      isOverdue ||= isStalled && tick - window.sentTick[i] >= patience;
      if (isNewLink || slot < skippedEnd || isOverdue) window.resendTo[i] |= bit;
    }
    if (isOverdue || isNewLink) this.#movedTick[member] = tick;
    if (isOverdue && !isNewLink && 1 << this.#timeouts[member] < RETRY_FACTOR_MAX) this.#timeouts[member] += 1;
    if (CONTRACTS) ensures(patience >= this.#state.timing.retryTicks, 'P30: a timeout must not be below the least');
  }

  #patience(member: MemberIndex): number {
    const least = this.leastTicks;
    const backedOff = Math.max(least, 2 * this.#voteTicks[member]) << this.#timeouts[member];
    return Math.min(backedOff, RETRY_FACTOR_MAX * least) + this.#state.backlogTicks[member];
  }
}
