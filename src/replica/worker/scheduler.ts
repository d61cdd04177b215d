/**
 * What one worker does in one turn of its duty cycle, for all groups of one log. The agent of a thread and the simulator
 * call the same `doWork` and `tick`.
 *
 *   peers' frames ─▶ durable? votes count, answers leave ─▶ propose ─▶ ring peers, submit log ─▶ apply, complete ─▶ a lone write ─▶ durable?
 *
 * A group that throws stops alone; the others go on.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { SynodError } from '../../base/errors.ts';
import type { GroupId, MemberIndex } from '../../base/types.ts';
import type { WakeupBitmap } from '../../platform/memory/wakeup-bitmap.ts';
import { isTransient, startsAnew } from '../../storage/wal/device-errors.ts';
import { reserveBytesFor, type Wal } from '../../storage/wal/wal.ts';
import { FRAME_GROUP_WORD, isFrame } from '../../transport/frame.ts';
import type { FrameHandler, Transport } from '../../transport/transport.ts';
import { MachineFailure } from '../apply/applier.ts';
import { ActiveGroups } from './active-groups.ts';
import type { GroupRunner } from './group-runner.ts';
import { type LogObserver, WalHealthMonitor } from './wal-health.ts';
import { WalTruncator } from './wal-truncator.ts';

/** Frames taken from one link per turn at most, where few groups are awake. */
const FRAMES_PER_CYCLE = 64;
/** Bytes appended in one turn up to which a lone write is done by this thread itself. */
const ALONE_BYTES = 8192;

/**
 * A turn takes the longer the more groups are awake, and each of them gets heartbeats. So there is room for a question and an answer of each: what waits for many
 * turns comes after the election timeout, and the groups depose each other's leaders.
 */
export function framesPerTurn(awake: number): number {
  return Math.max(FRAMES_PER_CYCLE, 2 * awake);
}

/** A group that has stopped does no work in any of them. */
type Step = (group: GroupRunner) => number;

function order(group: GroupRunner): number {
  return group.order();
}

function execute(group: GroupRunner): number {
  return group.execute();
}

function countDurable(group: GroupRunner): number {
  return group.isRunning ? group.driver.onDurable() + 1 : 0;
}

/** Told when a group stops with an error; the production form writes the status block and reports to the coordinator. */
export type GroupStopped = (group: GroupRunner, error: unknown) => void;

/** What a thread and its control desk do with the groups of one log, or of several. */
export interface Scheduler {
  readonly groups: readonly GroupRunner[];
  /** For who has something for it: it is attended from now on. */
  group(id: GroupId): GroupRunner | undefined;
  /** Commands completed since this was asked last. */
  takeCompleted(): number;
  /** All groups rest. */
  readonly isQuiet: boolean;
  doWork(): number;
  tick(): void;
  /** The thread stood still for long. */
  paused(): void;
  suspect(member: MemberIndex): void;
  stop(group: GroupRunner, error: unknown): void;
}

export class GroupScheduler implements Scheduler {
  readonly log: Wal;
  readonly groups: readonly GroupRunner[];
  readonly #transport: Transport;
  readonly #byId: (GroupRunner | undefined)[] = [];
  readonly #onStopped: GroupStopped;
  readonly #onFrame: FrameHandler;
  /** Frames that named no group of this worker or were malformed. */
  refused = 0;
  readonly #truncator: WalTruncator;
  readonly #watch: WalHealthMonitor;
  readonly #attention: ActiveGroups;
  #logFailed = false;
  /** Where the log stood at the last tick. */
  readonly #tickPosition = new Float64Array(1);
  /** Where it stood when the turn began. */
  readonly #turnPosition = new Float64Array(1);

  constructor(
    log: Wal,
    transport: Transport,
    groups: readonly GroupRunner[],
    onStopped: GroupStopped,
    logObserver: LogObserver = NOBODY,
    quiet?: WakeupBitmap,
    shards?: number,
  ) {
    this.#attention = new ActiveGroups(groups, quiet, shards);
    this.#watch = new WalHealthMonitor(log, groups, logObserver, this.#attention.attended);
    this.log = log;
    log.reserveBytes = reserveBytesFor(groups.length);
    this.#transport = transport;
    this.groups = groups;
    this.#truncator = new WalTruncator(
      log,
      groups.map(({ driver }) => driver),
      (id) => void this.group(id),
    );
    this.#onStopped = onStopped;
    for (let i = 0; i < groups.length; i++) this.#byId[(groups[i] as GroupRunner).groupId] = groups[i];
    this.#onFrame = (words, bytes, offset, size) => this.onFrame(words, bytes, offset, size);
  }

  group(id: GroupId): GroupRunner | undefined {
    const group = this.#byId[id];
    if (group !== undefined) this.#attention.activate(group);
    return group;
  }

  /** Those that have something to do. */
  get attended(): readonly GroupRunner[] {
    return this.#attention.attended;
  }

  get isQuiet(): boolean {
    return this.attended.length === 0;
  }

  takeCompleted(): number {
    const groups = this.attended;
    let completed = 0;
    for (let i = 0; i < groups.length; i++) {
      const group = groups[i] as GroupRunner;
      completed += group.completed;
      group.completed = 0;
    }
    return completed;
  }

  /** One turn; returns the work done, 0 when there was nothing to do. */
  doWork(): number {
    this.beginTurn();
    const work = this.#transport.poll(this.#onFrame, framesPerTurn(this.attended.length));
    return work + this.finishTurn();
  }

  /** What is appended from here on belongs to this turn. */
  beginTurn(): void {
    this.#turnPosition[0] = this.log.appendedPosition;
    this.#attention.poll();
  }

  /** All of a turn but taking frames. */
  finishTurn(): number {
    const { log, attended } = this;
    let work = this.#takeDurable();
    work += this.#eachGroup(order);
    this.#transport.flush();
    // Peers and disk work while this thread applies. A write of its own would hold the answers up.
    if (!this.#isAlone) work += this.#submit(false);
    work += this.#eachGroup(execute);
    this.#transport.flush();
    work += this.#submit(this.#isAlone) + this.#takeDurable();
    work += this.#truncator.work(attended);
    if (log.device.error() !== 0 && !this.#logFailed) this.#failLog();
    return work;
  }

  /** This turn appended so little that the thread may write it itself. */
  get #isAlone(): boolean {
    return this.log.appendedPosition - this.#turnPosition[0] <= ALONE_BYTES;
  }

  #submit(isAlone: boolean): number {
    this.#watch.beforeSubmit();
    return this.log.submit(isAlone);
  }

  /** Votes that have become durable count, and the answers that waited for them leave. */
  #takeDurable(): number {
    if (!this.log.poll()) return 0;
    this.#watch.onDurable();
    const work = this.#eachGroup(countDurable);
    this.#transport.flush();
    return work;
  }

  /** One unit of logical time for every group. */
  tick(): void {
    this.log.tick();
    this.#watch.tick();
    this.#truncator.tick();
    this.#coverIdleLog();
    this.#attention.wake();
    this.#attention.sweep(this.log);
    const { attended } = this;
    for (let i = 0; i < attended.length; i++) {
      const group = attended[i] as GroupRunner;
      if (!group.driver.replica.state.isQuiesced) this.#tickGroup(group);
    }
    for (let left = this.#attention.countPhases(); left > 0; left--) this.#tickResting(this.#attention.nextPhase());
    this.#attention.release();
  }

  #tickResting(phase: number): void {
    for (let i = phase; i < this.groups.length; i += this.#attention.phases) {
      const group = this.groups[i] as GroupRunner;
      if (!group.driver.replica.state.isQuiesced) continue;
      this.#attention.activate(group, true);
      this.#tickGroup(group);
    }
  }

  /** A log to which nothing was appended for a tick gets its floor (S11). */
  #coverIdleLog(): void {
    const position = this.log.appendedPosition;
    if (position === this.#tickPosition[0] && this.log.writeFloor()) this.log.submit(true);
    this.#tickPosition[0] = this.log.appendedPosition;
  }

  paused(): void {
    this.#watch.paused();
  }

  #tickGroup(group: GroupRunner): void {
    if (!group.isRunning) return;
    try {
      group.driver.onTick();
    } catch (error) {
      this.stop(group, error);
    }
  }

  suspect(member: MemberIndex): void {
    for (let i = 0; i < this.groups.length; i++) (this.groups[i] as GroupRunner).driver.replica.suspect(member);
    this.#attention.wakeAnew();
  }

  /** Ends the group's part on this replica; what it acknowledged is safe on the others and in the log. */
  stop(group: GroupRunner, error: unknown): void {
    if (!group.isRunning) return;
    group.isRunning = false;
    group.snapshots?.stop();
    this.#truncator.stop(group.driver, error instanceof MachineFailure || error instanceof DivergenceError);
    this.#onStopped(group, error);
  }

  /** One step of a turn for each attended group; returns the work done. */
  #eachGroup(step: Step): number {
    const { attended } = this;
    let work = 0;
    for (let i = 0; i < attended.length; i++) work += this.#guarded(step, attended[i] as GroupRunner);
    return work;
  }

  #guarded(step: Step, group: GroupRunner): number {
    try {
      return step(group);
    } catch (error) {
      this.stop(group, error);
      return 1;
    }
  }

  /** A frame for one of the groups. */
  onFrame(words: Int32Array, bytes: Uint8Array, offset: number, size: number): void {
    if (!isFrame(words, offset >> 2, size)) {
      this.refused += 1;
      return;
    }
    const group = this.#byId[words[(offset >> 2) + FRAME_GROUP_WORD]];
    if (group === undefined) {
      this.refused += 1;
      return;
    }
    if (!group.isRunning) return;
    this.#attention.activate(group);
    try {
      group.driver.onFrame(words, bytes, offset);
    } catch (error) {
      this.stop(group, error);
    }
  }

  /**
   * The device latched: nothing here becomes durable any more, so no group of this log goes on. Others are asked to lead at once. A new life
   * recovers from the medium, where it can see that; else somebody must restart the process.
   */
  #failLog(): void {
    const errno = this.log.device.error();
    assert(errno !== 0, 'the log failed');
    this.#logFailed = true;
    this.#watch.fail();
    this.#transport.flush();
    for (let i = 0; i < this.groups.length; i++) this.stop(this.groups[i] as GroupRunner, new LogFailure(errno));
    if (startsAnew(this.log.device.name)) throw isTransient(errno) ? diskFull() : logFailed(errno);
  }
}

const NOBODY: LogObserver = { onState: () => {}, onFlush: () => {} };

function diskFull(): SynodError {
  return new SynodError('ERR_SYNOD_DISK_FULL', 'No space left to write the log: free some. The worker tries again.');
}

function logFailed(errno: number): SynodError {
  return new SynodError(
    'ERR_SYNOD_LOG_FAILED',
    `The log cannot be written (errno ${errno}): check the medium. The worker tries again.`,
  );
}

/** The errno that latched a log. */
export class LogFailure extends Error {
  readonly errno: number;

  constructor(errno: number) {
    super('the log device failed');
    this.errno = errno;
  }
}

/** This replica's replies differ from those of most others at or below `slot`: its group stops here. */
export class DivergenceError extends Error {
  readonly slot: number;

  constructor(slot: number) {
    super('replies differ from those of most replicas');
    this.slot = slot;
  }
}
