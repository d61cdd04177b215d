/**
 * The border between two epochs: the last slot of an epoch holds a stop-sign, the next epoch begins behind it with other members, an
 * empty window and a phase 1 of its own. Votes and promises belong to an epoch; chosen values pass between epochs.
 *
 *   leader ── give up lease and reads ──▶ propose the stop-sign ──▶ chosen, everything below learned: the border
 *   everybody at the border ── enter(next configuration) ──▶ mark of the epoch durable ──▶ first promise or vote in it
 *
 * @hot
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { MemberIndex, Sequence, Slot, Tick } from '../base/types.ts';
import type { CatchUp } from './catch-up.ts';
import type { Configuration } from './configuration.ts';
import type { Election } from './election.ts';
import type { LeaderHeartbeat } from './leader-heartbeat.ts';
import type { Learner } from './learner.ts';
import type { LeaseGrant } from './lease-grant.ts';
import {
  ACCEPT,
  FETCH,
  HEARTBEAT,
  LEARNED,
  M_BALLOT,
  M_COMMIT,
  M_EPOCH,
  M_FROM,
  M_KIND,
  M_SEQUENCE,
  M_SLOT,
  PREPARE,
  STATUS_QUERY,
  STATUS_REPLY,
} from './message.ts';
import { PERSIST_EPOCH } from './outbox.ts';
import type { Proposer } from './proposer.ts';
import type { Quiescence } from './quiescence.ts';
import type { ReadIndex } from './read-index.ts';
import type { Rejoin } from './rejoin.ts';
import { LEADER, type ReplicaState } from './replica-state.ts';

/** All places. */
const EVERYBODY = 2 ** MEMBERS_MAX - 1;

export interface EpochRoles {
  proposer: Proposer;
  contact: LeaderHeartbeat;
  election: Election;
  leasePromise: LeaseGrant;
  learner: Learner;
  rejoin: Rejoin;
  replica: { readonly catchUp: CatchUp; readonly reads: ReadIndex; readonly rest: Quiescence };
}

export class Reconfiguration {
  readonly #state: ReplicaState;
  readonly #roles: EpochRoles;
  /** Border that this leadership has told the others. */
  #toldBorder: Slot = 0;
  #askTick: Tick = 0;

  constructor(state: ReplicaState, roles: EpochRoles) {
    this.#state = state;
    this.#roles = roles;
  }

  /**
   * Proposes the staged value, `bytes` long, as the stop-sign of this epoch. Returns its slot. Only while the replica can propose.
   *
   * ensures M11: the lease was given up before, and none is taken after it in this epoch
   */
  proposeStop(bytes: number, crc: number): Slot {
    const { contact, proposer, replica } = this.#roles;
    assert(this.#state.outbox.count === 0, 'the outbox was drained');
    replica.rest.recordActivity();
    contact.endReads();
    const slot = proposer.proposeStop(bytes, crc);
    if (CONTRACTS) ensures(!contact.lease.holds(), 'M11: no read is answered by a lease any more');
    return slot;
  }

  /** A member that may begin the next epoch: what it lacks now nobody may be able to give it there. */
  isFit(member: MemberIndex): boolean {
    return member === this.#state.configuration.self || this.#roles.contact.takesPart(member);
  }

  /** A member that is gone, as far as this leader can tell. */
  isGone(member: MemberIndex): boolean {
    return member !== this.#state.configuration.self && this.#roles.contact.isSilent(member);
  }

  /** A step is over: a leader that finds itself at the border says so at once, because no later proposal would (M21). */
  afterStep(): void {
    const { role, nextEpochSlot } = this.#state;
    if (nextEpochSlot === 0 || nextEpochSlot === this.#toldBorder) return;
    this.#toldBorder = nextEpochSlot;
    if (role === LEADER) this.#roles.election.heartbeat();
    else this.#roles.proposer.stepDown();
  }

  /**
   * Everything through the stop-sign is learned here, and `next` is the configuration that it names. Returns the persist sequence of the epoch's mark.
   *
   * requires M4: nothing below the border is missing, and epochs follow one another
   * ensures  M5: no vote of the old epoch is left
   * ensures  M7: nobody leads in the new epoch before its own phase 1
   * ensures  M14: every answer in the new epoch waits for its mark
   * ensures  M17: the promise stays
   */
  enter(next: Configuration): Sequence {
    const { nextEpochSlot, commitWatermark, configuration, outbox } = this.#state;
    assert(outbox.count === 0, 'the outbox was drained');
    if (CONTRACTS) requires(nextEpochSlot !== 0 && nextEpochSlot === commitWatermark, 'M4: the epoch is not over here');
    if (CONTRACTS) requires(next.epoch === configuration.epoch + 1, 'M4: epochs follow one another');
    return this.#begin(next);
  }

  /**
   * A snapshot was installed that names a later epoch: what this replica voted for above it is of an earlier one, and void.
   *
   * requires M13: the epoch is a later one
   */
  skipTo(next: Configuration): Sequence {
    if (CONTRACTS) requires(next.epoch > this.#state.configuration.epoch, 'M13: a snapshot leads into a later epoch');
    return this.#begin(next);
  }

  /** Whoever led, or the next voter behind it, campaigns at once: nobody waits for a time-out. */
  #begin(next: Configuration): Sequence {
    const state = this.#state;
    const { promisedBallot, commitWatermark: nextEpochSlot, leaderHint } = state;
    this.#roles.proposer.stepDown();
    state.beginEpoch(next);
    this.#roles.leasePromise.release();
    this.#roles.replica.catchUp.beginEpoch();
    this.#roles.replica.reads.clear();
    this.#roles.election.beginEpoch(next.voterFrom(leaderHint) === next.self);
    this.#roles.rejoin.beginEpoch();
    const at = state.outbox.begin(PERSIST_EPOCH, 0, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = promisedBallot;
    words[at + M_SLOT] = nextEpochSlot;
    words[at + M_COMMIT] = nextEpochSlot;
    words[at + M_SEQUENCE] = state.nextSequence();
    state.promiseSequence = state.lastSequence;
    if (CONTRACTS) ensures(state.window.nextSlot === nextEpochSlot, 'M5: the window is empty');
    if (CONTRACTS) ensures(state.role !== LEADER, 'M7: no leadership goes on over the border');
    if (CONTRACTS) ensures(state.promiseSequence === state.lastSequence, 'M14: the mark comes first');
    if (CONTRACTS) ensures(state.promisedBallot === promisedBallot, 'M17: ballots go on growing');
    return state.lastSequence;
  }

  /**
   * True where a slot of this epoch is known to be chosen: its voters hold everything before it (M8), so whoever left may go (M10). Also for members.
   */
  get isFounded(): boolean {
    const { firstSlot, commitWatermark, configuration } = this.#state;
    if (configuration.isMember) return firstSlot < commitWatermark;
    for (let m = 0; m < MEMBERS_MAX; m++) if (this.#roles.replica.catchUp.commitOf(m) > firstSlot) return true;
    return false;
  }

  /** Whoever left asks how far the next epoch is, until it may go (M10). It asks whoever can be reached: the members that it knows may have left too. */
  onTick(): void {
    const state = this.#state;
    const { configuration, tick, timing, nextEpochSlot } = state;
    // A member that can only learn asks too: the other members of its epoch may be gone.
    const isStranded = state.isSuperseded || (state.isRejoining && !state.isUnverified && state.isQuorumAlone);
    const isContent = configuration.isMember ? !isStranded : configuration.isKnown && this.isFounded;
    if (nextEpochSlot !== 0 || isContent) return;
    if (tick - this.#askTick < (configuration.isKnown ? timing.retryTicks : timing.electionTimeoutTicks)) return;
    this.#askTick = tick;
    const at = state.send(STATUS_QUERY, EVERYBODY & ~state.selfBit, 0);
    state.outbox.words[at + M_BALLOT] = state.promisedBallot;
    state.outbox.words[at + M_COMMIT] = state.commitWatermark;
  }

  /**
   * A message of another epoch, or to an outsider: chosen values pass, votes and promises do not. Returns true where it is to be handled like one of this
   * epoch: it brings the value of the next slot.
   *
   * ensures M19: nothing but chosen values and watermarks is taken from it, and a member of an earlier epoch hears that it is behind
   */
  admits(message: Float64Array): boolean {
    const state = this.#state;
    const kind = message[M_KIND];
    const from = message[M_FROM] as MemberIndex;
    if (kind === FETCH) {
      this.#roles.replica.catchUp.onFetch(message);
      return false;
    }
    const isQuestion = kind === PREPARE || kind === HEARTBEAT || kind === STATUS_QUERY;
    const { epoch, isMember } = state.configuration;
    const isFormer = kind === STATUS_QUERY && message[M_EPOCH] === epoch && isMember;
    if (message[M_EPOCH] < epoch || isFormer) {
      if (isQuestion && !state.isRejoining) this.#roles.election.answerStatus(message);
      return false;
    }
    // Above the next slot the border may lie, behind which a slot of this epoch says nothing.
    if (kind === LEARNED) return state.nextEpochSlot === 0 && message[M_SLOT] === state.commitWatermark;
    if (!isQuestion && kind !== ACCEPT && kind !== STATUS_REPLY) return false;
    this.#roles.replica.catchUp.note(from, message[M_COMMIT]);
    // What was learned in an earlier life counts, and no leader of this epoch is left to say so.
    this.#roles.learner.maybeAdvance();
    return false;
  }
}
