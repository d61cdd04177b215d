/**
 * The transition between epochs. An epoch's last slot holds a stop-sign. The next epoch starts at the following slot,
 * with the new members, an empty window and its own phase 1. Votes and promises belong to one epoch, while chosen
 * values can be served across epochs.
 *
 *   leader ── end lease and reads ──▶ propose the stop-sign ──▶ it and all earlier slots are learned: the boundary
 *   each replica at the boundary ── enter(next) ──▶ the epoch's record is durable ──▶ first promise or vote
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
import type { MemberSet } from './member-set.ts';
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

/** The mask of all member indexes. */
const ALL_MEMBERS = 2 ** MEMBERS_MAX - 1;

export interface EpochRoles {
  proposer: Proposer;
  contact: LeaderHeartbeat;
  election: Election;
  leasePromise: LeaseGrant;
  learner: Learner;
  rejoin: Rejoin;
  replica: { readonly catchUp: CatchUp; readonly reads: ReadIndex; readonly quiescence: Quiescence };
}

export class Reconfiguration {
  readonly #state: ReplicaState;
  readonly #roles: EpochRoles;
  /**
   * The `nextEpochSlot` (first slot of the next epoch) that `afterStep` last acted on, so that it handles the end of
   * each epoch only once.
   */
  #handledBoundary: Slot = 0;
  #askTick: Tick = 0;

  constructor(state: ReplicaState, roles: EpochRoles) {
    this.#state = state;
    this.#roles = roles;
  }

  /**
   * Proposes a stop-sign, the value that ends this epoch and names the next members, and returns its slot. The driver
   * holds the value's bytes. The replica must be a leader that is able to propose.
   *
   * ensures M11: the lease is given up first, and no new one is taken in this epoch
   */
  proposeStop(bytes: number, crc: number): Slot {
    const { contact, proposer, replica } = this.#roles;
    assert(this.#state.outbox.count === 0, 'the outbox must have been drained');
    replica.quiescence.recordActivity();
    contact.endReads();
    const slot = proposer.proposeStop(bytes, crc);
    if (CONTRACTS) ensures(!contact.lease.holds(), 'M11: the lease must end when a stop-sign is proposed');
    return slot;
  }

  /**
   * Returns true if the member is this leader or has recently answered this leader's heartbeats. A member that is still
   * rejoining after losing its state answers none, and so does not count as fit: after a membership change, it might
   * find no peer that can help it rejoin.
   */
  isFit(member: MemberIndex): boolean {
    return member === this.#state.configuration.self || this.#roles.contact.takesPart(member);
  }

  /** Returns true if the member has not responded to this leader for an election timeout. */
  isGone(member: MemberIndex): boolean {
    return member !== this.#state.configuration.self && this.#roles.contact.isSilent(member);
  }

  /**
   * Called after the replica has handled any input. Once the epoch's last slot is chosen, a leader announces this with
   * a heartbeat, because it will send no further ACCEPT that could carry its commit watermark (rule M21). A candidate
   * abandons its campaign instead.
   */
  afterStep(): void {
    const { role, nextEpochSlot } = this.#state;
    if (nextEpochSlot === 0 || nextEpochSlot === this.#handledBoundary) return;
    this.#handledBoundary = nextEpochSlot;
    if (role === LEADER) this.#roles.election.heartbeat();
    else this.#roles.proposer.stepDown();
  }

  /**
   * Enters the epoch `next`, once the stop-sign that names it and all earlier slots are learned. Returns the persist
   * sequence of the epoch's record.
   *
   * requires M4: no slot below the boundary is missing, and `next` is the following epoch
   * ensures  M5: no vote of the old epoch remains
   * ensures  M7: the new epoch has no leader before its own phase 1
   * ensures  M14: every response in the new epoch waits until the epoch's record is durable
   * ensures  M17: the promise is kept
   */
  enter(next: Configuration): Sequence {
    const { nextEpochSlot, commitWatermark, configuration, outbox } = this.#state;
    assert(outbox.count === 0, 'the outbox must have been drained');
    if (CONTRACTS)
      requires(
        nextEpochSlot !== 0 && nextEpochSlot === commitWatermark,
        'M4: the commit watermark must be at the end of the epoch',
      );
    if (CONTRACTS) requires(next.epoch === configuration.epoch + 1, 'M4: epochs follow one another');
    return this.#begin(next);
  }

  /**
   * Jumps to the later epoch `next` after a snapshot from that epoch was installed. This replica's votes for slots
   * after the snapshot belong to an earlier epoch, and are discarded.
   *
   * requires M13: the epoch is a later one
   */
  skipTo(next: Configuration): Sequence {
    if (CONTRACTS)
      requires(next.epoch > this.#state.configuration.epoch, 'M13: the snapshot must belong to a later epoch');
    return this.#begin(next);
  }

  /**
   * Supplies the members of the current epoch, whose number alone was recovered from the WAL.
   *
   * requires M27: the members are unknown, and `configuration` belongs to the current epoch
   */
  adopt(configuration: Configuration): void {
    const { isKnown, epoch } = this.#state.configuration;
    if (CONTRACTS) requires(!isKnown && configuration.epoch === epoch, 'M27: an epoch has only one configuration');
    this.#state.adopt(configuration);
  }

  /**
   * Takes from the current epoch's member set whether this node was removed, and the epoch's first slot if the set
   * records it. `firstSlot` is too high if this replica entered the epoch through a snapshot or a truncated log.
   *
   * ensures M28: the replica has left exactly if the set lists its node as removed (M20)
   */
  noteMembers({ since, removed }: Pick<MemberSet, 'since' | 'removed'>): void {
    const state = this.#state;
    state.firstSlot = since ?? state.firstSlot;
    state.hasLeft = removed.includes(state.configuration.nodeId);
  }

  /**
   * Starts the epoch `next`, emits its WAL record and returns the record's serial number. The previous epoch's leader
   * campaigns at once instead of waiting for a timeout. If that leader is no longer a voter, the next voter in index
   * order campaigns instead.
   */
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
    if (CONTRACTS)
      ensures(state.window.nextSlot === nextEpochSlot, 'M5: the slot window must be empty when an epoch begins');
    if (CONTRACTS) ensures(state.role !== LEADER, 'M7: leadership must not continue across an epoch boundary');
    if (CONTRACTS)
      ensures(state.promiseSequence === state.lastSequence, "M14: every response must wait for the epoch's record");
    if (CONTRACTS) ensures(state.promisedBallot === promisedBallot, 'M17: ballots must keep increasing');
    return state.lastSequence;
  }

  /**
   * True if at least one slot of the current epoch is known to be chosen. The epoch's voters then hold all earlier
   * slots (rule M8), so removed members may stop serving (rule M10).
   */
  get isFounded(): boolean {
    const { firstSlot, commitWatermark, configuration } = this.#state;
    if (configuration.isMember) return firstSlot < commitWatermark;
    for (let m = 0; m < MEMBERS_MAX; m++) if (this.#roles.replica.catchUp.commitOf(m) > firstSlot) return true;
    return false;
  }

  /**
   * On a removed member, polls the new epoch's commit watermark until a slot of that epoch is chosen and the member may
   * stop (rule M10). The query goes to every member index, because the members that this node knows may have been
   * removed too.
   */
  onTick(): void {
    const state = this.#state;
    const { configuration, tick, timing, nextEpochSlot } = state;
    // Besides removed members, a current member also polls for commit watermarks if it may not vote and can only learn
    // chosen values. The other members of its epoch may all have left, so no leader might ever contact it.
    const isStranded = state.isSuperseded || (state.isRejoining && !state.isUnverified && state.isQuorumAlone);
    const isContent = configuration.isMember ? !isStranded : configuration.isKnown && this.isFounded;
    if (nextEpochSlot !== 0 || isContent) return;
    if (tick - this.#askTick < (configuration.isKnown ? timing.retryTicks : timing.electionTimeoutTicks)) return;
    this.#askTick = tick;
    const at = state.send(STATUS_QUERY, ALL_MEMBERS & ~state.selfBit, 0);
    state.outbox.words[at + M_BALLOT] = state.promisedBallot;
    state.outbox.words[at + M_COMMIT] = state.commitWatermark;
  }

  /**
   * Handles a message that comes from another epoch, or that arrives while this node is not a member. Chosen values are
   * accepted across epochs, but votes and promises are not. Returns true if the message carries the chosen value of the
   * next slot and should be dispatched normally.
   *
   * ensures M19: only chosen values and commit watermarks are taken from the message, and a sender in an earlier
   *          epoch is told that it lags
   */
  admits(message: Float64Array): boolean {
    const state = this.#state;
    const kind = message[M_KIND];
    const from = message[M_FROM] as MemberIndex;
    if (kind === FETCH) {
      this.#roles.replica.catchUp.onFetch(message);
      return false;
    }
    const isRequest = kind === PREPARE || kind === HEARTBEAT || kind === STATUS_QUERY;
    const { epoch, isMember } = state.configuration;
    const isFormer = kind === STATUS_QUERY && message[M_EPOCH] === epoch && isMember;
    if (message[M_EPOCH] < epoch || isFormer) {
      if (isRequest && !state.isRejoining) this.#roles.election.answerStatus(message);
      return false;
    }
    // A removed member may lack the code for later slots, because a version switch does not wait for it (rule M20).
    if (kind === LEARNED && state.hasLeft) return false;
    // From another epoch, accept a chosen value only for the very next slot. A later slot might lie past the end of
    // this replica's current epoch, which is not yet known.
    if (kind === LEARNED) return state.nextEpochSlot === 0 && message[M_SLOT] === state.commitWatermark;
    if (!isRequest && kind !== ACCEPT && kind !== STATUS_REPLY) return false;
    this.#roles.replica.catchUp.note(from, message[M_COMMIT]);
    // Advance the commit watermark over slots that WAL recovery restored as chosen. Normally a message from the leader
    // triggers this, but the other members have moved on to a later epoch, so this replica's epoch has no leader.
    this.#roles.learner.maybeAdvance();
    return false;
  }
}
