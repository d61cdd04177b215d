/**
 * Writes each group's role, progress and health to shared memory (its status block), where the application thread reads
 * them.
 * @hot
 */

import { assert } from '../../base/assert.ts';
import type { MemberIndex, Slot } from '../../base/types.ts';
import { CANDIDATE, LEADER } from '../../paxos/replica-state.ts';
import { DOUBT_DISPUTED, DOUBT_NONE, LOG_FAILED, LOG_FULL, LOG_SLOW } from '../../rings/layout.ts';
import type { StatusWriter } from '../../rings/status-block.ts';
import { canRestartInProcess } from '../../storage/wal/device-errors.ts';
import type { DriverClock, GroupObserver } from '../group/ports.ts';
import type { WorkerMessage } from '../worker/protocol.ts';
import type { LogObserver } from './wal-health.ts';

export class StatusObserver implements GroupObserver {
  /** Measures the state's memory. It is called after slots were applied, before any of their replies is delivered. */
  measure: ((appliedWatermark: Slot) => void) | undefined;
  readonly #status: StatusWriter;
  readonly #ringClient: () => void;
  readonly #onDivergence: (member: MemberIndex, slot: Slot) => void;
  #elections = 0;
  onFork: (nodeId: number) => void = () => {};

  /** `onDivergence` is called with a member that a quorum has contradicted, or with -1 if no quorum settles a difference. */
  constructor(status: StatusWriter, ringClient: () => void, onDivergence: (member: MemberIndex, slot: Slot) => void) {
    this.#status = status;
    this.#ringClient = ringClient;
    this.#onDivergence = onDivergence;
  }

  onRole(role: number, leadershipSerial: number, leader: MemberIndex, ballot: number): void {
    const status = this.#status;
    if (role === CANDIDATE) {
      this.#elections += 1;
      status.setElections(this.#elections);
    }
    status.setLeaderHint(leader);
    // While a deposed leader still claims the role, the router chooses by ballot.
    status.setBallot(ballot);
    if (role === LEADER) status.setLeadership(leadershipSerial);
    status.setRole(role);
    this.#ringClient();
  }

  onCommit(commitWatermark: Slot, ballot: number): void {
    this.#status.setCommit(commitWatermark);
    this.#status.setBallot(ballot);
  }

  onLeaderCommit(commitWatermark: Slot): void {
    this.#status.setLeaderCommit(commitWatermark);
  }

  onVote(votesEnd: Slot): void {
    this.#status.setVotesEnd(votesEnd);
  }

  onApplied(appliedWatermark: Slot, digest: number, commands: number): void {
    this.measure?.(appliedWatermark);
    this.#status.setApplied(appliedWatermark, digest);
    this.#status.setCommands(commands);
  }

  onOutvoted(member: MemberIndex, watermark: Slot): void {
    this.#onDivergence(member, watermark);
  }

  onDispute(watermark: Slot): void {
    this.#status.setDoubt(DOUBT_DISPUTED);
    this.#ringClient();
    this.#onDivergence(-1, watermark);
  }

  onConfirmed(): void {
    if (this.#status.setDoubt(DOUBT_NONE)) this.#ringClient();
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
    return device === 'memory'
      ? 'has no space. This replica rejects commands until snapshots have shortened it. Raise memoryLogBytes.'
      : 'has no space. This replica rejects commands until disk space is freed; reads and elections continue.';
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
