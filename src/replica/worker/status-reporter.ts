/**
 * Keeps the status blocks up to date, through which the application thread sees each group of a replica.
 * @hot
 */

import { assert } from '../../base/assert.ts';
import { MEMBERS_MAX } from '../../base/limits.ts';
import type { MemberIndex, Slot } from '../../base/types.ts';
import type { MemberSet } from '../../paxos/member-set.ts';
import { CANDIDATE, LEADER } from '../../paxos/replica-state.ts';
import { LOG_FAILED, LOG_FULL, LOG_SLOW } from '../../platform/memory/layout.ts';
import type { StatusWriter } from '../../platform/memory/status-block.ts';
import { canRestartInProcess } from '../../storage/wal/device-errors.ts';
import type { DriverClock, GroupObserver } from '../group/ports.ts';
import type { WorkerMessage } from './protocol.ts';
import type { LogObserver } from './wal-health.ts';

/**
 * After this many digest mismatches for which no majority shows which replica diverged, the mismatch is reported
 * without naming a replica. Normally another member's digest settles the question at the next heartbeat.
 */
const DISPUTES_MAX = 8;

export class StatusObserver implements GroupObserver {
  readonly #status: StatusWriter;
  /** The number of voters, and a bit mask of the non-voting members. */
  #memberCount: number;
  #standbys = 0;
  readonly #self: MemberIndex;
  readonly #ringClient: () => void;
  readonly #onDivergence: (member: MemberIndex, slot: Slot) => void;
  /**
   * For each member, the watermarks of its first divergence and last agreement during this leadership; 0 if there was
   * none.
   */
  readonly #divergedAt = new Float64Array(MEMBERS_MAX);
  readonly #agreedAt = new Float64Array(MEMBERS_MAX);
  #blamed = 0;
  #disputes = 0;
  #elections = 0;

  /**
   * `onDivergence` is called with the member whose replies have diverged. If most other members differ from this
   * replica, it is called with this replica's own index.
   */
  constructor(
    status: StatusWriter,
    memberCount: number,
    self: MemberIndex,
    ringClient: () => void,
    onDivergence: (member: MemberIndex, slot: Slot) => void,
  ) {
    this.#status = status;
    this.#memberCount = memberCount;
    this.#self = self;
    this.#ringClient = ringClient;
    this.#onDivergence = onDivergence;
  }

  onMembers({ members }: MemberSet): void {
    this.#memberCount = members.filter(({ isVoter }) => isVoter).length;
    this.#standbys = members.reduce((bits, { place, isVoter }) => (isVoter ? bits : bits | (1 << place)), 0);
  }

  onRole(role: number, leadershipSerial: number, leader: MemberIndex): void {
    const status = this.#status;
    if (role === CANDIDATE) {
      this.#elections += 1;
      status.setElections(this.#elections);
    }
    status.setLeaderHint(leader);
    if (role === LEADER) status.setLeadership(leadershipSerial);
    status.setRole(role);
    this.#divergedAt.fill(0);
    this.#agreedAt.fill(0);
    this.#blamed = 0;
    this.#ringClient();
  }

  onCommit(commitWatermark: Slot, ballot: number): void {
    this.#status.setCommit(commitWatermark);
    this.#status.setBallot(ballot);
  }

  onApplied(appliedWatermark: Slot, digest: number, commands: number): void {
    this.#status.setApplied(appliedWatermark, digest);
    this.#status.setCommands(commands);
  }

  /**
   * Records whether a member's replies up to `watermark` equal this leader's. A majority of voters decides which side
   * diverged, so no member is blamed while there are too few answers.
   */
  onDigest(member: MemberIndex, watermark: Slot, isEqual: boolean): void {
    if (isEqual) this.#agreedAt[member] = watermark;
    else if (this.#divergedAt[member] === 0) this.#divergedAt[member] = watermark;
    let deviating = 0;
    for (let m = 0; m < MEMBERS_MAX; m++) if (this.#divergedAt[m] > 0 && this.#votes(m)) deviating += 1;
    if (deviating * 2 >= this.#memberCount) this.#blame(this.#self, watermark);
    else for (let m = 0; m < MEMBERS_MAX; m++) this.#judge(m);
    // The count of unresolved mismatches is reset only when a member is blamed, not when leadership changes. A leader
    // that ignores a mismatching member's responses may lose its quorum before the count reaches its limit.
    if (this.#blamed !== 0) this.#disputes = 0;
    if (isEqual || ((this.#blamed >>> member) & 1) === 1) return;
    this.#disputes += 1;
    // Too few members respond to tell which replica diverged, so report the mismatch with -1 as the member.
    if (this.#disputes === DISPUTES_MAX) this.#onDivergence(-1, this.#divergedAt[member]);
  }

  #judge(member: MemberIndex): void {
    const slot = this.#divergedAt[member];
    if (slot === 0) return;
    let agreeing = 1;
    for (let m = 0; m < MEMBERS_MAX; m++) if (this.#agreedAt[m] >= slot && this.#votes(m)) agreeing += 1;
    if (agreeing * 2 > this.#memberCount) this.#blame(member, slot);
  }

  #votes(member: MemberIndex): boolean {
    return ((this.#standbys >>> member) & 1) === 0;
  }

  #blame(member: MemberIndex, slot: Slot): void {
    const bit = 1 << member;
    if ((this.#blamed & bit) !== 0) return;
    this.#blamed |= bit;
    this.#onDivergence(member, slot);
  }
}

/** Reports a WAL's health in the status block of each of its groups, and warns when it changes. */
export class LogReporter implements LogObserver {
  readonly #statuses: readonly StatusWriter[];
  readonly #name: string;
  readonly #clock: DriverClock;
  /** The start time of the WAL flush whose latency is being measured. */
  readonly #flushStartMs = new Float64Array(1);
  readonly #warn: (text: string) => void;

  /** `name` completes the phrase "the log of …". */
  constructor(statuses: readonly StatusWriter[], name: string, clock: DriverClock, warn: (text: string) => void) {
    this.#statuses = statuses;
    this.#name = name;
    this.#clock = clock;
    this.#warn = warn;
  }

  onState(state: number, device: string): void {
    for (let i = 0; i < this.#statuses.length; i++) this.#statuses[i].setLogState(state);
    this.#warn(`the log of ${this.#name} ${textOf(state, device)}`);
  }

  onFlushStart(): void {
    this.#clock.read();
    this.#flushStartMs[0] = this.#clock.ms[0];
  }

  onFlush(): void {
    this.#clock.read();
    const us = Math.min(FLUSH_US_MAX, Math.round((this.#clock.ms[0] - this.#flushStartMs[0]) * 1000)) | 0;
    for (let i = 0; i < this.#statuses.length; i++) this.#statuses[i].setFlushUs(us);
  }
}

/** The largest flush latency that is reported, in microseconds. It must fit a 32-bit word of the status block. */
const FLUSH_US_MAX = 2 ** 30 - 1;

function textOf(state: number, device: string): string {
  if (state === LOG_FULL)
    return 'has no space. This replica rejects commands until disk space is freed; reads and elections continue.';
  if (state === LOG_SLOW)
    return 'is much slower than those of the other members, so leadership is moving away. Check the disk.';
  if (state === LOG_FAILED)
    return canRestartInProcess(device)
      ? 'failed. Its worker restarts and recovers from disk. Check the disk if this happens again.'
      : 'failed and accepts no more writes. Check the disk, then restart this process.';
  return 'is healthy again.';
}

/** The minimum time between progress messages. */
const PROGRESS_INTERVAL_MS = 200;

type Progress = Extract<WorkerMessage, { kind: 'progress' }>;
type Sign = Progress | Extract<WorkerMessage, { kind: 'starting' }>;

/**
 * Reports a starting worker's progress to the application thread, which extends the worker's deadline and informs the
 * operator.
 */
export class StartProgress {
  readonly #post: (message: Sign) => void;
  readonly #now: () => number;
  #reportedAtMs = Number.NEGATIVE_INFINITY;
  #progressAtMs: number;

  constructor(post: (message: Sign) => void, now: () => number = () => performance.now()) {
    this.#post = post;
    this.#now = now;
    this.#progressAtMs = now();
  }

  /** Reports that `bytes` of at most `total` have been read. */
  report(what: Progress['what'], bytes: number, total: number): void {
    assert(bytes >= 0 && bytes <= total, 'nothing is read twice');
    const now = this.#now();
    if (now - this.#reportedAtMs < PROGRESS_INTERVAL_MS) return;
    this.#reportedAtMs = now;
    this.#post({ kind: 'progress', what, bytes, total });
  }

  /** Signals that startup is progressing although no file is being read. Creating thousands of groups takes a while. */
  goOn(): void {
    const now = this.#now();
    if (now - this.#progressAtMs < PROGRESS_INTERVAL_MS) return;
    this.#progressAtMs = now;
    this.#post({ kind: 'starting' });
  }
}
