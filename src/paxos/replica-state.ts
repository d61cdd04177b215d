/**
 * What the roles of one replica share: configuration, window, outbox, promises, watermarks and persist sequences.
 * Each field has one role that changes it, named beside it.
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

/** Answers whether the staged value (of the inbound message) has the same bytes as the one recorded for `slot`. */
export type SameValue = (slot: Slot) => boolean;

/** Roles as the status block shows them (ROLE_* of platform/memory/layout). */
export const FOLLOWER = 1;
export const CANDIDATE = 2;
export const LEADER = 3;

/** Every attempt of the recovered promise may have been answered before the restart. */
export const ANSWERED_IN_EARLIER_LIFE = Number.MAX_SAFE_INTEGER;

/** Bounds of a replica's behaviour in ticks and slots. */
export interface Timing {
  heartbeatTicks: number;
  electionTimeoutTicks: number;
  electionJitterTicks: number;
  retryTicks: number;
  windowSlotsMax: number;
  /** A group rests once nothing happened for so long; 0 = never. */
  quiesceTicks: number;
}

export interface ReplicaOptions {
  configuration: Configuration;
  timing: Timing;
  prng: Prng;
  /** The member that should lead when all are healthy, and that leaders hand back to; all are alike where nothing is said. */
  preferred?: MemberIndex;
  sameValue: SameValue;
  /** Memory of an earlier life of this member, used again. */
  outbox?: Outbox;
  /** Another replica of this thread: both use one outbox's memory, in turns. */
  sibling?: { readonly outbox: Outbox } | undefined;
  /** No leases where nothing is said. */
  lease?: LeaseTerms | undefined;
}

export class ReplicaState {
  /** Of the present epoch; epoch change. */
  configuration: Configuration;
  readonly timing: Timing;
  readonly sameValue: SameValue;
  readonly window = new SlotWindow();
  readonly outbox: Outbox;
  selfBit: number;

  /** Logical time; replica. */
  tick: Tick = 0;
  /** Monotonic milliseconds as read last, for leases alone: ticks that a paused process missed are not made up for; driver. */
  readonly clock = new Float64Array(1);
  /** The group is quiet: the driver's host lets ticks pass QUIESCE_FACTOR times slower; rest. */
  isQuiesced = false;
  /** Nothing was asked of this leader for a while; rest. */
  isIdle = false;
  /** First heartbeat of this leader that asks others to rest, 0 = none does; rest. */
  restRound = 0;
  /** FOLLOWER, CANDIDATE or LEADER; proposer. */
  role = FOLLOWER;
  /** Grows with every leadership won; proposer. */
  leadershipSerial = 0;
  /** An operator asked for this leadership; election. */
  isAppointed = false;
  /** How many times longer than its timing says this replica waits for answers to its own candidacy and leadership; election. */
  timeoutFactor = 1;
  /** Member believed to lead, or -1; election. */
  leaderHint: MemberIndex = -1;
  /** Member that hears the leader while this one does not, or -1; election. */
  relay: MemberIndex = -1;

  /** Never vote below it (I1, I2); acceptor. */
  promisedBallot: Ballot = 0;
  /** Persist sequence of the promise of `promisedBallot`; acceptor. */
  promiseSequence: Sequence = 0;
  /** The PREPARE answered last: its ballot and attempt. Attempts of a ballot promised in an earlier life count as answered; acceptor (I9). */
  answeredBallot: Ballot = 0;
  answeredAttempt = 0;
  /** The PREPARE sent last: attempts are counted over all candidacies of a life; proposer, and rejoin where an earlier life is forgotten (I9). */
  lastAttempt = 0;
  /** Promises and votes may be forgotten: learn only, until S12 is fulfilled; recovery sets it, rejoin clears it. */
  isRejoining = false;
  /**
   * The log is whole, but it may be an old copy, or empty where there was one before (I24): this member votes only above what the others promised, and
   * its PROMISE says so. Recovery sets it, rejoin clears it.
   */
  isUnverified = false;
  /** The newest epoch that another node has announced, or 0. The worker sets it. */
  announcedEpoch = 0;
  /** True while this replica must not lead, because its node may be outdated (T19). The worker sets it. */
  isHeld = false;
  /** No snapshot stands before the log: chosen values are missing here. It votes, and does not lead; recovery sets it. */
  lacksImage = false;
  /** This node was a member and is none any more: it serves what it has, and learns nothing further (M20); the driver sets it. */
  hasLeft = false;
  /** An image is being put in the place of the state machine's state; the driver sets it. */
  isRestoring = false;
  /** The log here is full or slow: others should lead. Hint only; the driver's host sets it. */
  isBurdened = false;
  /** False where the application wants others to lead: this replica neither campaigns nor takes over, and hands on what it leads; the driver's host sets it. */
  mayLead = true;
  /** Serial of the leadership here that has proposed its last value, and ends with the hand-over; the driver's host sets it. */
  lastLeadership = -1;
  /** The member that should lead when all are healthy, or -1; the driver's host sets it. */
  preferred: MemberIndex = -1;
  /** A number of the application that goes with this member's promises and answers to heartbeats; the driver's host sets it. */
  payload = 0;
  /** What the others attached, as this candidate or leader heard it last; proposer and leader contact. */
  readonly payloads = new Int32Array(MEMBERS_MAX);
  /** Ballot of this epoch whose leader gave up its lease for this member's candidacies, 0 = none: it never has one again (S21); election. */
  releasedBallot: Ballot = 0;
  /** Highest ballot ever seen anywhere; the next candidacy starts above its round; all roles raise it. */
  seenBallot: Ballot = 0;

  /** Last persist sequence given out; acceptor and learner, through `nextSequence`. */
  lastSequence: Sequence = 0;
  /** All persist sequences up to it are durable; replica. */
  persistedSequence: Sequence = 0;

  /** Ballot of the leader last heard, and its commit watermark; learner (I11). */
  heardBallot: Ballot = 0;
  heardCommit: Slot = 0;
  /** First slot of the next epoch, once everything through the stop-sign of this one is learned (M4); 0 = it is not. Learner. */
  nextEpochSlot: Slot = 0;
  /** Where the present epoch began, -1 for the first one: its leader fills that slot at once, so that those who left hear of it (M10). Epoch change. */
  firstSlot: Slot = -1;
  /** Slot of the stop-sign that this replica voted for last, -1 = none; acceptor. */
  stopSlot: Slot = -1;
  /** First slot still kept by this replica; raised by snapshots. */
  truncationPoint: Slot = 0;
  /** Newest published snapshot here: all slots below are in it; and its size in bytes. 0 = none. */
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

  /** What is chosen can be applied and asked for here: no image is lacking, and none is being put in place. */
  get hasState(): boolean {
    return !this.lacksImage && !this.isRestoring;
  }

  /** True if this replica is the only voter. Standbys and learners do not count. */
  get isQuorumAlone(): boolean {
    return this.configuration.isMember && this.configuration.quorums.isLeaderQuorum(this.selfBit);
  }

  /**
   * True if this replica must only learn, because other nodes have announced a later epoch and its own log cannot be
   * trusted to say where this one ends (M26). A shard may lag one epoch behind the announced one and still need its
   * votes, so a verified sole voter is superseded only from two epochs on.
   */
  get isSuperseded(): boolean {
    const behind = this.announcedEpoch - this.configuration.epoch;
    return behind > 0 && (this.isRejoining || this.isUnverified || (behind > 1 && this.isQuorumAlone));
  }

  /** Whom to ask for what only a leader can do: the leader, or who hears it while this replica does not; -1 = nobody. */
  get wayToLeader(): MemberIndex {
    return this.relay >= 0 ? this.relay : this.leaderHint;
  }

  /** This leadership proposes nothing more. */
  get isLeaving(): boolean {
    return this.lastLeadership === this.leadershipSerial;
  }

  /** All slots below are learned here. */
  get commitWatermark(): Slot {
    return this.window.base;
  }

  /** The present epoch is over: the window is empty above the border, and what was heard of leaders counts no more (M5). The promise stays (M17). */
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

  /** What is known of the members of the present epoch. */
  adopt(configuration: Configuration): void {
    this.configuration = configuration;
    this.selfBit = 1 << configuration.self;
    this.outbox.from = configuration.self;
    this.outbox.epoch = configuration.epoch;
  }

  /** This replica's vote may help to end the epoch: it grants no lease meanwhile (S10). */
  get hasVotedForStop(): boolean {
    const { window, stopSlot } = this;
    return window.contains(stopSlot) && isStopSign(window.valueLength[window.index(stopSlot)]);
  }

  nextSequence(): Sequence {
    this.lastSequence += 1;
    return this.lastSequence;
  }

  /** Starts a SEND; `sequence` is what it must wait for (I4). Returns its index in the outbox's words. */
  send(kind: number, to: number, sequence: Sequence): number {
    assert((to & this.selfBit) === 0, 'a replica sends nothing to itself');
    assert(sequence <= this.lastSequence, 'a send cannot depend on what was never persisted');
    const at = this.outbox.begin(SEND, kind, to);
    this.outbox.words[at + M_SEQUENCE] = sequence;
    return at;
  }

  /**
   * True where the value recorded for a slot of the window is the message's (whose bytes, if any, are staged).
   * Equality is by length and checksum first, and where they match, by bytes (S3).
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
  /** Length of a lease, 0 = none is asked for and none is granted. The same at every member. */
  leaseMs: number;
  /** How far the rate of a member's clock may be from real time, in millionths. */
  driftPpm: number;
  /** The clock counts while the machine is suspended: without that a member grants leases and asks for none. */
  countsSuspend: boolean;
}
