/**
 * Writes each group's role, progress and health to shared memory (its status block), where the application thread reads
 * them.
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
 * When the reply digests of two replicas differ, a majority must show which of them diverged. Normally another member's
 * next heartbeat settles that. After this many unsettled mismatches, the divergence is reported without naming a
 * replica.
 */
const DISPUTES_MAX = 8;

export class StatusObserver implements GroupObserver {
  /** Measures the state's memory. It is called after slots were applied, before any of their replies is delivered. */
  measure: ((appliedWatermark: Slot) => void) | undefined;
  readonly #status: StatusWriter;
  /** The number of voters, and a bit mask of the non-voting members. */
  #memberCount: number;
  #standbys = 0;
  readonly #self: MemberIndex;
  readonly #ringClient: () => void;
  readonly #onDivergence: (member: MemberIndex, slot: Slot) => void;
  /**
   * For each member, the applied watermark at which its reply digest first differed from this leader's (`#divergedAt`)
   * and last matched it (`#agreedAt`). An entry is 0 if that has not happened in this leadership.
   */
  readonly #divergedAt = new Float64Array(MEMBERS_MAX);
  readonly #agreedAt = new Float64Array(MEMBERS_MAX);
  #blamed = 0;
  #disputes = 0;
  #elections = 0;
  onFork: (nodeId: number) => void = () => {};

  /**
   * `onDivergence` is called with the member whose state machine replies have diverged. If at least half of the voters
   * differ from this replica, it is called with this replica's own index.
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

  onLeaderCommit(commitWatermark: Slot): void {
    this.#status.setLeaderCommit(commitWatermark);
  }

  onApplied(appliedWatermark: Slot, digest: number, commands: number): void {
    this.measure?.(appliedWatermark);
    this.#status.setApplied(appliedWatermark, digest);
    this.#status.setCommands(commands);
  }

  /**
   * Records whether a member's digest of state machine replies up to `watermark` equals this leader's. After a
   * mismatch, no replica is reported as diverged until enough voters have answered to show which side is in the
   * minority.
   */
  onDigest(member: MemberIndex, watermark: Slot, isEqual: boolean): void {
    if (isEqual) this.#agreedAt[member] = watermark;
    else if (this.#divergedAt[member] === 0) this.#divergedAt[member] = watermark;
    let deviating = 0;
    for (let m = 0; m < MEMBERS_MAX; m++) if (this.#divergedAt[m] > 0 && this.#votes(m)) deviating += 1;
    if (deviating * 2 >= this.#memberCount) this.#blame(this.#self, watermark);
    else for (let m = 0; m < MEMBERS_MAX; m++) this.#judge(m);
    // `#disputes` counts digest mismatches that no majority has settled. It is reset only when a diverged member is
    // identified, not on a leadership change. A leader ignores a mismatching member's responses, so it may lose its
    // quorum before the count reaches DISPUTES_MAX.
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

/**
 * Writes a WAL's health to the shared status of each group that uses the WAL, and warns the operator when the health
 * changes.
 */
export class LogReporter implements LogObserver {
  readonly #statuses: readonly StatusWriter[];
  readonly #name: string;
  readonly #clock: DriverClock;
  /** The start time of the WAL flush whose latency is being measured. */
  readonly #flushStartMs = new Float64Array(1);
  readonly #warn: (text: string) => void;

  /** `name` identifies the WAL in warnings, which begin with "the log of <name>". */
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

/** The minimum time between two progress messages from a starting worker to the application thread. */
const PROGRESS_INTERVAL_MS = 200;

type Progress = Extract<WorkerMessage, { kind: 'progress' }>;
type Sign = Progress | Extract<WorkerMessage, { kind: 'starting' }>;

/**
 * Reports a starting worker's progress to the application thread. That thread then extends the worker's startup timeout
 * and informs the operator.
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

  /** Reports that recovery has read `bytes` of the WAL or snapshot, out of at most `total`. */
  report(what: Progress['what'], bytes: number, total: number): void {
    assert(bytes >= 0 && bytes <= total, 'the bytes read must be between 0 and the total');
    const now = this.#now();
    if (now - this.#reportedAtMs < PROGRESS_INTERVAL_MS) return;
    this.#reportedAtMs = now;
    this.#post({ kind: 'progress', what, bytes, total });
  }

  /**
   * Tells the application thread that the worker's startup is still progressing, during slow phases that read no file,
   * such as creating thousands of groups.
   */
  goOn(): void {
    const now = this.#now();
    if (now - this.#progressAtMs < PROGRESS_INTERVAL_MS) return;
    this.#progressAtMs = now;
    this.#post({ kind: 'starting' });
  }
}
