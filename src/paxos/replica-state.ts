/**
 * The state that a replica's roles share: configuration, window, outbox, promises, watermarks and persist sequences.
 * Each field has one writer, which is named in brackets.
 * @hot
 */
import { assert } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { Prng } from '../base/prng.ts';
import type { Ballot, MemberIndex, Sequence, Slot, Tick } from '../base/types.ts';
import type { Configuration } from './configuration.ts';
import { isStopSign, M_SEQUENCE, M_SLOT, M_VALUE_CRC, M_VALUE_LENGTH } from './message.ts';
import { Outbox, SEND } from './outbox.ts';
import { SlotWindow } from './slot-window.ts';

/** Returns true if the inbound message's staged value has the same bytes as the value recorded for `slot`. */
export type SameValue = (slot: Slot) => boolean;

/** The roles. Their numbers equal ROLE_* in platform/memory/layout. */
export const FOLLOWER = 1;
export const CANDIDATE = 2;
export const LEADER = 3;

/**
 * The value of `answeredAttempt` after a restart, when any attempt of the promised ballot may have been answered
 * already.
 */
export const ANSWERED_BEFORE_RESTART = Number.MAX_SAFE_INTEGER;

/** A replica's timeouts in ticks, and its pipeline depth. */
export interface Timing {
  heartbeatTicks: number;
  electionTimeoutTicks: number;
  electionJitterTicks: number;
  retryTicks: number;
  windowSlotsMax: number;
  /** A group quiesces after this many idle ticks. With 0 it never does. */
  quiesceTicks: number;
}

export interface ReplicaOptions {
  configuration: Configuration;
  timing: Timing;
  prng: Prng;
  /** The member that should lead when all are healthy. By default no member is preferred. */
  preferred?: MemberIndex;
  sameValue: SameValue;
  /** An outbox to reuse, taken from the replica object that this member had before it restarted. */
  outbox?: Outbox;
  /** Another replica on this thread, whose outbox memory this one shares. */
  sibling?: { readonly outbox: Outbox } | undefined;
  /** By default there are no leases. */
  lease?: LeaseTerms | undefined;
}

export class ReplicaState {
  /** The current epoch's configuration. [reconfiguration] */
  configuration: Configuration;
  readonly timing: Timing;
  readonly sameValue: SameValue;
  readonly window = new SlotWindow();
  readonly outbox: Outbox;
  selfBit: number;

  /** Logical time. [replica] */
  tick: Tick = 0;
  /**
   * The last reading of the monotonic clock, in milliseconds. Only leases use it, because a paused process misses
   * ticks. [driver]
   */
  readonly clock = new Float64Array(1);
  /** True while the worker ticks this group QUIESCE_FACTOR times more slowly. [quiescence] */
  isQuiesced = false;
  /** True if this leader has had no work for a while. [quiescence] */
  isIdle = false;
  /** The first heartbeat round in which this leader asked the others to quiesce, or 0. [quiescence] */
  quiesceRound = 0;
  /** FOLLOWER, CANDIDATE or LEADER. [proposer] */
  role = FOLLOWER;
  /** Incremented each time this replica becomes leader. [proposer] */
  leadershipSerial = 0;
  /** True if this replica leads because an operator transferred leadership to it. [election] */
  isAppointed = false;
  /** The factor by which this replica stretches its timeouts as candidate and leader. [election] */
  timeoutFactor = 1;
  /** The member that is believed to lead, or -1. [election] */
  leaderHint: MemberIndex = -1;
  /** A member that can reach the leader while this replica cannot, or -1. [election] */
  relay: MemberIndex = -1;

  /** This replica never votes in a lower ballot (I1, I2). [acceptor] */
  promisedBallot: Ballot = 0;
  /** The persist sequence of the promise of `promisedBallot`. [acceptor] */
  promiseSequence: Sequence = 0;
  /** The ballot and attempt of the last PREPARE that was answered (I9). [acceptor] */
  answeredBallot: Ballot = 0;
  answeredAttempt = 0;
  /** The attempt number of the last PREPARE sent. It is not reset between campaigns (rule I9). [proposer, rejoin] */
  lastAttempt = 0;
  /**
   * True while this replica may have lost promises and votes, and must only learn (S12). [set by recovery, cleared by
   * rejoin]
   */
  isRejoining = false;
  /**
   * Says why the replica is rejoining. True if a WAL record shows that state was lost, and false if the data directory
   * may be an old copy. [recovery]
   */
  hasLostState = false;
  /**
   * True if the WAL is intact but may be incomplete, because it may be an old copy or an empty replacement of an
   * earlier WAL (rule I24). This replica then votes only in ballots above the other voters' promises, and sets
   * PROMISE_UNVERIFIED in its PROMISE. [set by recovery, cleared by rejoin]
   */
  isUnverified = false;
  /** True if this replica started from a directory that a verified peer has proven to be rolled back (rule T10). */
  isRolledBack = false;
  /** The newest epoch that another node has announced, or 0. The worker sets it. */
  announcedEpoch = 0;
  /** True while this replica must not lead, because its node's data may be outdated (rule T19). The worker sets it. */
  isHeld = false;
  /** True if the snapshot that precedes the log is missing. This replica then votes but does not lead. [recovery] */
  lacksImage = false;
  /** True if this node has been removed. It serves the values that it has, and learns no more (M20). [driver] */
  hasLeft = false;
  /** True while a snapshot is being restored into the state machine. [driver] */
  isRestoring = false;
  /** True if this replica's log is full or slow, so that another member should lead. It is only a hint. [worker] */
  isBurdened = false;
  /**
   * False if the application forbids this replica to lead. It then does not campaign, and transfers any leadership.
   * [worker]
   */
  mayLead = true;
  /**
   * The `leadershipSerial` of a leadership that has stopped proposing because it is about to be transferred, or -1.
   * [worker]
   */
  lastLeadership = -1;
  /** The member that should lead when all are healthy, or -1. [worker] */
  preferred: MemberIndex = -1;
  /**
   * A number that the application sets for this member. It is sent with the member's promises and heartbeat responses.
   * [worker]
   */
  payload = 0;
  /** The last payload received from each other member. [proposer, leader heartbeat] */
  readonly payloads = new Int32Array(MEMBERS_MAX);
  /**
   * The ballot of a leader that permanently gave up its lease so that this member could campaign, or 0 (rule S21).
   * [election]
   */
  releasedBallot: Ballot = 0;
  /** The highest ballot seen in any message. The next campaign uses a higher round. [all roles] */
  seenBallot: Ballot = 0;

  /** The last persist sequence that `nextSequence` has assigned. */
  lastSequence: Sequence = 0;
  /** All records up to this persist sequence are durable. [replica] */
  persistedSequence: Sequence = 0;

  /** The ballot and commit watermark of the last leader heard (I11). [learner] */
  heardBallot: Ballot = 0;
  heardCommit: Slot = 0;
  /**
   * The next epoch's first slot, once this epoch's stop-sign and all earlier slots are learned, and 0 until then (M4).
   * [learner]
   */
  nextEpochSlot: Slot = 0;
  /**
   * The current epoch's first slot, or -1 in the first epoch. A new leader proposes a value for this slot at once,
   * because removed members keep serving until the slot is chosen (rule M10). [reconfiguration]
   */
  firstSlot: Slot = -1;
  /** The slot of the last stop-sign that this replica voted for, or -1. [acceptor] */
  stopSlot: Slot = -1;
  /** The first slot that this replica still stores. Snapshots raise it. */
  truncationPoint: Slot = 0;
  /** The watermark and size of the newest published snapshot, or 0 if there is none. */
  snapshotWatermark: Slot = 0;
  snapshotBytes = 0;

  constructor(configuration: Configuration, timing: Timing, sameValue: SameValue, outbox = new Outbox()) {
    outbox.clear();
    outbox.from = configuration.self;
    outbox.epoch = configuration.epoch;
    this.outbox = outbox;
    this.configuration = configuration;
    this.timing = timing;
    this.sameValue = sameValue;
    this.selfBit = 1 << configuration.self;
  }

  /** True if the state machine is usable: no snapshot is missing or being restored. */
  get hasState(): boolean {
    return !this.lacksImage && !this.isRestoring;
  }

  /** True if this replica is the only voter. Standbys and learners do not count. */
  get isQuorumAlone(): boolean {
    return this.configuration.isMember && this.configuration.quorums.isLeaderQuorum(this.selfBit);
  }

  /** True if this replica and exactly one other member vote. Neither can then be elected without the other. */
  get isOneOfTwoVoters(): boolean {
    const { isVoter, peers, quorums } = this.configuration;
    const others = peers & quorums.voters;
    return isVoter && others !== 0 && (others & (others - 1)) === 0;
  }

  /**
   * True if this replica must not vote or lead, and may only learn chosen values. That is the case if other nodes have
   * announced a later epoch and this replica's log may lack the end of its own epoch (rule M26). A shard can
   * legitimately be one epoch behind the announced epoch and still need this replica's votes. A sole voter with
   * verified data is therefore superseded only if it is at least two epochs behind.
   */
  get isSuperseded(): boolean {
    const behind = this.announcedEpoch - this.configuration.epoch;
    return behind > 0 && (this.isRejoining || this.isUnverified || (behind > 1 && this.isQuorumAlone));
  }

  /**
   * The member to which requests for the leader are sent: the relay if the leader is reachable only through another
   * member, else the leader itself, or -1 if no leader is known.
   */
  get nextHopToLeader(): MemberIndex {
    return this.relay >= 0 ? this.relay : this.leaderHint;
  }

  /** True if this leader has stopped proposing because it is about to transfer leadership. */
  get isLeaving(): boolean {
    return this.lastLeadership === this.leadershipSerial;
  }

  /** All slots below the commit watermark are learned. */
  get commitWatermark(): Slot {
    return this.window.base;
  }

  /** Starts a new epoch. It clears the window and forgets the leader (M5), but keeps the promise (M17). */
  beginEpoch(configuration: Configuration): void {
    this.window.clear();
    this.adopt(configuration);
    this.firstSlot = this.window.base;
    this.nextEpochSlot = 0;
    this.stopSlot = -1;
    this.releasedBallot = 0;
    this.heardBallot = 0;
    this.heardCommit = 0;
    this.leaderHint = -1;
  }

  /** Replaces the configuration without starting a new epoch. */
  adopt(configuration: Configuration): void {
    this.configuration = configuration;
    this.selfBit = 1 << configuration.self;
    this.outbox.from = configuration.self;
    this.outbox.epoch = configuration.epoch;
    // After a restart, the voters of an epoch may become known only here (rule T10).
    if (this.isRolledBack && this.isRejoining) this.isUnverified = this.isOneOfTwoVoters;
  }

  /**
   * True if this replica has voted for a stop-sign whose slot is not yet below the commit watermark. The replica grants
   * no lease during that time (rule S10).
   */
  get hasVotedForStop(): boolean {
    const { window, stopSlot } = this;
    return window.contains(stopSlot) && isStopSign(window.valueLength[window.index(stopSlot)]);
  }

  nextSequence(): Sequence {
    this.lastSequence += 1;
    return this.lastSequence;
  }

  /** Appends a SEND action that waits until `sequence` is durable (I4). Returns its offset in the outbox. */
  send(kind: number, to: number, sequence: Sequence): number {
    assert((to & this.selfBit) === 0, 'a replica sends nothing to itself');
    assert(sequence <= this.lastSequence, 'a send cannot depend on what was never persisted');
    const at = this.outbox.begin(SEND, kind, to);
    this.outbox.words[at + M_SEQUENCE] = sequence;
    return at;
  }

  /**
   * Returns true if the slot's recorded value equals the message's. It compares length and checksum first, and then the
   * bytes (S3).
   */
  holdsValueOf(slot: Slot, message: Float64Array): boolean {
    const window = this.window;
    const i = window.index(slot);
    assert(message[M_SLOT] === slot, 'the value is compared with its own slot');
    if (window.recorded[i] === 0) return false;
    if (window.valueLength[i] !== message[M_VALUE_LENGTH] || window.valueCrc[i] !== message[M_VALUE_CRC]) return false;
    return message[M_VALUE_LENGTH] === 0 || this.sameValue(slot);
  }

  see(ballot: Ballot): void {
    if (ballot > this.seenBallot) this.seenBallot = ballot;
  }
}

export interface LeaseTerms {
  /** The length of a lease, which must be equal on all members. With 0, leases are neither requested nor granted. */
  leaseMs: number;
  /** The largest rate error of any member's clock, in parts per million. */
  driftPpm: number;
  /**
   * True if the clock keeps counting while the machine is suspended. If not, this member grants leases but requests
   * none.
   */
  countsSuspend: boolean;
}
