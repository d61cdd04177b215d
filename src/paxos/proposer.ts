/**
 * The proposer: phase 1 once for the whole open suffix, then pipelined phase 2 (Paxos Made Simple, 2.2: 1 (a), 2 (a); 3: the distinguished proposer).
 *
 *   follower ── campaign ──▶ candidate ── prepare quorum ──▶ leader (recovering ── all values in ──▶ open)
 *       ▲                       │ reject, or a peer is ahead       │ reject, higher ballot, no quorum
 *       └───────────────────────┴──────────────────────────────────┘
 *
 * @hot
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import type { Ballot, MemberIndex, Slot } from '../base/types.ts';
import type { Acceptor } from './acceptor.ts';
import { nextBallot } from './ballot.ts';
import type { Learner } from './learner.ts';
import {
  ACCEPT,
  ACCEPTED_END,
  DOUBT,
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
  PREPARE_RELEASED,
  PREPARE_UNVERIFIED,
  PROMISE_ATTEMPT,
  PROMISE_PAYLOAD,
  PROMISE_TRUNCATION,
  PROMISE_UNVERIFIED,
  PROMISE_VOTES,
  REJECT_PROMISED,
  STOP_SIGN,
} from './message.ts';
import { ROLE, ROLE_NOW, ROLE_SERIAL, VALUE_NOOP, VALUE_RECORDED, VALUE_STAGED } from './outbox.ts';
import { PromiseTracker } from './promise-tracker.ts';
import { CANDIDATE, FOLLOWER, LEADER, type ReplicaState } from './replica-state.ts';
import { PROPOSAL_AWAITED, PROPOSAL_CHOSEN, PROPOSAL_NONE, PROPOSAL_OPEN } from './slot-window.ts';

export class Proposer {
  readonly #state: ReplicaState;
  readonly #acceptor: Acceptor;
  readonly #learner: Learner;

  /** Ballot of this candidacy or leadership. */
  ballot: Ballot = 0;
  /** Members whose PROMISE for `ballot` is complete (I9). */
  promisedMembers = 0;
  /** Those of them that may have forgotten votes. */
  #doubtfulMembers = 0;
  /** End of the suffix that phase 1 found; nothing new is proposed and no read confirmed below it (S20). */
  recoveryEnd: Slot = 0;
  /** This leadership has proposed a stop-sign: nothing follows it (M2). */
  hasProposedStop = false;
  /** Values that phase 1 demands and that have not arrived. */
  awaitedValues = 0;
  /** First slot whose own vote is not counted yet. */
  #ownVoteCursor: Slot = 0;
  #prepareTick = 0;
  /** When this candidacy or leadership began, or a value came that it waited for. */
  #movedTick = 0;
  readonly #ledger: PromiseTracker;

  constructor(state: ReplicaState, acceptor: Acceptor, learner: Learner) {
    this.#state = state;
    this.#acceptor = acceptor;
    this.#learner = learner;
    this.#ledger = new PromiseTracker(state);
  }

  /** True when new values may be proposed: phase 1 is done, all it demands is proposed, and neither a stop-sign nor a last value. */
  get isOpen(): boolean {
    return this.#state.role === LEADER && this.awaitedValues === 0 && !this.hasProposedStop && !this.#state.isLeaving;
  }

  /**
   * Begins a candidacy in a ballot above everything seen.
   *
   * ensures P1: the ballot is above every promise and every ballot seen (I6)
   * ensures P2: PREPARE waits for this replica's own promise (I5)
   */
  campaign(): void {
    const state = this.#state;
    const before = state.promisedBallot;
    state.see(state.promisedBallot);
    this.ballot = nextBallot(state.seenBallot, state.configuration.nodeId);
    this.#acceptor.promise(this.ballot);
    this.promisedMembers = 0;
    this.#doubtfulMembers = 0;
    this.awaitedValues = 0;
    this.hasProposedStop = false;
    this.#ledger.begin(state.lastAttempt + 1);
    this.recoveryEnd = state.commitWatermark;
    this.#movedTick = state.tick;
    this.#setRole(CANDIDATE);
    state.leaderHint = -1;
    if (CONTRACTS) ensures(this.ballot > before && this.ballot === state.promisedBallot, 'P1: a fresh ballot');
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
   * One reported vote.
   *
   * ensures P3: one value per ballot and slot: two reports of one ballot agree
   * ensures P17: a member's vote for a slot counts once per answer (I9)
   */
  onPromiseVote(message: Float64Array): void {
    if (this.#state.role !== CANDIDATE || message[M_BALLOT] !== this.ballot) return;
    this.#ledger.onPromiseVote(message);
  }

  /**
   * End of a member's answer. Returns the commit watermark to catch up to first, or -1.
   *
   * ensures P4: a member counts only when all votes of one answer arrived (I9)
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
      'a truncation point lies at or below the commit watermark',
    );
    this.promisedMembers |= 1 << from;
    state.payloads[from] = message[PROMISE_PAYLOAD];
    if (message[PROMISE_UNVERIFIED] === DOUBT) this.#doubtfulMembers |= 1 << from;
    this.#maybeLead();
    return -1;
  }

  /**
   * With a prepare quorum of complete promises the candidate leads, and proposes what phase 1 demands.
   *
   * ensures P18: whoever may have forgotten votes counts only where all members promise (I24)
   * ensures P6: each slot of the suffix gets the reported value of the highest ballot, or a no-op where none was reported (I7)
   * ensures P19: the suffix ends with the first stop-sign in it: what stands above is void (M2)
   *
   * The first slot of an epoch is filled at once, be it by a no-op: those who left serve until it is chosen (M10).
   */
  #maybeLead(): void {
    const state = this.#state;
    if (state.role !== CANDIDATE || !this.#isElected()) return;
    if ((this.promisedMembers & state.selfBit) === 0) return;
    state.leadershipSerial += 1;
    state.leaderHint = state.configuration.self;
    state.heardBallot = this.ballot;
    state.heardCommit = state.commitWatermark;
    this.#movedTick = state.tick;
    this.#ownVoteCursor = state.commitWatermark;
    this.#setRole(LEADER);
    // A slot that an earlier leadership here awaited may lie above everything reported: it is open and needs a no-op.
    const occupied = state.window.nextSlot;
    this.recoveryEnd = occupied > this.#ledger.end ? occupied : this.#ledger.end;
    if (this.recoveryEnd === state.firstSlot) this.recoveryEnd += 1;
    const end = this.recoveryEnd;
    let slot = state.commitWatermark;
    for (; slot < end && !this.hasProposedStop; slot++) this.#recoverSlot(slot);
    this.recoveryEnd = slot;
    if (CONTRACTS) ensures(this.hasProposedStop || slot >= state.window.nextSlot, 'P6: the whole suffix was looked at');
    if (CONTRACTS) ensures(!this.hasProposedStop || !this.canPropose, 'P19: nothing follows a stop-sign');
  }

  #isElected(): boolean {
    const { quorums } = this.#state.configuration;
    const sound = this.promisedMembers & ~this.#doubtfulMembers;
    return quorums.isPrepareQuorum(sound) || (this.promisedMembers & quorums.voters) === quorums.voters;
  }

  /** Proposes what phase 1 demands for one slot: a learned value, the reported one, or a no-op; fetches it if it is not here. */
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
   * A value that phase 1 demands arrived (staged).
   *
   * ensures P7: it is proposed only if slot, ballot, length and checksum are the demanded ones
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
  }

  /**
   * A slot is about to be learned from a peer: if its value was awaited, it no longer is.
   *
   * ensures P12: a leadership ends before its watermark passes a slot whose chosen value it has not proposed (I11)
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
    assert(this.awaitedValues >= 0, 'awaited values are counted once');
  }

  /** True when one more value fits the pipeline. */
  get canPropose(): boolean {
    const window = this.#state.window;
    return this.isOpen && window.nextSlot < window.base + this.#state.timing.windowSlotsMax;
  }

  /**
   * Proposes the staged value in the next slot; returns the slot.
   *
   * requires P8: canPropose
   * ensures  P9: the slot lies above everything that phase 1 found and inside the window (I8, I16)
   */
  propose(length: number, crc: number): Slot {
    if (CONTRACTS) requires(this.canPropose, 'P8: nothing may be proposed now');
    assert(length > 0, 'an empty value would read as a no-op');
    const slot = this.#state.window.nextSlot;
    this.#proposeAt(slot, length, crc, VALUE_STAGED);
    if (CONTRACTS) ensures(slot >= this.recoveryEnd, 'P9: above the suffix of phase 1');
    return slot;
  }

  /**
   * Proposes the staged value, `bytes` long, as the last one of this epoch; returns its slot. The caller has given up lease and reads (M11, M12).
   *
   * requires P20: canPropose, so it stands above everything that phase 1 found (M2)
   */
  proposeStop(bytes: number, crc: number): Slot {
    if (CONTRACTS) requires(this.canPropose, 'P20: no stop-sign may be proposed now');
    assert(bytes > 0 && bytes < STOP_SIGN, 'a stop-sign names a configuration');
    this.hasProposedStop = true;
    this.#proposeAt(this.#state.window.nextSlot, STOP_SIGN + bytes, crc, VALUE_STAGED);
    return this.#state.window.nextSlot - 1;
  }

  /** Emits the leader's own vote, then ACCEPT to everybody at once: it depends on nothing (S1). */
  #proposeAt(slot: Slot, length: number, crc: number, source: number): void {
    const state = this.#state;
    const window = state.window;
    assert(state.promisedBallot === this.ballot, 'a leader proposes in the ballot that it promised');
    this.#acceptor.recordVote(slot, length, crc, source);
    const i = window.index(slot);
    assert(window.proposal[i] !== PROPOSAL_OPEN, 'a slot is proposed once in a ballot');
    window.proposal[i] = PROPOSAL_OPEN;
    window.acceptedMembers[i] = 0;
    sendAccept(state, this.ballot, slot, state.configuration.peers);
  }

  /**
   * Durable votes of a member for slots [SLOT, AUX).
   *
   * ensures P10: only votes in this leadership's ballot count
   */
  onAccepted(message: Float64Array): void {
    const state = this.#state;
    if (state.role !== LEADER || message[M_BALLOT] !== this.ballot) return;
    const window = state.window;
    const bit = 1 << (message[M_FROM] as MemberIndex);
    assert(bit !== state.selfBit, 'own votes count when they are durable, not when they are sent');
    let slot = message[M_SLOT] as Slot;
    if (slot < window.base) slot = window.base;
    const end = (message[ACCEPTED_END] as Slot) < window.nextSlot ? (message[ACCEPTED_END] as Slot) : window.nextSlot;
    for (; slot < end; slot++) this.#count(slot, bit);
    this.#learner.maybeAdvance();
  }

  /** P11: chosen exactly when an accept quorum has voted (I10). */
  #count(slot: Slot, bit: number): void {
    const window = this.#state.window;
    const i = window.index(slot);
    if (window.proposal[i] !== PROPOSAL_OPEN) return;
    const members = window.acceptedMembers[i] | bit;
    window.acceptedMembers[i] = members;
    if (!this.#state.configuration.quorums.isAcceptQuorum(members)) return;
    window.proposal[i] = PROPOSAL_CHOSEN;
    this.#learner.choose(slot);
  }

  /**
   * This replica's log is durable up to `state.persistedSequence`: its own promise and votes count now.
   *
   * ensures P13: neither counts before it is durable (S1)
   */
  onPersisted(): void {
    const state = this.#state;
    if (state.role === CANDIDATE && (this.promisedMembers & state.selfBit) === 0) {
      if (state.promiseSequence > state.persistedSequence) return;
      this.#ledger.reportOwn();
      this.promisedMembers |= state.selfBit;
      if (state.isUnverified) this.#doubtfulMembers |= state.selfBit;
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
    if (CONTRACTS) ensures(state.promiseSequence <= state.persistedSequence, 'P13: who leads has a durable promise');
  }

  /**
   * A member has promised more; or, after a restart, it cannot answer this candidacy any more (A17).
   *
   * ensures P14: only a refusal of the current ballot ends anything, and a higher promise ends a candidacy or leadership in it (I18)
   */
  onReject(message: Float64Array): void {
    const state = this.#state;
    const promised = message[REJECT_PROMISED] as Ballot;
    state.see(promised);
    if (message[M_BALLOT] !== this.ballot) return;
    if (promised > this.ballot || (promised === this.ballot && state.role === CANDIDATE)) this.stepDown();
    if (CONTRACTS) ensures(promised <= this.ballot || state.role === FOLLOWER, 'P14: a higher promise ends it');
  }

  /**
   * Ends a candidacy or leadership; what was in flight is settled by the next leader.
   *
   * ensures P15: nothing can be proposed any more; the promise stays, and so do all votes
   */
  stepDown(): void {
    const state = this.#state;
    if (state.role === FOLLOWER) return;
    if (state.leaderHint === state.configuration.self) state.leaderHint = -1;
    this.awaitedValues = 0;
    this.promisedMembers = 0;
    this.#setRole(FOLLOWER);
    if (CONTRACTS) ensures(!this.canPropose, 'P15: a follower proposes nothing');
  }

  /**
   * Sends again what was not answered; gives up a candidacy that lasts too long.
   *
   * ensures P16: so many slots at most are sent again at once, and only to members whose vote is not counted
   */
  onTick(): void {
    const { tick, timing, role, timeoutFactor } = this.#state;
    const isLate = tick - this.#movedTick > timing.electionTimeoutTicks * timeoutFactor;
    if (role === LEADER) sendAgain(this.#state, this.ballot);
    if (isLate && (role === CANDIDATE || this.awaitedValues > 0)) this.stepDown();
    else if (role === CANDIDATE && tick - this.#prepareTick >= timing.retryTicks * timeoutFactor) this.#sendPrepare();
  }

  #setRole(role: number): void {
    const state = this.#state;
    assert(role !== state.role || role === CANDIDATE, 'a role is entered once');
    state.role = role;
    const at = state.outbox.begin(ROLE, 0, 0);
    state.outbox.words[at + ROLE_NOW] = role;
    state.outbox.words[at + ROLE_SERIAL] = state.leadershipSerial;
    state.outbox.words[at + M_BALLOT] = this.ballot;
  }
}

const RETRY_SLOTS = 16; // per tick at most: a retry must not become a flood

/** Waits for the own promise (I5). */
export function sendPrepare(state: ReplicaState, ballot: Ballot, attempt: number, to: number): void {
  const at = state.send(PREPARE, to, state.promiseSequence);
  const words = state.outbox.words;
  words[at + M_BALLOT] = ballot;
  words[at + M_SLOT] = state.commitWatermark;
  words[at + M_COMMIT] = state.commitWatermark;
  words[at + PREPARE_RELEASED] = state.releasedBallot;
  words[at + PREPARE_ATTEMPT] = attempt;
  words[at + PREPARE_UNVERIFIED] = DOUBT;
}

/** Asks everybody else who reported the value. */
export function sendFetchVote(state: ReplicaState, ballot: Ballot, slot: Slot): void {
  const window = state.window;
  const i = window.index(slot);
  assert(window.reportedBallot[i] !== 0, 'only a reported value is asked for');
  window.sentTick[i] = state.tick;
  const at = state.send(FETCH_VOTE, window.reportedHolders[i] & ~state.selfBit, 0);
  const words = state.outbox.words;
  words[at + M_BALLOT] = ballot;
  words[at + M_SLOT] = slot;
  words[at + M_COMMIT] = state.commitWatermark;
  words[at + FETCH_VOTE_BALLOT] = window.reportedBallot[i] as Ballot;
}

/** Depends on nothing that must be durable first (S1). */
export function sendAccept(state: ReplicaState, ballot: Ballot, slot: Slot, to: number): void {
  const window = state.window;
  const i = window.index(slot);
  window.sentTick[i] = state.tick;
  if (to === 0) return;
  const at = state.send(ACCEPT, to, 0);
  const words = state.outbox.words;
  words[at + M_BALLOT] = ballot;
  words[at + M_SLOT] = slot;
  words[at + M_COMMIT] = state.commitWatermark;
  words[at + M_VALUE_LENGTH] = window.valueLength[i];
  words[at + M_VALUE_CRC] = window.valueCrc[i];
}

/** What was not answered for a while: FETCH_VOTE for awaited values, ACCEPT to members whose vote is not counted. */
export function sendAgain(state: ReplicaState, ballot: Ballot): void {
  const window = state.window;
  let sent = 0;
  for (let slot = window.base; slot < window.nextSlot && sent < RETRY_SLOTS; slot++) {
    const i = window.index(slot);
    if (state.tick - window.sentTick[i] < state.timing.retryTicks) continue;
    if (window.proposal[i] === PROPOSAL_AWAITED) {
      sendFetchVote(state, ballot, slot);
      sent += 1;
    } else if (window.proposal[i] === PROPOSAL_OPEN) {
      sendAccept(state, ballot, slot, state.configuration.peers & ~window.acceptedMembers[i]);
      sent += 1;
    }
  }
}
