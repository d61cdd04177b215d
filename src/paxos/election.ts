/**
 * When to campaign: suspicion, the status round before a live leader is disturbed, randomized back-off, priority.
 * Liveness only; nothing here can hurt safety.
 *
 *   deadline passed ──▶ STATUS_QUERY to all ──▶ a quorum hears no leader ──▶ (catch up first) ──▶ campaign
 *                                           └▶ somebody hears one: wait another timeout
 *   bound by a lease that it granted: campaign as soon as that is over (S21)
 * @hot
 */
import { assert, CONTRACTS, ensures } from '../base/assert.ts';
import type { Prng } from '../base/prng.ts';
import type { Ballot, MemberIndex, Slot, Tick } from '../base/types.ts';
import type { LeaderHeartbeat } from './leader-heartbeat.ts';
import type { LeaseGrant } from './lease-grant.ts';
import {
  M_BALLOT,
  M_COMMIT,
  M_FROM,
  STATUS_QUERY,
  STATUS_QUERY_ELECTS,
  STATUS_QUERY_NONCE,
  STATUS_REPLY,
  STATUS_REPLY_END,
  STATUS_REPLY_HEARS,
  STATUS_REPLY_LEADER,
  STATUS_REPLY_NONCE,
  TRANSFER_APPOINTS,
} from './message.ts';
import type { Proposer } from './proposer.ts';
import { CANDIDATE, FOLLOWER, LEADER, type ReplicaState } from './replica-state.ts';

/** Answers that take up to so many election timeouts still elect a leader. */
const PATIENCE_MAX = 4;

export class Election {
  readonly #state: ReplicaState;
  readonly #proposer: Proposer;
  readonly #contact: LeaderHeartbeat;
  readonly #lease: LeaseGrant;
  readonly #prng: Prng;
  #deadline: Tick = 0;
  #heardTick: Tick = -1;
  #heartbeatTick: Tick = 0;
  #queryTick: Tick = -1;
  /** When the member that is asked in the leader's place is asked again; a campaign waits for the deadline all the same. */
  #lookTick: Tick = 0;
  #leaderlessMembers = 0;
  /** Highest watermark among the leaderless of this round. */
  #leaderlessCommit: Slot = 0;
  /** Catch up to this watermark, then campaign; 0 = no such plan. */
  campaignAt: Slot = 0;
  /** This replica campaigned, and nobody leads since. */
  #isAgain = false;
  /** A campaign is due when the lease that was granted is over. */
  #isDue = false;

  constructor(state: ReplicaState, proposer: Proposer, contact: LeaderHeartbeat, lease: LeaseGrant, prng: Prng) {
    this.#state = state;
    this.#proposer = proposer;
    this.#contact = contact;
    this.#lease = lease;
    this.#prng = prng;
    this.#deadline = this.#isPreferred ? 1 : this.#timeout();
  }

  get #isPreferred(): boolean {
    return this.#state.preferred === this.#state.configuration.self;
  }

  /** Priority: the preferred member waits the bare timeout, the others draw their jitter on top; who carries a burden waits twice as long. */
  #timeout(): number {
    const timing = this.#state.timing;
    const jitter = this.#prng.range(0, timing.electionJitterTicks);
    const patience = this.#state.isBurdened ? timing.electionTimeoutTicks : 0;
    return patience + timing.electionTimeoutTicks + (this.#isPreferred ? jitter >> 2 : jitter);
  }

  /** A new epoch begins here: nobody leads in it. `isFirst`: all expect this replica to campaign, so it waits for nothing. */
  beginEpoch(isFirst: boolean): void {
    this.#heardTick = -1;
    this.#queryTick = -1;
    this.campaignAt = 0;
    this.#isDue = isFirst && this.#mayStand;
    this.#isAgain = false;
    this.#state.isAppointed = false;
    this.#deadline = this.#state.tick + this.#timeout();
  }

  /** A sign of life of the leader `member`. */
  hear(member: MemberIndex): void {
    const state = this.#state;
    assert(member !== state.configuration.self, 'a leader does not hear itself');
    assert(state.role === FOLLOWER, 'who hears a leader follows it');
    state.leaderHint = member;
    state.relay = -1;
    this.#heardTick = state.tick;
    this.#deadline = state.tick + this.#timeout();
    this.#queryTick = -1;
    this.campaignAt = 0;
    this.#isDue = false;
    this.#isAgain = false;
  }

  /** A promise, or a leader's farewell, helps another member to lead: far from here it takes a while until that is heard, and a campaign meanwhile would undo it. */
  promised(): void {
    const state = this.#state;
    this.#proposer.stepDown();
    assert(state.role === FOLLOWER, 'who promises to another follows');
    this.#deadline = state.tick + this.#timeout();
    this.#queryTick = -1;
    this.campaignAt = 0;
    this.#isDue = false;
  }

  /** True while a leader was heard within an election timeout. */
  hearsLeader(): boolean {
    const state = this.#state;
    if (state.role === LEADER) return this.#contact.hasQuorum();
    return this.#heardTick >= 0 && state.tick - this.#heardTick < state.timing.electionTimeoutTicks;
  }

  /** The member is known to be down (its thread died): do not wait the whole timeout for it. */
  suspect(member: MemberIndex): void {
    const state = this.#state;
    if (state.role === LEADER || (state.leaderHint !== member && state.leaderHint !== -1)) return;
    if (((state.configuration.peers >>> member) & 1) === 0) return;
    state.leaderHint = -1;
    this.#heardTick = -1;
    const count = state.configuration.nodeIds.length;
    const rank = (state.configuration.self - member + count) % count;
    assert(rank >= 0 && rank < count, 'ranks are member distances');
    this.#deadline = state.tick + rank;
  }

  /**
   * One tick: a leader shows that it lives, a follower that hears none asks the others.
   *
   * ensures C4: by time alone nobody campaigns but the only voter, or who has caught up as it planned, or waited for a lease to end (S21)
   */
  onTick(): void {
    const state = this.#state;
    const isPlanned = this.#isDue || this.campaignAt > 0 || state.isQuorumAlone;
    const wasCandidate = state.role === CANDIDATE;
    if (state.role === LEADER) this.#tickLeader();
    else if (state.role === FOLLOWER && this.#mayAsk) this.#tickFollower();
    if (CONTRACTS) ensures(wasCandidate || isPlanned || state.role !== CANDIDATE, 'C4: time alone elects nobody');
  }

  /** A standby asks too: it may have slept through its removal, and nobody else would tell it (M20). */
  get #mayAsk(): boolean {
    const { hasState, isHeld, configuration, nextEpochSlot } = this.#state;
    return hasState && configuration.isMember && nextEpochSlot === 0 && !isHeld;
  }

  /** Who has no state, no vote, or no open slot left in this epoch does not stand for leader. */
  get #mayStand(): boolean {
    return this.#mayAsk && this.#state.configuration.isVoter;
  }

  #tickLeader(): void {
    const state = this.#state;
    this.#isAgain = false;
    if (this.#contact.isPrompt) state.timeoutFactor = 1;
    if (!this.#contact.hasQuorum()) {
      this.#proposer.stepDown();
      this.#heardTick = -1;
      this.#deadline = state.tick + this.#timeout();
      return;
    }
    if (state.tick - this.#heartbeatTick < state.timing.heartbeatTicks) return;
    this.heartbeat();
  }

  heartbeat(): number {
    assert(this.#state.role === LEADER, 'only a leader sends heartbeats');
    this.#heartbeatTick = this.#state.tick;
    return this.#contact.beginRound(this.#proposer.ballot);
  }

  #tickFollower(): void {
    const state = this.#state;
    if (this.#isDue || (this.campaignAt > 0 && state.commitWatermark >= this.campaignAt)) {
      this.#campaign(state.isAppointed);
      return;
    }
    if (state.tick < this.#deadline && (state.relay < 0 || state.tick < this.#lookTick)) return;
    if (this.#queryTick >= 0 && state.tick - this.#queryTick < state.timing.retryTicks) return;
    this.#query();
  }

  #query(): void {
    const state = this.#state;
    this.#queryTick = state.tick;
    this.#leaderlessMembers = state.selfBit;
    this.#leaderlessCommit = 0;
    this.campaignAt = 0;
    // An unverified sole voter waits for a standby, which may hold commands that its own copy lacks.
    if (state.isQuorumAlone && (!state.isUnverified || state.configuration.peers === 0)) {
      this.#campaign(false);
      return;
    }
    const at = state.send(STATUS_QUERY, state.configuration.peers, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = state.promisedBallot;
    words[at + M_COMMIT] = state.commitWatermark;
  }

  /**
   * Where a member that forgot asks for a ballot above all that it may have promised, the leader takes one (S12).
   *
   * ensures C3: a question makes nobody promise anything but a leader that is asked to take another ballot
   */
  onStatusQuery(message: Float64Array): void {
    const state = this.#state;
    const promised = state.promisedBallot;
    const isAskedToElect = message[STATUS_QUERY_ELECTS] === 1 && (message[M_BALLOT] as Ballot) >= state.promisedBallot;
    if (state.role === LEADER && isAskedToElect) {
      state.see(message[M_BALLOT] as Ballot);
      this.#campaignAnew();
    } else this.answerStatus(message);
    if (CONTRACTS) ensures(state.promisedBallot === promised || isAskedToElect, 'C3: a question promises nothing');
  }

  /** The answer names the nonce of its question; a leader adds the end of what its phase 1 found (S12). */
  answerStatus(message: Float64Array): void {
    const state = this.#state;
    const at = state.send(STATUS_REPLY, 1 << (message[M_FROM] as MemberIndex), state.promiseSequence);
    const words = state.outbox.words;
    const asked = message[M_COMMIT] as Slot;
    words[at + M_BALLOT] = state.promisedBallot;
    // Nobody waits to catch up with a replica that lacks what it needs.
    words[at + M_COMMIT] = state.lacksImage && asked < state.commitWatermark ? asked : state.commitWatermark;
    // A leader that asks is none any more: it began anew while others rested.
    words[at + STATUS_REPLY_HEARS] = this.hearsLeader() && state.leaderHint !== message[M_FROM] ? 1 : 0;
    words[at + STATUS_REPLY_LEADER] = state.leaderHint + 1;
    words[at + STATUS_REPLY_END] = state.role === LEADER ? this.#proposer.recoveryEnd : 0;
    words[at + STATUS_REPLY_NONCE] = message[STATUS_QUERY_NONCE];
  }

  /** A leader goes through phase 1 again in a fresh ballot. */
  #campaignAnew(): void {
    assert(this.#state.role === LEADER, 'only a leader is asked for another ballot');
    this.#proposer.stepDown();
    this.#campaign(false);
  }

  /**
   * May start a campaign, or plan one for when this replica has caught up.
   *
   * ensures C1: who campaigns heard from a leader quorum, itself included, and from none of them that a leader lives
   */
  onStatusReply(message: Float64Array): void {
    const state = this.#state;
    if (state.role !== FOLLOWER || this.#queryTick < 0 || !state.hasState) return;
    assert(this.#leaderlessMembers !== 0, 'a status round begins with this replica');
    state.see(message[M_BALLOT]);
    if (message[STATUS_REPLY_HEARS] === 1) {
      this.#reachThrough(message[M_FROM] as MemberIndex);
      return;
    }
    if (message[M_FROM] === state.relay) state.relay = -1;
    if ((message[M_COMMIT] as Slot) > this.#leaderlessCommit) this.#leaderlessCommit = message[M_COMMIT] as Slot;
    this.#leaderlessMembers |= 1 << (message[M_FROM] as MemberIndex);
    if (state.tick < this.#deadline || !this.#mayStand) return;
    if (!state.configuration.quorums.isLeaderQuorum(this.#leaderlessMembers)) return;
    state.isAppointed = false;
    this.campaignAt = this.#leaderlessCommit;
    if (state.commitWatermark >= this.campaignAt) this.#campaign(false);
    if (CONTRACTS) {
      const isAgreed =
        state.configuration.quorums.isLeaderQuorum(this.#leaderlessMembers) && message[STATUS_REPLY_HEARS] !== 1;
      ensures(state.role === FOLLOWER || isAgreed, 'C1: a campaign begins where a quorum hears no leader');
    }
  }

  /** The leader lives, and is not heard here: `member` passes on what is meant for it, and says often how far the others are. */
  #reachThrough(member: MemberIndex): void {
    const state = this.#state;
    state.relay = member;
    this.#queryTick = -1;
    this.#lookTick = state.tick + 2 * state.timing.heartbeatTicks;
    this.#deadline = state.tick + this.#timeout();
  }

  /**
   * The leader asked this replica to take over, and has given up its lease.
   *
   * ensures C2: nobody campaigns for a leader below its own promise
   */
  onTransfer(message: Float64Array): void {
    const state = this.#state;
    const promised = state.promisedBallot;
    if (!this.#mayStand || message[M_BALLOT] < state.promisedBallot) return;
    if (state.role === FOLLOWER) {
      state.releasedBallot = message[M_BALLOT] as Ballot;
      this.#campaign(message[TRANSFER_APPOINTS] === 1);
    }
    if (CONTRACTS)
      ensures(state.promisedBallot === promised || message[M_BALLOT] >= promised, 'C2: a stale leader moves nobody');
  }

  /** Every candidacy begins here. */
  #campaign(isAppointed: boolean): void {
    const state = this.#state;
    assert(state.role !== LEADER, 'a leader does not campaign');
    this.campaignAt = 0;
    this.#isDue = state.mayLead && !this.#lease.allowsCampaign(state.releasedBallot);
    if (this.#isDue || !state.mayLead) return;
    state.isAppointed = isAppointed;
    // The candidacy before this one led nowhere: its answers may have come when nobody waited for them any more.
    if (this.#isAgain && state.timeoutFactor < PATIENCE_MAX) state.timeoutFactor *= 2;
    this.#isAgain = true;
    state.relay = -1;
    this.#queryTick = -1;
    this.#deadline = state.tick + this.#timeout();
    this.#proposer.campaign();
  }

  /** A candidacy met a member that is ahead: catch up to `commit`, then try again. */
  postpone(commit: Slot): void {
    assert(this.#state.role === CANDIDATE, 'only a candidate postpones');
    this.#proposer.stepDown();
    this.campaignAt = commit;
    this.#deadline = this.#state.tick + this.#timeout();
  }
}
