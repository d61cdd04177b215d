/**
 * The state that the parts of a replica (acceptor, proposer, learner and so on) share: the configuration, undecided
 * slots, outbox, promises, watermarks and WAL record counters. A name in brackets after a field's comment says which
 * part writes the field. Code outside the core gets only a `ReplicaView` of it.
 * @hot
 */

import { assert } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { Prng } from '../base/prng.ts';
import type { Ballot, MemberIndex, Sequence, Slot, Tick } from '../base/types.ts';
import type { Configuration } from './configuration.ts';
import type { FetchPace } from './fetch-pace.ts';
import { isStopSign, M_SEQUENCE, M_SLOT, M_VALUE_CRC, M_VALUE_LENGTH } from './message.ts';
import { Outbox, SEND } from './outbox.ts';
import { SlotWindow } from './slot-window.ts';
import { nextVotingState, type VotingEvent, type VotingState } from './voting-state.ts';

/**
 * Returns true if the value in the message being handled has the same bytes as the value that this replica stores for
 * `slot`.
 */
export type SameValue = (slot: Slot) => boolean;

/** The roles. Their numbers equal ROLE_* in rings/layout. */
export const FOLLOWER = 1;
export const CANDIDATE = 2;
export const LEADER = 3;

/**
 * The value of `answeredAttempt` after a restart, when any attempt of the promised ballot may have been answered
 * already.
 */
export const ANSWERED_BEFORE_RESTART = Number.MAX_SAFE_INTEGER;

/** A link counts as far if its least round trip takes this many microseconds, which is well above that of one host. */
export const FAR_US = 1000;

/** A replica's timeouts in ticks, and its pipeline depth. */
export interface Timing {
  heartbeatTicks: number;
  electionTimeoutTicks: number;
  electionJitterTicks: number;
  retryTicks: number;
  windowSlotsMax: number;
  /** A group quiesces after this many idle ticks. With 0 it never does. */
  quiesceTicks: number;
  /** The length of a tick. Without it, retries do not allow for measured round trips. */
  tickMs?: number;
  /** Replaces NOTICE_PAUSE_MS. Simulations set it to 0, so that reads of every level meet vote notices. */
  noticePauseMs?: number;
}

/** What a node knows about its membership that limits its replicas. `ReplicaState` documents the fields. */
export interface EpochStatus {
  announcedEpoch: number;
  isHeld: boolean;
  isAccepted?: boolean;
  excludedMembers?: number;
  awaitedStandbys?: number;
}

export interface ReplicaOptions {
  configuration: Configuration;
  timing: Timing;
  prng: Prng;
  /** The member that should lead when all are healthy. By default no member is preferred. */
  preferred?: MemberIndex;
  /** The first values of what `Inputs` can change later. */
  mayLead?: boolean;
  payload?: number;
  epochStatus?: EpochStatus | undefined;
  sameValue: SameValue;
  /** An outbox to reuse, taken from the replica object that this member had before it restarted. */
  outbox?: Outbox;
  /** Another replica on this thread, whose outbox memory this one shares. */
  sibling?: { readonly outbox: Outbox; readonly fetchPace?: FetchPace } | undefined;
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

  /** Logical time: the number of timer ticks that this replica has processed. [replica] */
  tick: Tick = 0;
  /**
   * The last reading of the monotonic clock, in milliseconds. Only leases use it, because a paused process misses
   * ticks. [inputs]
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
  /** Incremented each time this replica becomes leader. [proposer, recovery] */
  leadershipSerial = 0;
  /** True if this replica leads because an operator transferred leadership to it. [election] */
  isAppointed = false;
  /**
   * The factor by which this replica lengthens its timeouts as candidate and leader. It doubles after a failed
   * campaign, and returns to 1 once heartbeats are answered promptly. [election]
   */
  timeoutFactor = 1;
  /** The member that is believed to lead, or -1. [election] */
  leaderHint: MemberIndex = -1;
  /** A member that can reach the leader while this replica cannot, or -1. [election] */
  relay: MemberIndex = -1;
  /** The mask of the members that may hold a read grant of this replica. It outlasts the leadership. [grant issuer] */
  holders = 0;
  /** The mask of the followers that have recently asked this leader for vote notices. [vote notices] */
  noticeMembers = 0;
  /** The least recent round trip to each member in microseconds, or 0 if it is unknown. [inputs] */
  readonly roundTripsUs = new Int32Array(MEMBERS_MAX);
  /** For each member, a number that changes whenever its link reconnects, or 0 while the link is down. [inputs] */
  readonly linkSerials: number[] = new Array<number>(MEMBERS_MAX).fill(1);
  /** For each member, the ticks for which values have recently waited in its link, in either direction. [inputs] */
  readonly backlogTicks: number[] = new Array<number>(MEMBERS_MAX).fill(0);
  /** The mask of the members whose log or replies may differ from this replica's (rules T20, T22). [inputs] */
  distrusted = 0;

  /** The highest ballot that this replica has promised. It never votes in a lower ballot (rules I1, I2). [acceptor] */
  promisedBallot: Ballot = 0;
  /** The serial number of the WAL record that holds the promise of `promisedBallot`. [acceptor] */
  promiseSequence: Sequence = 0;
  /**
   * The ballot and attempt number of the last PREPARE that this replica answered, kept so that no PREPARE is answered
   * twice (rule I9). [acceptor]
   */
  answeredBallot: Ballot = 0;
  answeredAttempt = 0;
  /** The attempt number of the last PREPARE sent. It is not reset between campaigns (rule I9). [proposer, rejoin] */
  lastAttempt = 0;
  #voting: VotingState = 'trusted';
  /** The newest epoch that another node has announced, or 0. [inputs] */
  announcedEpoch = 0;
  /** True while this replica must not lead, because its node's data may be outdated (rule T19). [inputs] */
  isHeld = false;
  /**
   * True after `synod accept`, until the directory is verified. `excludedMembers` is then the mask of the members that
   * the node has excluded (rule T16). [inputs]
   */
  isAccepted = false;
  excludedMembers = 0;
  /** The mask of the standbys that an unverified replica must catch up with (rule T21). [inputs] */
  awaitedStandbys = 0;
  /** The mask of the members that have reported in this epoch that they lost their state. [rejoin] */
  lostMembers = 0;
  /** The commit watermark that each member reported in this epoch while this replica was unverified, or -1. [rejoin] */
  readonly reportedCommits: number[] = new Array<number>(MEMBERS_MAX).fill(-1);
  /**
   * True if the snapshot that covers the truncated part of the log is missing, so the state machine cannot be rebuilt.
   * This replica then votes but does not lead. [inputs, catch-up]
   */
  lacksImage = false;
  /**
   * True if this node has been removed from the cluster. It still serves its chosen values to others, but fetches no
   * new ones (rule M20). [reconfiguration]
   */
  hasLeft = false;
  /** True while a snapshot is being restored into the state machine. [inputs] */
  isRestoring = false;
  /** True while the state is being migrated, which would delay this replica's replies as a leader. [inputs] */
  isMigrating = false;
  /** True while chosen slots wait long to be applied, which would also delay its replies as a leader. [inputs] */
  isLagging = false;
  /** True while this leader proposes nothing, so that its successor can take over. [transfer] */
  isTransferring = false;
  /** True if this replica's log is full or slow, so that another member should lead. It is only a hint. [inputs] */
  isBurdened = false;
  /**
   * False if the application forbids this replica to lead. It then does not campaign, and transfers any leadership.
   * [inputs]
   */
  mayLead = true;
  /**
   * When this leader stops proposing in order to transfer leadership, this is set to the current `leadershipSerial`, so
   * that the stop does not apply after a later election. Initially -1. [proposer]
   */
  lastLeadership = -1;
  /** The member that should lead when all are healthy, or -1. [inputs] */
  preferred: MemberIndex = -1;
  /** The mask of the voters that are far from a quorum, and therefore no automatic choice as leader. [inputs] */
  distant = 0;
  /**
   * A number that the application sets for this member. It is sent with the member's promises and heartbeat responses.
   * [inputs]
   */
  payload = 0;
  /**
   * For each other member, the last `payload` that it sent: a number that the application sets on that member.
   * [proposer, leader heartbeat]
   */
  readonly payloads = new Int32Array(MEMBERS_MAX);
  /**
   * The ballot of a leader that permanently gave up its lease so that this member could campaign, or 0 (rule S21).
   * [election]
   */
  releasedBallot: Ballot = 0;
  /** The highest ballot seen in any message. The next campaign uses a higher round. [all roles] */
  seenBallot: Ballot = 0;

  /** The serial number (persist sequence) of the last WAL record that this replica has emitted. */
  lastSequence: Sequence = 0;
  /** All of this replica's WAL records with serial numbers up to this one are durable. [replica, recovery] */
  persistedSequence: Sequence = 0;

  /**
   * The highest ballot of any leader that this replica has heard from, and the commit watermark that this leader
   * announced (rule I11). [learner]
   */
  heardBallot: Ballot = 0;
  heardCommit: Slot = 0;
  /** That leader's votes for its open slots below this one are durable, and a quorum with this replica's. [learner] */
  heardVoted: Slot = 0;
  /**
   * The first slot of the next epoch. It is 0 until this replica has learned the stop-sign that ends the current epoch,
   * and all slots before it (rule M4). [learner]
   */
  nextEpochSlot: Slot = 0;
  /**
   * The current epoch's first slot, or -1 in the first epoch. A new leader proposes a value for this slot at once,
   * because removed members keep serving until the slot is chosen (rule M10). [reconfiguration]
   */
  firstSlot: Slot = -1;
  /** The slot of the last stop-sign that this replica voted for, or -1. [acceptor] */
  stopSlot: Slot = -1;
  /** The first slot that is still in this replica's log. Earlier slots were deleted after a snapshot covered them. */
  truncationPoint: Slot = 0;
  /** No applied slot from this one on switches the machine's version. [inputs] */
  switchEnd: Slot = 0;
  /**
   * The newest durable snapshot covers all slots below `snapshotWatermark` and is `snapshotBytes` long. Both are 0 if
   * there is no snapshot.
   */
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

  takeEpochStatus(status: EpochStatus): void {
    this.announcedEpoch = status.announcedEpoch;
    this.isHeld = status.isHeld;
    this.isAccepted = status.isAccepted ?? false;
    this.excludedMembers = status.excludedMembers ?? 0;
    this.awaitedStandbys = status.awaitedStandbys ?? 0;
  }

  /** Whether this replica may vote. [recovery, rejoin] */
  get voting(): VotingState {
    return this.#voting;
  }

  /** Changes `voting`. Nothing else does. */
  onVotingEvent(event: VotingEvent): void {
    this.#voting = nextVotingState(this.#voting, event);
  }

  /** True in the voting states in which this replica only learns: it neither votes nor campaigns (rule S12). */
  get isRejoining(): boolean {
    const voting = this.#voting;
    return voting !== 'trusted' && voting !== 'provisional' && voting !== 'pairProvisional';
  }

  /** True in the voting states in which this replica's promise counts only if all voters promise (rule I24). */
  get isUnverified(): boolean {
    const voting = this.#voting;
    return voting !== 'trusted' && voting !== 'lost' && voting !== 'rolledBack';
  }

  /** The mask of the members whose promises an accepted replica does without, because their votes are gone anyway. */
  get waivedMembers(): number {
    return this.isAccepted ? this.excludedMembers | this.lostMembers : 0;
  }

  /**
   * True if this unverified replica may lack chosen values that only a member without a vote holds. Phase 1 would not
   * find them, so the replica neither promises nor campaigns until it has fetched them (rule T21).
   */
  get lagsNonVoters(): boolean {
    if (!this.isUnverified) return false;
    const awaited = (this.awaitedStandbys | (this.isAccepted ? this.lostMembers : 0)) & this.configuration.peers;
    for (let m = 0; m < MEMBERS_MAX; m++) {
      const commit = this.reportedCommits[m];
      if (((awaited >>> m) & 1) === 1 && (commit < 0 || commit > this.commitWatermark)) return true;
    }
    return false;
  }

  /** Tells the voting state whether this replica is one of two voters, which matters after a rollback (rule T10). */
  reviewVoters(): void {
    this.onVotingEvent(this.#isOneOfTwoVoters ? 'twoVoters' : 'otherVoters');
  }

  /** True if the state machine is usable: no snapshot is missing or being restored. */
  get hasState(): boolean {
    return !this.lacksImage && !this.isRestoring;
  }

  /** True if this replica is the only voter. Standbys and learners do not count. */
  get isQuorumAlone(): boolean {
    return this.configuration.isMember && this.configuration.quorums.isLeaderQuorum(this.selfBit);
  }

  /** The shortest time in which this replica hears from an accept quorum, or 0 if that is unknown. */
  get quorumRoundTripUs(): number {
    const { configuration, roundTripsUs } = this;
    let members = this.selfBit;
    let roundTripUs = 0;
    while (!configuration.quorums.isAcceptQuorum(members)) {
      let nearest = -1;
      for (let m = 0, left = configuration.peers & ~members; left !== 0; m++, left >>>= 1)
        if ((left & 1) === 1 && roundTripsUs[m] > 0 && (nearest < 0 || roundTripsUs[m] < roundTripsUs[nearest]))
          nearest = m;
      if (nearest < 0) return 0;
      members |= 1 << nearest;
      roundTripUs = roundTripsUs[nearest];
    }
    return roundTripUs;
  }

  /** Returns the longest backlog among the links to the mask `members`. */
  longestBacklog(members: number): number {
    let ticks = 0;
    for (let m = 0; members >>> m !== 0; m++)
      if (((members >>> m) & 1) === 1 && this.backlogTicks[m] > ticks) ticks = this.backlogTicks[m];
    return ticks;
  }

  /** Returns true if this replica and `member` are an accept quorum by themselves. */
  isQuorumWith(member: MemberIndex): boolean {
    return this.configuration.quorums.isAcceptQuorum(this.selfBit | (1 << member));
  }

  /** True if this replica and exactly one other member vote. Neither can then be elected without the other. */
  get #isOneOfTwoVoters(): boolean {
    const { isVoter, peers, quorums } = this.configuration;
    const others = peers & quorums.voters;
    return isVoter && others !== 0 && (others & (others - 1)) === 0;
  }

  /**
   * True if the cluster has moved on to a later epoch (membership configuration) and this replica's log may lack the
   * end of its own epoch. The replica then must not vote or lead, and only learns chosen values (rule M26). This
   * applies to a replica that may have lost data, and to a sole voter that is at least two epochs behind. Being one
   * epoch behind is normal for a sole voter, because shards change epoch one after another.
   */
  get isSuperseded(): boolean {
    const behind = this.announcedEpoch - this.configuration.epoch;
    return behind > 0 && (this.#voting !== 'trusted' || (behind > 1 && this.isQuorumAlone));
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

  /** This replica knows the chosen value of every slot below the commit watermark. */
  get commitWatermark(): Slot {
    return this.window.base;
  }

  /**
   * Starts a new epoch. Discards the votes for undecided slots and forgets the leader (rule M5), but keeps the promised
   * ballot (rule M17).
   */
  beginEpoch(configuration: Configuration): void {
    this.window.clear();
    this.onVotingEvent('epoch');
    this.lostMembers = 0;
    this.holders = 0;
    this.reportedCommits.fill(-1);
    this.adopt(configuration);
    this.firstSlot = this.window.base;
    this.nextEpochSlot = 0;
    this.stopSlot = -1;
    this.releasedBallot = 0;
    this.heardBallot = 0;
    this.heardCommit = 0;
    this.heardVoted = 0;
    this.leaderHint = -1;
  }

  /** Replaces the configuration without starting a new epoch. */
  adopt(configuration: Configuration): void {
    this.configuration = configuration;
    this.selfBit = 1 << configuration.self;
    this.outbox.from = configuration.self;
    this.outbox.epoch = configuration.epoch;
    this.reviewVoters();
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

  /**
   * Appends an action to the outbox that sends a message once the WAL record numbered `sequence` is durable (rule I4).
   * Returns the action's offset in the outbox.
   */
  send(kind: number, to: number, sequence: Sequence): number {
    assert((to & this.selfBit) === 0, 'a replica must not send to itself');
    assert(sequence <= this.lastSequence, 'a send must not wait for a persist sequence that was never issued');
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
    assert(message[M_SLOT] === slot, 'the message must be for the slot that it is compared with');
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
   * True if the clock keeps counting while the computer is suspended. If it does not, this member could overestimate
   * its own lease, so it grants leases to others but never requests one.
   */
  countsSuspend: boolean;
  /** True if this member asks for read grants as a follower, and issues them as the leader. */
  readGrants?: boolean;
}
