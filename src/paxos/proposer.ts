/**
 * The proposer. It runs phase 1 once for all open slots, and then pipelines phase 2. See Paxos Made Simple, sections
 * 2.2 and 3.
 *
 *   follower ── campaign ──▶ candidate ── prepare quorum ──▶ leader (recovering ── all values in ──▶ open)
 *       ▲                       │ reject, or a peer is ahead       │ reject, higher ballot, no quorum
 *       └───────────────────────┴──────────────────────────────────┘
 * @hot
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { Ballot, MemberIndex, Slot } from '../base/types.ts';
import type { Acceptor } from './acceptor.ts';
import { nextBallot } from './ballot.ts';
import type { Learner } from './learner.ts';
import {
  ACCEPT,
  ACCEPTED_END,
  FETCH_VOTE,
  FETCH_VOTE_BALLOT,
  isStopSign,
  M_BALLOT,
  M_COMMIT,
  M_FROM,
  M_SLOT,
  M_VALUE_CRC,
  M_VALUE_LENGTH,
  PREPARE,
  PREPARE_ATTEMPT,
  PREPARE_FROM_UNVERIFIED,
  PREPARE_RELEASED,
  PREPARE_UNVERIFIED,
  PROMISE_ATTEMPT,
  PROMISE_PAYLOAD,
  PROMISE_TRUNCATION,
  PROMISE_UNVERIFIED,
  PROMISE_VOTES,
  REJECT_PROMISED,
  STOP_SIGN,
  UNVERIFIED_FLAG,
} from './message.ts';
import { ROLE, ROLE_NOW, ROLE_SERIAL, VALUE_NOOP, VALUE_RECORDED, VALUE_STAGED } from './outbox.ts';
import { PromiseTracker } from './promise-tracker.ts';
import { CANDIDATE, FOLLOWER, LEADER, type ReplicaState } from './replica-state.ts';
import { Retransmitter } from './retransmitter.ts';
import { PROPOSAL_AWAITED, PROPOSAL_CHOSEN, PROPOSAL_NONE, PROPOSAL_OPEN } from './slot-window.ts';

export class Proposer {
  readonly #state: ReplicaState;
  readonly #acceptor: Acceptor;
  readonly #learner: Learner;

  /** The ballot of the current campaign or leadership. */
  ballot: Ballot = 0;
  /**
   * A bit mask of the members whose phase 1 response for `ballot` has fully arrived: the PROMISE and all reported votes
   * (rule I9).
   */
  promisedMembers = 0;
  /**
   * The mask of members that have promised but are unverified: their data directory may be a stale copy that lacks some
   * votes.
   */
  #unverifiedMembers = 0;
  /** For each of those members, the mask of the voters that need not promise for its promise to count (rule T16). */
  readonly #waivedBy: number[] = new Array<number>(MEMBERS_MAX).fill(0);
  /**
   * One past the last slot that phase 1 recovered. New values are proposed only from this slot on, and a read index is
   * never below it (rule S20).
   */
  recoveryEnd: Slot = 0;
  /**
   * Reads under this leadership must wait until at least all slots below this one are applied. It is never below
   * `recoveryEnd`.
   */
  readFloor: Slot = 0;
  /**
   * True once this leader has proposed a stop-sign, the log entry that ends the epoch. It proposes nothing after that
   * (rule M2).
   */
  hasProposedStop = false;
  /**
   * The number of values reported in phase 1 that this leader must propose again but is still fetching from other
   * members.
   */
  awaitedValues = 0;
  /**
   * The first slot in which the leader's own vote has not yet been counted toward the quorum. The leader counts its own
   * votes in order, as they become durable.
   */
  #ownVoteCursor: Slot = 0;
  #prepareTick = 0;
  /**
   * The tick at which the election last made progress: the campaign started, this replica became leader, or a value
   * that it must propose again arrived.
   */
  #movedTick = 0;
  /** The ticks that the current campaign may take beyond its timeout, because disks are slow (election.ts). */
  graceTicks = 0;
  readonly #ledger: PromiseTracker;
  readonly retransmitter: Retransmitter;

  constructor(state: ReplicaState, acceptor: Acceptor, learner: Learner) {
    this.#state = state;
    this.#acceptor = acceptor;
    this.#learner = learner;
    this.#ledger = new PromiseTracker(state);
    this.retransmitter = new Retransmitter(state);
  }

  /**
   * True if this replica leads and may propose new values. All values recovered in phase 1 must have been proposed
   * again, and the leader must be neither ending the epoch nor transferring leadership.
   */
  get isOpen(): boolean {
    if (this.#state.isTransferring) return false;
    return this.#state.role === LEADER && this.awaitedValues === 0 && !this.hasProposedStop && !this.#state.isLeaving;
  }

  /**
   * Stops proposing, so that a successor can learn every slot before it takes over.
   *
   * ensures P22: nothing more is proposed until this replica is elected again
   */
  stopProposing(): void {
    this.#state.lastLeadership = this.#state.leadershipSerial;
    if (CONTRACTS) ensures(!this.isOpen, 'P22: a leader that is leaving must not propose');
  }

  /**
   * Starts a campaign with a ballot above all that this replica has seen.
   *
   * ensures P1: the ballot is above every promise and every ballot seen (I6)
   * ensures P2: PREPARE waits until this replica's own promise is durable (I5)
   */
  campaign(): void {
    const state = this.#state;
    const before = state.promisedBallot;
    state.see(state.promisedBallot);
    this.ballot = nextBallot(state.seenBallot, state.configuration.nodeId);
    this.#acceptor.promise(this.ballot);
    this.promisedMembers = 0;
    this.#unverifiedMembers = 0;
    this.awaitedValues = 0;
    this.hasProposedStop = false;
    this.#ledger.begin(state.lastAttempt + 1);
    this.recoveryEnd = state.commitWatermark;
    this.readFloor = this.recoveryEnd;
    this.#movedTick = state.tick;
    this.#setRole(CANDIDATE);
    state.leaderHint = -1;
    if (CONTRACTS)
      ensures(this.ballot > before && this.ballot === state.promisedBallot, 'P1: a campaign must use a new ballot');
    this.#sendPrepare();
  }

  #sendPrepare(): void {
    const state = this.#state;
    state.lastAttempt += 1;
    this.#prepareTick = state.tick;
    const to = state.configuration.peers & ~this.promisedMembers;
    if (to !== 0) sendPrepare(state, this.ballot, state.lastAttempt, to);
  }

  /**
   * Handles a PROMISE_VOTE, in which an acceptor reports one of its earlier votes to this candidate.
   *
   * ensures P3: two reports for the same ballot and slot have the same value
   * ensures P17: a member's vote for a slot counts once per response (I9)
   */
  onPromiseVote(message: Float64Array): void {
    if (this.#state.role !== CANDIDATE || message[M_BALLOT] !== this.ballot) return;
    this.#ledger.onPromiseVote(message);
  }

  /**
   * Handles a PROMISE, which ends a member's phase 1 response. If that member's commit watermark is higher than this
   * replica's, returns the watermark, and this replica must catch up to it before it can lead. Otherwise returns -1.
   *
   * ensures P4: a member counts only when all votes of one response have arrived (I9)
   * ensures P5: nothing is proposed below the highest commit watermark of the quorum (I8)
   */
  onPromise(message: Float64Array): Slot {
    const state = this.#state;
    if (state.role !== CANDIDATE || message[M_BALLOT] !== this.ballot) return -1;
    const from = message[M_FROM] as MemberIndex;
    if (!this.#ledger.isCurrentAttempt(from, message[PROMISE_ATTEMPT])) return -1;
    if ((message[M_COMMIT] as Slot) > state.commitWatermark) return message[M_COMMIT] as Slot;
    if (this.#ledger.reportsOf(from) !== message[PROMISE_VOTES]) return -1;
    assert(
      (message[PROMISE_TRUNCATION] as Slot) <= state.commitWatermark,
      'a reported truncation point must not exceed the commit watermark',
    );
    this.promisedMembers |= 1 << from;
    state.payloads[from] = message[PROMISE_PAYLOAD];
    if ((message[PROMISE_UNVERIFIED] & UNVERIFIED_FLAG) !== 0) this.#unverifiedMembers |= 1 << from;
    this.#waivedBy[from] = message[PROMISE_UNVERIFIED] >> 1;
    this.#maybeLead();
    return -1;
  }

  /**
   * Becomes leader once a prepare quorum has promised, and proposes the recovered values again.
   *
   * ensures P18: unverified members count only if all voters have promised, except those that they waive (I24, T16)
   * ensures P6: each open slot gets the reported value with the highest ballot, or a no-op if none was reported (I7)
   * ensures P19: recovery ends at the first stop-sign, because later slots are void (M2)
   *
   * An epoch's first slot is filled at once, with a no-op if necessary, because removed members keep serving until it
   * is chosen (M10).
   */
  #maybeLead(): void {
    const state = this.#state;
    if (state.role !== CANDIDATE || !this.#isElected()) return;
    if ((this.promisedMembers & state.selfBit) === 0) return;
    state.leadershipSerial += 1;
    state.leaderHint = state.configuration.self;
    state.heardBallot = this.ballot;
    state.heardCommit = state.commitWatermark;
    state.heardVoted = 0;
    this.#movedTick = state.tick;
    this.#ownVoteCursor = state.commitWatermark;
    this.retransmitter.begin();
    this.#setRole(LEADER);
    // The new leader must also propose a value for slots that it left unfinished in an earlier leadership, while it was
    // still fetching their values. Such a slot may lie above all slots reported in this phase 1, and then gets a no-op.
    const occupied = state.window.nextSlot;
    this.recoveryEnd = occupied > this.#ledger.end ? occupied : this.#ledger.end;
    if (this.recoveryEnd === state.firstSlot) this.recoveryEnd += 1;
    const end = this.recoveryEnd;
    let slot = state.commitWatermark;
    for (; slot < end && !this.hasProposedStop; slot++) this.#recoverSlot(slot);
    this.recoveryEnd = slot;
    this.readFloor = slot;
    if (CONTRACTS)
      ensures(this.hasProposedStop || slot >= state.window.nextSlot, 'P6: phase 1 must cover every open slot');
    if (CONTRACTS) ensures(!this.hasProposedStop || !this.canPropose, 'P19: nothing may be proposed after a stop-sign');
  }

  #isElected(): boolean {
    const { quorums } = this.#state.configuration;
    const missing = quorums.voters & ~this.promisedMembers;
    let counted = this.promisedMembers & ~this.#unverifiedMembers;
    for (let m = 0; m < MEMBERS_MAX; m++)
      if ((missing & ~this.#waivedBy[m]) === 0) counted |= this.promisedMembers & (1 << m);
    return quorums.isPrepareQuorum(counted);
  }

  /**
   * Proposes a value for a slot after phase 1: the value known to be chosen, else the reported value with the highest
   * ballot, else a no-op. If this replica lacks the value's bytes, it first fetches them from a member that reported
   * the vote.
   */
  #recoverSlot(slot: Slot): void {
    const state = this.#state;
    const window = state.window;
    const i = window.index(slot);
    const isLearned = window.learned[i] === 1;
    const isReported = window.reportedBallot[i] !== 0;
    const length = isLearned ? window.valueLength[i] : isReported ? window.reportedLength[i] : 0;
    const crc = isLearned ? window.valueCrc[i] : window.reportedCrc[i];
    if (isStopSign(length)) this.hasProposedStop = true;
    if (length === 0) {
      this.#proposeAt(slot, 0, 0, VALUE_NOOP);
    } else if (isLearned || (window.reportedHolders[i] & state.selfBit) !== 0) {
      this.#proposeAt(slot, length as number, crc as number, VALUE_RECORDED);
    } else {
      window.proposal[i] = PROPOSAL_AWAITED;
      window.occupy(slot);
      this.awaitedValues += 1;
      sendFetchVote(state, this.ballot, slot);
    }
  }

  /**
   * Handles a VOTE_VALUE, which carries a value that this leader fetched in order to propose it again.
   *
   * ensures P7: the value is proposed only if its slot, ballot, length and checksum are the expected ones
   */
  onVoteValue(message: Float64Array): void {
    const state = this.#state;
    const slot = message[M_SLOT] as Slot;
    if (state.role !== LEADER || message[M_BALLOT] !== this.ballot || !state.window.contains(slot)) return;
    const i = state.window.index(slot);
    if (state.window.proposal[i] !== PROPOSAL_AWAITED) return;
    if (message[M_VALUE_LENGTH] !== state.window.reportedLength[i]) return;
    if (message[M_VALUE_CRC] !== state.window.reportedCrc[i]) return;
    this.awaitedValues -= 1;
    this.#movedTick = state.tick;
    this.#proposeAt(slot, message[M_VALUE_LENGTH], message[M_VALUE_CRC], VALUE_STAGED);
    this.retransmitter.onOutOfOrder(state.configuration.peers);
  }

  /**
   * Called before this replica records a chosen value that a peer has sent. A leader that was still fetching a value
   * for that slot stops waiting for it.
   *
   * ensures P12: a leader steps down before its watermark passes a slot whose chosen value it has not proposed (I11)
   */
  onLearnedElsewhere(message: Float64Array): void {
    const state = this.#state;
    const window = state.window;
    const slot = message[M_SLOT] as Slot;
    if (state.role !== LEADER || !window.contains(slot)) return;
    const i = window.index(slot);
    const proposal = window.proposal[i];
    if (proposal === PROPOSAL_NONE || (proposal === PROPOSAL_OPEN && !state.holdsValueOf(slot, message))) {
      this.stepDown();
      return;
    }
    if (proposal !== PROPOSAL_AWAITED) return;
    window.proposal[i] = PROPOSAL_CHOSEN;
    this.awaitedValues -= 1;
    assert(this.awaitedValues >= 0, 'the count of awaited values must not be negative');
  }

  /** True if this replica leads, accepts new values, and has fewer than `windowSlotsMax` undecided slots. */
  get canPropose(): boolean {
    const window = this.#state.window;
    return this.isOpen && window.nextSlot < window.base + this.#state.timing.windowSlotsMax;
  }

  /**
   * Proposes a new value in the next slot, and returns that slot. The driver holds the value's bytes.
   *
   * requires P8: canPropose
   * ensures  P9: the slot is above all slots recovered in phase 1, and within the limit on undecided slots (I8, I16)
   */
  propose(length: number, crc: number): Slot {
    if (CONTRACTS) requires(this.canPropose, 'P8: the proposer must be ready to propose');
    assert(length > 0, 'a value must not be empty, because it would be read as a no-op');
    const slot = this.#state.window.nextSlot;
    this.#proposeAt(slot, length, crc, VALUE_STAGED);
    if (CONTRACTS) ensures(slot >= this.recoveryEnd, 'P9: a new proposal must follow the slots of phase 1');
    return slot;
  }

  /**
   * Proposes a stop-sign, the value that ends the epoch and names the next members, and returns its slot. The driver
   * holds the value's bytes. The caller must already have given up the lease and stopped confirming reads (rules M11,
   * M12).
   *
   * requires P20: canPropose, so the stop-sign is above all recovered slots (M2)
   */
  proposeStop(bytes: number, crc: number): Slot {
    if (CONTRACTS) requires(this.canPropose, 'P20: the proposer must be ready to propose a stop-sign');
    assert(bytes > 0 && bytes < STOP_SIGN, 'a stop-sign must contain a configuration of a valid size');
    this.hasProposedStop = true;
    this.#proposeAt(this.#state.window.nextSlot, STOP_SIGN + bytes, crc, VALUE_STAGED);
    return this.#state.window.nextSlot - 1;
  }

  /**
   * Emits the leader's own vote and sends ACCEPT to all members. ACCEPT does not wait for that vote to be durable (S1).
   */
  #proposeAt(slot: Slot, length: number, crc: number, source: number): void {
    const state = this.#state;
    const window = state.window;
    assert(state.promisedBallot === this.ballot, 'a leader must propose at the ballot that it promised');
    this.#acceptor.recordVote(slot, length, crc, source);
    const i = window.index(slot);
    assert(window.proposal[i] !== PROPOSAL_OPEN, 'a slot must be proposed only once per ballot');
    window.proposal[i] = PROPOSAL_OPEN;
    window.acceptedMembers[i] = 0;
    window.resendTo[i] = 0;
    window.sentTick[i] = state.tick;
    sendAccept(state, this.ballot, slot, state.configuration.peers);
  }

  /**
   * Counts a member's durable votes for the slots in [SLOT, ACCEPTED_END).
   *
   * ensures P10: only votes in this leader's ballot count
   */
  onAccepted(message: Float64Array): void {
    const state = this.#state;
    if (state.role !== LEADER || message[M_BALLOT] !== this.ballot) return;
    const window = state.window;
    const bit = 1 << (message[M_FROM] as MemberIndex);
    assert(bit !== state.selfBit, "a leader's own vote must be counted when it is durable, not from a message");
    let slot = message[M_SLOT] as Slot;
    const end = (message[ACCEPTED_END] as Slot) < window.nextSlot ? (message[ACCEPTED_END] as Slot) : window.nextSlot;
    this.retransmitter.onVotes(message[M_FROM] as MemberIndex, slot, end);
    if (slot < window.base) slot = window.base;
    for (; slot < end; slot++) this.#count(slot, bit);
    this.#learner.maybeAdvance();
  }

  /** One past the last slot for which this leader's own vote is durable. */
  get votedEnd(): Slot {
    return this.#ownVoteCursor;
  }

  /** Chooses the slots that waited only for a member whose read grant has ended. */
  recount(): void {
    const { role, window } = this.#state;
    if (role !== LEADER) return;
    for (let slot = window.base; slot < window.nextSlot; slot++) this.#count(slot, 0);
    this.#learner.maybeAdvance();
  }

  /**
   * P11: Counts one member's vote. A slot is chosen only when an accept quorum has voted for it (rule I10).
   *
   * ensures P23: every holder of a read grant has voted for it too (I26, S27)
   */
  #count(slot: Slot, bit: number): void {
    const window = this.#state.window;
    const i = window.index(slot);
    if (window.proposal[i] !== PROPOSAL_OPEN) return;
    const members = window.acceptedMembers[i] | bit;
    window.acceptedMembers[i] = members;
    if (!this.#state.configuration.quorums.isAcceptQuorum(members)) return;
    if ((this.#state.holders & ~members) !== 0) return;
    window.proposal[i] = PROPOSAL_CHOSEN;
    this.#learner.choose(slot);
  }

  /**
   * Counts this replica's own promise and votes, now that its log is durable up to `state.persistedSequence`.
   *
   * ensures P13: neither a promise nor a vote counts before it is durable (S1)
   */
  onPersisted(): void {
    const state = this.#state;
    if (state.role === CANDIDATE && (this.promisedMembers & state.selfBit) === 0) {
      if (state.promiseSequence > state.persistedSequence) return;
      this.#ledger.reportOwn();
      this.promisedMembers |= state.selfBit;
      if (state.isUnverified) this.#unverifiedMembers |= state.selfBit;
      this.#waivedBy[state.configuration.self] = state.waivedMembers;
      this.#maybeLead();
    }
    if (state.role !== LEADER) return;
    const window = state.window;
    let slot = this.#ownVoteCursor < window.base ? window.base : this.#ownVoteCursor;
    for (; slot < window.nextSlot; slot++) {
      const i = window.index(slot);
      const proposal = window.proposal[i];
      if (proposal === PROPOSAL_NONE || proposal === PROPOSAL_AWAITED) break;
      if (window.voteSequence[i] > state.persistedSequence) break;
      this.#count(slot, state.selfBit);
    }
    this.#ownVoteCursor = slot;
    this.#learner.maybeAdvance();
    if (CONTRACTS) ensures(state.promiseSequence <= state.persistedSequence, "P13: a leader's promise must be durable");
  }

  /**
   * Handles a REJECT. Either the sender has promised a higher ballot, or it has restarted and refuses to answer a
   * PREPARE for the current ballot a second time (rule A17).
   *
   * ensures P14: only a rejection of the current ballot has an effect; a higher promise ends the leadership (I18)
   */
  onReject(message: Float64Array): void {
    const state = this.#state;
    const promised = message[REJECT_PROMISED] as Ballot;
    state.see(promised);
    if (message[M_BALLOT] !== this.ballot) return;
    if (promised > this.ballot || (promised === this.ballot && state.role === CANDIDATE)) this.stepDown();
    if (CONTRACTS)
      ensures(promised <= this.ballot || state.role === FOLLOWER, 'P14: a higher promise must end the leadership');
  }

  /**
   * Ends the campaign or leadership. The next leader decides the slots that were in flight.
   *
   * ensures P15: nothing more can be proposed, and the promise and all votes are kept
   */
  stepDown(): void {
    const state = this.#state;
    if (state.role === FOLLOWER) return;
    if (state.leaderHint === state.configuration.self) state.leaderHint = -1;
    this.awaitedValues = 0;
    this.promisedMembers = 0;
    this.#setRole(FOLLOWER);
    if (CONTRACTS) ensures(!this.canPropose, 'P15: a follower must not be able to propose');
  }

  /**
   * Resends unanswered messages. Steps down if the campaign, or the fetching of values to propose again, has made no
   * progress for an election timeout. The time that such a value waits in a link does not count.
   *
   * ensures P16: at most RETRY_SLOTS slots are resent per tick, and only to members whose vote is missing
   */
  onTick(): void {
    const { tick, timing, role, timeoutFactor } = this.#state;
    const graceTicks = role === CANDIDATE ? this.graceTicks : this.#awaitedBacklog;
    const isLate = tick - this.#movedTick - graceTicks > timing.electionTimeoutTicks * timeoutFactor;
    if (role === LEADER) this.#sendAgain();
    if (isLate && (role === CANDIDATE || this.awaitedValues > 0)) this.stepDown();
    else if (role === CANDIDATE && tick - this.#prepareTick >= timing.retryTicks * timeoutFactor) this.#sendPrepare();
  }

  /** The longest backlog among the links over which an awaited value may be arriving. */
  get #awaitedBacklog(): number {
    return this.awaitedValues === 0 ? 0 : this.#state.longestBacklog(this.promisedMembers);
  }

  /** Repeats FETCH_VOTE for the values that are overdue, and ACCEPT to the members that have lost it. */
  #sendAgain(): void {
    const state = this.#state;
    const { window } = state;
    const linked = this.retransmitter.markLost();
    const fetchTicks = this.awaitedValues === 0 ? 0 : this.retransmitter.leastTicks + this.#awaitedBacklog;
    let sent = 0;
    for (let slot = window.base; slot < window.nextSlot && sent < RETRY_SLOTS; slot++) {
      const i = window.index(slot);
      const to = window.resendTo[i] & linked & ~window.acceptedMembers[i];
      if (window.proposal[i] === PROPOSAL_AWAITED && state.tick - window.sentTick[i] >= fetchTicks) {
        sendFetchVote(state, this.ballot, slot);
        sent += 1;
      } else if (window.proposal[i] === PROPOSAL_OPEN && to !== 0) {
        window.resendTo[i] &= ~to;
        this.retransmitter.onOutOfOrder(to);
        sendAccept(state, this.ballot, slot, to);
        sent += 1;
      }
    }
  }

  #setRole(role: number): void {
    const state = this.#state;
    assert(role !== state.role || role === CANDIDATE, 'only a candidate may re-enter its current role');
    state.role = role;
    const at = state.outbox.begin(ROLE, 0, 0);
    state.outbox.words[at + ROLE_NOW] = role;
    state.outbox.words[at + ROLE_SERIAL] = state.leadershipSerial;
    state.outbox.words[at + M_BALLOT] = this.ballot;
  }
}

const RETRY_SLOTS = 16; // the most slots resent per tick, so that retries do not flood a peer

/** Sends PREPARE once this replica's own promise is durable (I5). */
export function sendPrepare(state: ReplicaState, ballot: Ballot, attempt: number, to: number): void {
  const at = state.send(PREPARE, to, state.promiseSequence);
  const words = state.outbox.words;
  words[at + M_BALLOT] = ballot;
  words[at + M_SLOT] = state.commitWatermark;
  words[at + M_COMMIT] = state.commitWatermark;
  words[at + PREPARE_RELEASED] = state.releasedBallot;
  words[at + PREPARE_ATTEMPT] = attempt;
  words[at + PREPARE_UNVERIFIED] = UNVERIFIED_FLAG;
  words[at + PREPARE_FROM_UNVERIFIED] = state.isUnverified ? 1 : 0;
}

/** Requests the value of the slot's highest reported vote from all other members that reported that vote. */
export function sendFetchVote(state: ReplicaState, ballot: Ballot, slot: Slot): void {
  const window = state.window;
  const i = window.index(slot);
  assert(window.reportedBallot[i] !== 0, 'only a value that was reported in phase 1 may be fetched');
  window.sentTick[i] = state.tick;
  const at = state.send(FETCH_VOTE, window.reportedHolders[i] & ~state.selfBit, 0);
  const words = state.outbox.words;
  words[at + M_BALLOT] = ballot;
  words[at + M_SLOT] = slot;
  words[at + M_COMMIT] = state.commitWatermark;
  words[at + FETCH_VOTE_BALLOT] = window.reportedBallot[i] as Ballot;
}

/** Sends ACCEPT at once. It does not have to wait for any record to be durable (S1). */
export function sendAccept(state: ReplicaState, ballot: Ballot, slot: Slot, to: number): void {
  const window = state.window;
  const i = window.index(slot);
  if (to === 0) return;
  const at = state.send(ACCEPT, to, 0);
  const words = state.outbox.words;
  words[at + M_BALLOT] = ballot;
  words[at + M_SLOT] = slot;
  words[at + M_COMMIT] = state.commitWatermark;
  words[at + M_VALUE_LENGTH] = window.valueLength[i];
  words[at + M_VALUE_CRC] = window.valueCrc[i];
}
