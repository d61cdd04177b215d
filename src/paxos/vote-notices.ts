/**
 * Vote notices let a follower answer a write after one round trip instead of two (I27, S29). The leader says up to which
 * slot its own votes are durable. If two voters are an accept quorum, a follower with a durable vote in the same ballot
 * then knows that the slot is chosen (learner.ts).
 *
 *   follower                                  leader
 *   ├── FORWARD, asks for notices ───────────▶│ proposes
 *   │◀─ ACCEPT ───────────────────────────────┤
 *   │ vote durable                            │ vote durable: raises the read floor
 *   │◀─ vote notice ──────────────────────────┤
 *   │ chosen: applies, replies                │
 *   ├── ACCEPTED ────────────────────────────▶│ chosen
 *
 * The follower acknowledges a write that the leader does not yet know to be chosen, so reads must wait for every announced
 * slot. The leader therefore sends notices only if they save time, and if that wait harms no read.
 * @hot
 */
import { CONTRACTS, ensures } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { Ballot, MemberIndex, Slot } from '../base/types.ts';
import {
  FORWARD_NOTICE_BALLOT,
  FORWARD_PASSED,
  HEARTBEAT,
  HEARTBEAT_ROUND,
  HEARTBEAT_VOTED_SLOTS,
  M_BALLOT,
  M_COMMIT,
  M_FROM,
  NO_ROUND,
} from './message.ts';
import type { Proposer } from './proposer.ts';
import { FAR_US, LEADER, type ReplicaState } from './replica-state.ts';

/** No notice is sent for this long after a sign that it would delay reads. */
export const NOTICE_PAUSE_MS = 1000;
/** A follower's request lasts this long. It proves that the follower's disk was healthy, so it must not get old. */
export const NOTICE_REQUEST_MS = 250;
/** A vote is overdue after two round trips and this time, which allows for the follower's flush. */
export const OVERDUE_MS = 100;

export class VoteNotices {
  readonly #state: ReplicaState;
  readonly #proposer: Proposer;
  #requestedMs = 0;
  /** When reads last needed the lease or asked for a grant, and when votes were last overdue or a transfer began. */
  #leasedMs = Number.NEGATIVE_INFINITY;
  #troubledMs = Number.NEGATIVE_INFINITY;
  /** One past the last slot that was announced in this leadership. */
  #end: Slot = 0;
  /** The slots below `#watchedEnd` were proposed before `#watchedMs`. */
  #watchedEnd: Slot = 0;
  #watchedMs = 0;

  constructor(state: ReplicaState, proposer: Proposer) {
    this.#state = state;
    this.#proposer = proposer;
  }

  /** Starts a leadership. */
  reset(): void {
    this.#state.noticeMembers = 0;
    this.#end = 0;
    this.#watchedEnd = 0;
  }

  /**
   * The ballot with which this follower's FORWARD asks for notices, or 0.
   *
   * ensures L10: only a trusted voter asks, and only while its log is neither full nor slow
   */
  get requestBallot(): Ballot {
    const { configuration, isBurdened, promisedBallot, voting } = this.#state;
    return configuration.isVoter && voting === 'trusted' && !isBurdened ? promisedBallot : 0;
  }

  /**
   * Takes or withdraws the request in a FORWARD. One that its sender has relayed says nothing about that sender.
   *
   * ensures P24: a request counts only if its sender is far away, caught up, in this ballot, and a quorum with the leader
   */
  onForward(forward: Float64Array): void {
    const state = this.#state;
    const from = forward[M_FROM] as MemberIndex;
    if (forward[FORWARD_PASSED] !== 0) return;
    state.noticeMembers &= ~(1 << from);
    if (state.role !== LEADER || state.roundTripsUs[from] < FAR_US) return;
    if (forward[FORWARD_NOTICE_BALLOT] !== state.promisedBallot || !state.isQuorumWith(from)) return;
    if (forward[M_COMMIT] + state.timing.windowSlotsMax < state.commitWatermark) return;
    state.noticeMembers |= 1 << from;
    this.#requestedMs = state.clock[0];
  }

  /** Reports a read under this leader's lease, or a request for a read grant. Both need a read index that is committed. */
  onLeaseRead(): void {
    this.#leasedMs = this.#state.clock[0];
  }

  /** Reports a transfer of leadership, which would take longer if another follower got ahead of the successor. */
  onTransfer(): void {
    this.#troubledMs = this.#state.clock[0];
  }

  /** True if this group's size and its reads allow notices. */
  get areAvailable(): boolean {
    const { configuration, holders } = this.#state;
    return configuration.quorums.acceptQuorum === 2 && holders === 0 && !this.#isRecent(this.#leasedMs);
  }

  #isRecent(ms: number): boolean {
    const { clock, timing } = this.#state;
    return clock[0] - ms < (timing.noticePauseMs ?? NOTICE_PAUSE_MS);
  }

  /** True if a member with this commit watermark has learned an announced slot for which this leader lacks its vote. */
  hasLostVote(commit: Slot): boolean {
    const { commitWatermark, role } = this.#state;
    return role === LEADER && commit > commitWatermark && this.#end > commitWatermark;
  }

  /**
   * Ends old requests, and watches for overdue votes, also before a follower has asked.
   *
   * ensures P25: no notice follows an old request, an overdue vote, a transfer, a lease read or a request for a grant
   */
  onTick(): void {
    const state = this.#state;
    const now = state.clock[0];
    if (state.role !== LEADER || now - this.#requestedMs >= NOTICE_REQUEST_MS) state.noticeMembers = 0;
    if (state.role !== LEADER || state.commitWatermark >= this.#watchedEnd) {
      const { nextSlot } = state.window;
      const isOpen = state.role === LEADER && nextSlot > state.commitWatermark;
      this.#watchedEnd = isOpen && this.#longestRoundTripUs() >= FAR_US ? nextSlot : 0;
      this.#watchedMs = now;
    } else if (now - this.#watchedMs > (2 * this.#longestRoundTripUs()) / 1000 + OVERDUE_MS) this.#troubledMs = now;
  }

  #longestRoundTripUs(): number {
    const { configuration, roundTripsUs } = this.#state;
    let longest = 0;
    for (let m = 0; m < MEMBERS_MAX; m++)
      if (((configuration.quorums.voters >>> m) & 1) === 1 && roundTripsUs[m] > longest) longest = roundTripsUs[m];
    return longest;
  }

  /**
   * Sends a notice if more of this leader's votes are durable. The driver publishes the read index before it sends.
   *
   * ensures P26: a notice covers only durable votes, and the read index covers the notice (I27, S29)
   * ensures P27: only a trusted leader sends one, which has committed the slots that it recovered, has no holders of read
   *         grants, has proposed no stop-sign and is not leaving; a distrusted member gets none
   */
  announce(): void {
    const state = this.#state;
    const proposer = this.#proposer;
    if ((state.noticeMembers & ~state.distrusted) === 0 || !proposer.isOpen) return;
    const { commitWatermark, configuration } = state;
    const end = proposer.votedEnd;
    if (end <= this.#end || end <= commitWatermark) return;
    if (state.voting !== 'trusted' || commitWatermark < proposer.recoveryEnd) return;
    if (!this.areAvailable || this.#isRecent(this.#troubledMs)) return;
    this.#end = end;
    if (end > proposer.readFloor) proposer.readFloor = end;
    const at = state.send(HEARTBEAT, configuration.peers & configuration.quorums.voters & ~state.distrusted, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = state.promisedBallot;
    words[at + M_COMMIT] = commitWatermark;
    words[at + HEARTBEAT_ROUND] = NO_ROUND;
    words[at + HEARTBEAT_VOTED_SLOTS] = end - commitWatermark;
    if (CONTRACTS) {
      const isDurable = state.window.voteSequence[state.window.index(end - 1)] <= state.persistedSequence;
      ensures(isDurable && proposer.readFloor >= end, 'P26: an announced vote must be durable, and must hold reads');
    }
  }
}
