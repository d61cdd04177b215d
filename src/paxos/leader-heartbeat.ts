/**
 * The leader's heartbeat rounds. They track which members still follow, and which rounds an accept quorum has answered.
 *
 * An answered round proves that no higher ballot had finished phase 1, so reads that arrived before the round began are
 * linearizable (I19, S20). A leader without answers from a quorum steps down (I18). Each round also renews the lease
 * (lease.ts).
 * @hot
 */
import { assert, CONTRACTS, ensures } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { Ballot, MemberIndex } from '../base/types.ts';
import type { CatchUp } from './catch-up.ts';
import type { Lease } from './lease.ts';
import {
  HEARTBEAT,
  HEARTBEAT_LEASE_MS,
  HEARTBEAT_QUIESCE,
  HEARTBEAT_REPLY_FLAGS,
  HEARTBEAT_REPLY_PAYLOAD,
  HEARTBEAT_ROUND,
  M_BALLOT,
  M_COMMIT,
  M_FROM,
  NO_ROUND,
  REPLY_BURDENED,
  REPLY_STAMP,
  TRANSFER,
  TRANSFER_APPOINTS,
} from './message.ts';
import type { ReplicaState } from './replica-state.ts';

/**
 * The value of `#readsEnd` while heartbeat rounds may confirm reads without limit, that is, until the leader proposes a
 * stop-sign. It is -1 rather than Infinity, which would make V8 allocate a heap number for each confirmed round.
 */
const NO_END = -1;

export class LeaderHeartbeat {
  readonly #state: ReplicaState;
  readonly lease: Lease;
  /** The number of the most recently started heartbeat round. It is not reset when a new leadership begins. */
  roundSerial = 0;
  /** The highest round that an accept quorum has answered in this leadership. */
  confirmedRound = 0;
  /**
   * The last heartbeat round that may confirm reads, or NO_END if there is no limit. Rounds that begin after the leader
   * has proposed a stop-sign must not confirm reads (rule M12).
   */
  #readsEnd = NO_END;
  /**
   * The value of `roundSerial` when this leadership began. Only rounds with higher numbers belong to this leadership.
   */
  #firstRound = 0;
  readonly #lastRound = new Float64Array(MEMBERS_MAX);
  /**
   * A bit mask of the members whose last heartbeat response said that they should not become leader, for example
   * because their WAL is full or slow.
   */
  #burdened = 0;
  readonly #lastReplyTick = new Float64Array(MEMBERS_MAX);

  constructor(state: ReplicaState, lease: Lease) {
    this.#state = state;
    this.lease = lease;
  }

  /** Starts a leadership. Earlier responses no longer count, and each member has one election timeout to respond. */
  reset(): void {
    this.confirmedRound = this.roundSerial;
    this.#firstRound = this.roundSerial;
    this.#readsEnd = NO_END;
    this.#lastRound.fill(0);
    this.#burdened = 0;
    this.#lastReplyTick.fill(this.#state.tick);
    this.lease.begin();
  }

  /**
   * Stops both lease reads and quorum-confirmed reads before a stop-sign is proposed. The next epoch's members have
   * promised nothing to this leader, so they could commit writes that such reads would miss.
   *
   * ensures Q4: the lease is revoked, and no round that begins from now on confirms a read (M11, M12)
   */
  endReads(): void {
    this.#readsEnd = this.roundSerial;
    this.lease.revoke();
    if (CONTRACTS) ensures(this.lease.askedMs === 0, 'Q4: no lease may be requested after a stop-sign');
  }

  /** Sends a HEARTBEAT to all members and returns the round's number. */
  beginRound(ballot: Ballot): number {
    const state = this.#state;
    assert(ballot === state.promisedBallot, "a leader's ballot must equal its promise");
    this.roundSerial += 1;
    this.#lastRound[state.configuration.self] = this.roundSerial;
    this.#lastReplyTick[state.configuration.self] = state.tick;
    this.lease.onRound(this.roundSerial);
    if (state.configuration.peers !== 0) {
      const at = state.send(HEARTBEAT, state.configuration.peers, 0);
      const words = state.outbox.words;
      words[at + M_BALLOT] = ballot;
      words[at + M_COMMIT] = state.commitWatermark;
      words[at + HEARTBEAT_ROUND] = this.roundSerial;
      words[at + HEARTBEAT_LEASE_MS] = this.lease.askedMs;
      words[at + HEARTBEAT_QUIESCE] = state.quiesceRound > 0 ? 1 : 0;
    }
    this.#confirm(this.roundSerial);
    return this.roundSerial;
  }

  /**
   * Sends the commit watermark to all members.
   *
   * ensures Q6: a commit notice belongs to no round and asks for no lease, so a response to it confirms nothing
   */
  sendNotice(): void {
    const state = this.#state;
    if (state.configuration.peers === 0) return;
    const at = state.send(HEARTBEAT, state.configuration.peers, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = state.promisedBallot;
    words[at + M_COMMIT] = state.commitWatermark;
    words[at + HEARTBEAT_ROUND] = NO_ROUND;
    if (CONTRACTS)
      ensures(
        words[at + HEARTBEAT_ROUND] === NO_ROUND && words[at + HEARTBEAT_LEASE_MS] === 0,
        'Q6: a commit notice must have no round and no lease',
      );
  }

  /** Records that a member is alive. Any response in the leader's ballot counts. */
  onContact(from: MemberIndex): void {
    assert(from !== this.#state.configuration.self, 'a response must come from another member');
    this.#lastReplyTick[from] = this.#state.tick;
  }

  /**
   * Handles a HEARTBEAT_REPLY in the leader's ballot, and stores the member's vote payload from it. The vote payload is
   * a number that the application on that member has set.
   *
   * ensures Q5: the payload stored for a member comes from that member's response to the newest round
   */
  onAnswer(message: Float64Array): void {
    const from = message[M_FROM] as MemberIndex;
    const { payloads } = this.#state;
    const flags = message[HEARTBEAT_REPLY_FLAGS];
    const isBurdened = (flags & REPLY_BURDENED) !== 0;
    const stamp = Math.floor(flags / REPLY_STAMP);
    const isNewest = message[HEARTBEAT_ROUND] >= this.#lastRound[from];
    if (isNewest) payloads[from] = message[HEARTBEAT_REPLY_PAYLOAD];
    this.onReply(from, message[HEARTBEAT_ROUND], isBurdened, stamp);
    if (CONTRACTS)
      ensures(
        !isNewest || payloads[from] === message[HEARTBEAT_REPLY_PAYLOAD],
        'Q5: the newest vote payload must be kept',
      );
  }

  /**
   * Counts a member's response to heartbeat round `round`. `stamp` is the member's clock reading if the member granted
   * the lease, and 0 otherwise.
   *
   * requires Q1: this leader began the round
   * ensures  Q2: a round stays confirmed once an accept quorum has answered it or later ones (I19)
   * ensures  Q3: the member counts toward the leader's quorum for one election timeout (I18)
   */
  onReply(from: MemberIndex, round: number, isBurdened: boolean, stamp = 0): void {
    assert(round <= this.roundSerial, 'Q1: a response must belong to a round that has begun');
    this.onContact(from);
    this.lease.onGrant(from, round, stamp);
    this.#burdened = isBurdened ? this.#burdened | (1 << from) : this.#burdened & ~(1 << from);
    if (round <= this.#lastRound[from]) return;
    this.#lastRound[from] = round;
    this.#confirm(round);
  }

  /**
   * Advances `confirmedRound` to the highest heartbeat round, up to `round`, that an accept quorum has answered. A
   * response to a later round also counts for all earlier rounds.
   */
  #confirm(round: number): void {
    const { nodeIds, quorums } = this.#state.configuration;
    for (let m = 0; m < nodeIds.length; m++) {
      const last = this.#lastRound[m];
      const candidate = this.#readsEnd === NO_END || last < this.#readsEnd ? last : this.#readsEnd;
      if (candidate > round || candidate <= this.confirmedRound) continue;
      if (quorums.isAcceptQuorum(this.#answeredBy(candidate))) this.confirmedRound = candidate;
    }
    assert(this.confirmedRound <= this.roundSerial, 'a confirmed round must have begun');
    if (CONTRACTS)
      ensures(this.confirmedRound >= this.#firstRound, 'Q2: a confirmed round must belong to this leadership');
  }

  /** Returns the mask of members that have answered `round` or a later one. */
  #answeredBy(round: number): number {
    let members = 0;
    for (let m = 0; m < this.#state.configuration.nodeIds.length; m++)
      if (this.#lastRound[m] >= round) members |= 1 << m;
    return members;
  }

  /**
   * Returns true if the member has answered a heartbeat of this leadership and was heard within the election timeout. A
   * member that lost its state answers no heartbeats until it has rejoined.
   */
  takesPart(member: MemberIndex): boolean {
    return this.#lastRound[member] > 0 && !this.isSilent(member);
  }

  /** Returns true if the member has not responded for an election timeout during this leadership. */
  isSilent(member: MemberIndex): boolean {
    const { timing, tick } = this.#state;
    return this.#lastReplyTick[member] < tick - timing.electionTimeoutTicks;
  }

  /** Returns true if the member is another voter that responded recently and is willing to lead. */
  isFit(member: MemberIndex): boolean {
    const { configuration, timing, tick } = this.#state;
    const fit = configuration.quorums.voters & ~this.#burdened;
    const isOther = member !== configuration.self && (fit & (1 << member)) !== 0;
    return isOther && this.#lastReplyTick[member] >= tick - 3 * timing.heartbeatTicks;
  }

  /**
   * Returns the best member to take over leadership: the responsive, willing voter with the highest commit watermark.
   * Returns -1 if there is no such voter.
   */
  successor(catchUp: CatchUp): MemberIndex {
    const { configuration } = this.#state;
    let best = -1;
    for (let m = 0; m < configuration.nodeIds.length; m++) {
      if (!this.isFit(m)) continue;
      if (best < 0 || catchUp.commitOf(m) > catchUp.commitOf(best)) best = m;
    }
    return best;
  }

  /**
   * Gives up the lease and asks `member` to campaign. Members that granted the lease to `ballot` may then answer the
   * PREPARE of `member` without waiting for the lease to expire (rule S21).
   */
  transfer(ballot: Ballot, member: MemberIndex, isAppointed: boolean): void {
    const state = this.#state;
    if (member === state.configuration.self) return;
    this.lease.revoke();
    const at = state.send(TRANSFER, 1 << member, 0);
    state.outbox.words[at + M_BALLOT] = ballot;
    state.outbox.words[at + M_COMMIT] = state.commitWatermark;
    state.outbox.words[at + TRANSFER_APPOINTS] = isAppointed ? 1 : 0;
  }

  /**
   * True if a quorum has answered the current or the previous heartbeat round, which shows that responses arrive as
   * fast as the configured timeouts assume.
   */
  get isPrompt(): boolean {
    return this.confirmedRound > this.#firstRound && this.roundSerial - this.confirmedRound <= 1;
  }

  /** Returns true if a quorum has responded within the election timeout (I18), as seen `ticksAhead` from now. */
  hasQuorum(ticksAhead = 0): boolean {
    const state = this.#state;
    const oldest = state.tick + ticksAhead - state.timing.electionTimeoutTicks * state.timeoutFactor;
    let members = state.selfBit;
    for (let m = 0; m < state.configuration.nodeIds.length; m++) {
      if (this.#lastReplyTick[m] >= oldest) members |= 1 << m;
    }
    return state.configuration.quorums.isLeaderQuorum(members);
  }
}
