/**
 * Decides when to campaign. A pre-vote round keeps a replica from disturbing a live leader, and randomized timeouts
 * favor the preferred member. This file affects only liveness, never safety.
 *
 *   timeout ──▶ STATUS_QUERY to all ──▶ a quorum hears no leader ──▶ (catch up first) ──▶ campaign
 *                                   └▶ some member hears a leader: wait for another timeout
 *   bound by a lease that it granted: campaign as soon as the lease expires (S21)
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
import { FIRST_FIT } from './preferred-leader.ts';
import type { Proposer } from './proposer.ts';
import { CANDIDATE, FOLLOWER, LEADER, type ReplicaState } from './replica-state.ts';

/**
 * The largest factor by which a candidate lengthens its timeouts after failed campaigns. An election can therefore
 * succeed even if responses take up to this many election timeouts.
 */
const TIMEOUT_FACTOR_MAX = 4;
/**
 * A campaign needs the candidate's flush and then a voter's, which may queue behind another (rule S2). Each tick that a
 * promise waits for the local disk therefore gives the campaign this many more.
 */
const FLUSHES_PER_CAMPAIGN = 3;
/** The most election timeouts that are added in this way. */
const GRACE_TIMEOUTS_MAX = 64;
/** The election timeouts that a campaign gets in addition if TIMEOUT_FACTOR_MAX was not enough for the voters' disks. */
const LAST_GRACE_TIMEOUTS = 8;

export class Election {
  readonly #state: ReplicaState;
  readonly #proposer: Proposer;
  readonly #heartbeats: LeaderHeartbeat;
  readonly #lease: LeaseGrant;
  readonly #prng: Prng;
  #deadline: Tick = 0;
  #heardTick: Tick = -1;
  #heartbeatTick: Tick = 0;
  #queryTick: Tick = -1;
  /**
   * The tick at which to send the next STATUS_QUERY while this replica cannot reach the leader directly and uses
   * another member as a relay. These queries poll for the commit watermark, and start no campaign before the election
   * timeout (`#deadline`).
   */
  #relayPollTick: Tick = 0;
  #relayAnswerTick: Tick = 0;
  #leaderlessMembers = 0;
  /** The highest commit watermark among the members that reported, in this pre-vote round, that they hear no leader. */
  #leaderlessCommit: Slot = 0;
  /** The commit watermark that this replica must catch up to before it campaigns, or 0 if no campaign is planned. */
  campaignAt: Slot = 0;
  /** True if this replica has campaigned and no leader has emerged since. */
  #isRetry = false;
  /** True if this replica is to campaign as soon as the lease that it granted to the previous leader has expired. */
  #isDue = false;

  constructor(state: ReplicaState, proposer: Proposer, contact: LeaderHeartbeat, lease: LeaseGrant, prng: Prng) {
    this.#state = state;
    this.#proposer = proposer;
    this.#heartbeats = contact;
    this.#lease = lease;
    this.#prng = prng;
    this.#deadline = this.#isPreferred ? 1 : this.#timeout();
  }

  get #isPreferred(): boolean {
    const { preferred, configuration, selfBit } = this.#state;
    const { voters } = configuration.quorums;
    return preferred === FIRST_FIT ? (voters & -voters) === selfBit : preferred === configuration.self;
  }

  /**
   * Returns a randomized election timeout in ticks. The preferred leader gets only a quarter of the random jitter, so
   * it tends to campaign first. A member whose WAL is full or slow, or that lags in applying, waits one extra election timeout.
   */
  #timeout(): number {
    const timing = this.#state.timing;
    const jitter = this.#prng.range(0, timing.electionJitterTicks);
    const patience = this.#state.isBurdened || this.#state.isLagging ? timing.electionTimeoutTicks : 0;
    return patience + timing.electionTimeoutTicks + (this.#isPreferred ? jitter >> 2 : jitter);
  }

  /**
   * Resets the election state for a new epoch, which has no leader yet. If `isFirst` is true, this replica is the
   * designated first candidate and campaigns without waiting for a timeout.
   */
  beginEpoch(isFirst: boolean): void {
    this.#heardTick = -1;
    this.#queryTick = -1;
    this.campaignAt = 0;
    this.#isDue = isFirst && this.#mayCampaign;
    this.#isRetry = false;
    this.#state.isAppointed = false;
    this.#deadline = this.#state.tick + this.#timeout();
  }

  /** Records a message from the leader `member`, and restarts the election timeout. */
  onLeaderMessage(member: MemberIndex): void {
    const state = this.#state;
    assert(member !== state.configuration.self, 'a leader must not receive its own heartbeat');
    assert(state.role === FOLLOWER, 'a member that hears a leader must be a follower');
    state.leaderHint = member;
    state.relay = -1;
    this.#heardTick = state.tick;
    this.#deadline = state.tick + this.#timeout();
    this.#queryTick = -1;
    this.campaignAt = 0;
    this.#isDue = false;
    this.#isRetry = false;
  }

  /**
   * Steps down and restarts the election timeout, after this replica has promised to another candidate or has
   * transferred its leadership. The new leader's first heartbeat may take a while to arrive, and a campaign in the
   * meantime would depose that leader.
   */
  promised(): void {
    const state = this.#state;
    this.#proposer.stepDown();
    assert(state.role === FOLLOWER, 'a member that promised to another must be a follower');
    this.#deadline = state.tick + this.#timeout();
    this.#queryTick = -1;
    this.campaignAt = 0;
    this.#isDue = false;
  }

  /** Returns true if a leader was heard within the last election timeout. */
  hearsLeader(): boolean {
    const state = this.#state;
    if (state.role === LEADER) return this.#heartbeats.hasQuorum();
    return this.#heardTick >= 0 && state.tick - this.#heardTick < state.timing.electionTimeoutTicks;
  }

  /** Shortens the election timeout because `member` is known to be down, for example because its thread has died. */
  suspect(member: MemberIndex): void {
    const state = this.#state;
    if (state.role === LEADER || (state.leaderHint !== member && state.leaderHint !== -1)) return;
    if (((state.configuration.peers >>> member) & 1) === 0) return;
    state.leaderHint = -1;
    this.#heardTick = -1;
    const count = state.configuration.nodeIds.length;
    const rank = (state.configuration.self - member + count) % count;
    assert(rank >= 0 && rank < count, 'an election rank must be a distance between member indices');
    // Writes would wait for the backlog of a leader that lags in applying.
    this.#deadline = state.tick + rank + (state.isLagging ? state.timing.electionTimeoutTicks : 0);
  }

  /**
   * On each tick, a leader sends heartbeats when they are due, and a follower that hears no leader starts a pre-vote
   * round.
   *
   * ensures C4: a tick starts a campaign only for a sole voter, or if one was deferred until catch-up or lease expiry
   * (S21)
   */
  onTick(): void {
    const state = this.#state;
    const isPlanned = this.#isDue || this.campaignAt > 0 || state.isQuorumAlone;
    const wasCandidate = state.role === CANDIDATE;
    if (state.persistedSequence < state.promiseSequence) this.#awaitPromise();
    if (state.role === LEADER) this.#tickLeader();
    else if (state.role === FOLLOWER && this.#mayPreVote) this.#tickFollower();
    if (CONTRACTS)
      ensures(wasCandidate || isPlanned || state.role !== CANDIDATE, 'C4: a tick alone must not start a campaign');
  }

  /** The number of ticks before the one with a leader's next heartbeat or a follower's timeout, or 0 in an election. */
  get silentTicks(): number {
    const { role, tick, timing, leaderHint, relay } = this.#state;
    if (role === CANDIDATE || !this.#mayPreVote || this.#isDue || this.campaignAt > 0) return 0;
    if (role === FOLLOWER) return leaderHint < 0 || relay >= 0 ? 0 : Math.max(0, this.#deadline - tick - 1);
    const ticks = Math.max(0, this.#heartbeatTick + timing.heartbeatTicks - tick - 1);
    return this.#state.timeoutFactor === 1 && this.#heartbeats.hasQuorum(ticks) ? ticks : 0;
  }

  /**
   * True if this replica may send pre-vote queries. A standby (non-voting member) sends them too, although it never
   * campaigns: if it was removed from the cluster without being told, it finds out from the responses (rule M20).
   */
  get #mayPreVote(): boolean {
    const { hasState, isHeld, configuration, nextEpochSlot } = this.#state;
    return hasState && configuration.isMember && nextEpochSlot === 0 && !isHeld;
  }

  /**
   * A replica may campaign only if it is a voter, its state machine is usable, and its epoch has not ended. A replica
   * whose data was rolled back to an older copy must also have finished rejoining, or two such replicas could elect
   * each other and lose acknowledged writes (rule T10).
   */
  get #mayCampaign(): boolean {
    const { configuration, voting } = this.#state;
    const isRolledBack = voting === 'rolledBack' || voting === 'pairAsking' || voting === 'pairProvisional';
    return this.#mayPreVote && configuration.isVoter && !isRolledBack;
  }

  /**
   * No candidate can count this replica's promise before it is durable, so that time does not count as a failed election.
   * Otherwise members with slow disks would replace each ballot before it could win.
   */
  #awaitPromise(): void {
    const { role, timing } = this.#state;
    if (role === FOLLOWER) this.#deadline += 1;
    else if (this.#proposer.graceTicks < GRACE_TIMEOUTS_MAX * timing.electionTimeoutTicks)
      this.#proposer.graceTicks += FLUSHES_PER_CAMPAIGN;
  }

  #tickLeader(): void {
    const state = this.#state;
    this.#isRetry = false;
    if (this.#heartbeats.isPrompt) state.timeoutFactor = 1;
    if (!this.#heartbeats.hasQuorum()) {
      this.#proposer.stepDown();
      this.#heardTick = -1;
      this.#deadline = state.tick + this.#timeout();
      return;
    }
    if (state.tick - this.#heartbeatTick < state.timing.heartbeatTicks) return;
    this.heartbeat();
  }

  heartbeat(): number {
    assert(this.#state.role === LEADER, 'only a leader may send heartbeats');
    this.#heartbeatTick = this.#state.tick;
    return this.#heartbeats.beginRound(this.#proposer.ballot);
  }

  #tickFollower(): void {
    const state = this.#state;
    if (this.#isDue || (this.campaignAt > 0 && state.commitWatermark >= this.campaignAt)) {
      this.#campaign(state.isAppointed);
      return;
    }
    if (state.tick < this.#deadline && (state.relay < 0 || state.tick < this.#relayPollTick)) return;
    if (this.#queryTick >= 0 && state.tick - this.#queryTick < state.timing.retryTicks) return;
    this.#query();
  }

  #query(): void {
    const state = this.#state;
    this.#queryTick = state.tick;
    this.#leaderlessMembers = state.selfBit;
    this.#leaderlessCommit = 0;
    this.campaignAt = 0;
    // A sole voter campaigns without a pre-vote. The exception is an unverified voter, whose data directory may be a
    // stale copy: it first queries the standbys, which may hold commands that it lacks.
    if (state.isQuorumAlone && (!state.isUnverified || (state.configuration.peers & ~state.waivedMembers) === 0)) {
      this.#campaign(false);
      return;
    }
    const at = state.send(STATUS_QUERY, state.configuration.peers, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = state.promisedBallot;
    words[at + M_COMMIT] = state.commitWatermark;
  }

  /**
   * Answers a STATUS_QUERY. A member that lost its state may use the query to ask for a ballot higher than any that it
   * may have promised before the loss. If this replica leads, it then campaigns again with such a ballot (rule S12).
   *
   * ensures C3: a query changes no promise, except that of a leader that is asked for a new ballot
   */
  onStatusQuery(message: Float64Array): void {
    const state = this.#state;
    const promised = state.promisedBallot;
    const isAskedToElect = message[STATUS_QUERY_ELECTS] === 1 && (message[M_BALLOT] as Ballot) >= state.promisedBallot;
    if (state.role === LEADER && isAskedToElect) {
      state.see(message[M_BALLOT] as Ballot);
      this.#campaignAgain();
    } else this.answerStatus(message);
    if (CONTRACTS)
      ensures(state.promisedBallot === promised || isAskedToElect, 'C3: a pre-vote must not change the promise');
  }

  /**
   * Sends the STATUS_REPLY to a STATUS_QUERY, repeating the query's nonce. A leader also reports the end of the slots
   * that it recovered in phase 1, which a rejoining member must learn before it votes again (rule S12).
   */
  answerStatus(message: Float64Array): void {
    const state = this.#state;
    const at = state.send(STATUS_REPLY, 1 << (message[M_FROM] as MemberIndex), state.promiseSequence);
    const words = state.outbox.words;
    const asked = message[M_COMMIT] as Slot;
    words[at + M_BALLOT] = state.promisedBallot;
    // A replica whose snapshot is missing never reports a commit watermark above the querying member's. Otherwise the
    // querying member would wait to catch up from a replica that cannot send it the missing data.
    words[at + M_COMMIT] = state.lacksImage && asked < state.commitWatermark ? asked : state.commitWatermark;
    // Report no live leader if the query comes from the very member that this replica believes to be the leader. A
    // leader sends no such query, so that member must have restarted unnoticed while the group was quiesced.
    words[at + STATUS_REPLY_HEARS] = this.hearsLeader() && state.leaderHint !== message[M_FROM] ? 1 : 0;
    words[at + STATUS_REPLY_LEADER] = state.leaderHint + 1;
    words[at + STATUS_REPLY_END] = state.role === LEADER ? this.#proposer.recoveryEnd : 0;
    words[at + STATUS_REPLY_NONCE] = message[STATUS_QUERY_NONCE];
  }

  /** Makes the leader repeat phase 1 with a new ballot. */
  #campaignAgain(): void {
    assert(this.#state.role === LEADER, 'only a leader may campaign again with a new ballot');
    this.#proposer.stepDown();
    this.#campaign(false);
  }

  /**
   * Counts a response to this replica's pre-vote query. Once a quorum hears no leader, this replica campaigns, or
   * defers its campaign until it has caught up with the responders.
   *
   * ensures C1: a campaign starts only if a leader quorum, including this replica, hears no leader
   */
  onStatusReply(message: Float64Array): void {
    const state = this.#state;
    if (state.role !== FOLLOWER || this.#queryTick < 0 || !state.hasState) return;
    assert(this.#leaderlessMembers !== 0, 'a pre-vote must start by counting this replica');
    state.see(message[M_BALLOT]);
    if (message[STATUS_REPLY_HEARS] === 1) {
      this.#reachThrough(message[M_FROM] as MemberIndex, message[M_COMMIT] as Slot);
      return;
    }
    if (message[M_FROM] === state.relay) state.relay = -1;
    if ((message[M_COMMIT] as Slot) > this.#leaderlessCommit) this.#leaderlessCommit = message[M_COMMIT] as Slot;
    this.#leaderlessMembers |= 1 << (message[M_FROM] as MemberIndex);
    if (state.tick < this.#deadline || !this.#mayCampaign) return;
    if (!state.configuration.quorums.isLeaderQuorum(this.#leaderlessMembers)) return;
    state.isAppointed = false;
    this.campaignAt = this.#leaderlessCommit;
    if (state.commitWatermark >= this.campaignAt) this.#campaign(false);
    if (CONTRACTS) {
      const isAgreed =
        state.configuration.quorums.isLeaderQuorum(this.#leaderlessMembers) && message[STATUS_REPLY_HEARS] !== 1;
      ensures(state.role === FOLLOWER || isAgreed, 'C1: a campaign may begin only if a quorum hears no leader');
    }
  }

  /**
   * Makes `member` the relay to a leader that is alive but that this replica cannot reach. Requests for the leader then
   * go through `member`. Since no heartbeats arrive, this replica sends periodic status queries to learn the commit
   * watermark. A member whose `commit` watermark lags may drop this replica's commands, so it is only a last
   * resort: it replaces a relay that has missed two polls.
   */
  #reachThrough(member: MemberIndex, commit: Slot): void {
    const state = this.#state;
    const isCurrent = commit >= state.commitWatermark;
    const pollTicks = 2 * state.timing.heartbeatTicks;
    if (isCurrent || state.relay < 0 || state.tick - this.#relayAnswerTick > 2 * pollTicks) state.relay = member;
    if (member === state.relay) this.#relayAnswerTick = state.tick;
    if (isCurrent) this.#queryTick = -1;
    this.#relayPollTick = state.tick + pollTicks;
    this.#deadline = state.tick + this.#timeout();
  }

  /**
   * Campaigns at once, because the leader has asked this replica to take over and has given up its lease.
   *
   * ensures C2: a request from a ballot below this replica's promise starts no campaign
   */
  onTransfer(message: Float64Array): void {
    const state = this.#state;
    const promised = state.promisedBallot;
    if (!this.#mayCampaign || message[M_BALLOT] < state.promisedBallot) return;
    if (state.role === FOLLOWER) {
      state.releasedBallot = message[M_BALLOT] as Ballot;
      this.#campaign(message[TRANSFER_APPOINTS] === 1);
    }
    if (CONTRACTS)
      ensures(
        state.promisedBallot === promised || message[M_BALLOT] >= promised,
        'C2: a stale leader must not change the promise',
      );
  }

  /**
   * Starts a campaign, or defers it until the lease that this replica has granted expires. Every campaign starts
   * through this method. A replica that lags a standby tries again after its next pre-vote (rule T21).
   */
  #campaign(isAppointed: boolean): void {
    const state = this.#state;
    assert(state.role !== LEADER, 'a leader must not start a campaign');
    this.campaignAt = 0;
    this.#isDue = state.mayLead && !this.#lease.allowsCampaign(state.releasedBallot);
    if (this.#isDue || !state.mayLead || state.lagsNonVoters) return;
    state.isAppointed = isAppointed;
    const isLast = this.#isRetry && state.timeoutFactor === TIMEOUT_FACTOR_MAX;
    this.#proposer.graceTicks = isLast ? LAST_GRACE_TIMEOUTS * state.timing.electionTimeoutTicks : 0;
    // If the previous campaign failed, double the timeouts, because its responses may simply have arrived too late.
    if (this.#isRetry && state.timeoutFactor < TIMEOUT_FACTOR_MAX) state.timeoutFactor *= 2;
    this.#isRetry = true;
    state.relay = -1;
    this.#queryTick = -1;
    this.#deadline = state.tick + this.#timeout();
    this.#proposer.campaign();
  }

  /**
   * Abandons a campaign because another member has a higher commit watermark. The campaign is retried once this
   * replica's watermark has reached `commit`.
   */
  postpone(commit: Slot): void {
    assert(this.#state.role === CANDIDATE, 'only a candidate may postpone its campaign');
    this.#proposer.stepDown();
    this.campaignAt = commit;
    this.#deadline = this.#state.tick + this.#timeout();
  }
}
