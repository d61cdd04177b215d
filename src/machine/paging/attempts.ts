/**
 * Keeps the disk from holding up a worker. A handler's keys are not known in advance, so a call that has waited too long
 * is discarded, and repeated in a later iteration. What its repetitions load is held in memory, so each gets further.
 *
 *   begin ─▶ allow ─▶ read, read, … too long: throw ─▶ end: true ─▶ the worker's other work ─▶ begin …
 *                  └▶ read, … ─▶ forbid ─▶ commit ─▶ end: false, and the hold ends
 * @hot
 */
import type { ScratchFile } from '../../platform/scratch-file.ts';
import type { RunningCall } from '../paging-port.ts';
import type { RunFile } from './run-file.ts';

/**
 * A repetition first computes again what the last attempt has computed. It may wait as long again, or a wide call would
 * cost far more than its reads, but never more than this multiple of the usual wait.
 */
const WAIT_FACTOR_MAX = 3;
/** The hold of a call that has not been attempted for this long ends, because its caller may have left. */
const HOLD_MS = 10_000;
/** A repeated call loses its turn if it has not been attempted for this long. */
const TURN_MS = 200;
const HOLD_IDS = 2 ** 30;
/** It is created once, because a handler that catches it may meet it thousands of times. */
const INTERRUPTED = new Error('The call waits for the disk, and will run again.');

/** Belongs to one source of calls that are made one after another, such as the commands of a shard. */
export class Caller {
  /** The id under which the leaves of its present call are held, or 0 if that has not been interrupted. */
  hold = 0;
}

export class Attempts implements RunningCall {
  isInterrupted = false;
  /** How long one attempt may wait for the disk. */
  waitMs = 0;
  /** Counts the holds that have ended. */
  releases = 0;
  readonly #runs: RunFile;
  readonly #clock: Pick<ScratchFile, 'nowMs'>;
  #caller: Caller | undefined = undefined;
  #isAllowed = false;
  /** The file's `readMs` when the attempt began, and for a repetition also the clock. */
  readonly #began = new Float64Array(2);
  /** The time of the last attempt of each call that has a hold. */
  readonly #holds = new Map<number, number>();
  #lastHold = 0;
  /** The hold of the call that was repeated last. */
  #turn = 0;

  constructor(runs: RunFile, clock: Pick<ScratchFile, 'nowMs'>) {
    this.#runs = runs;
    this.#clock = clock;
  }

  /** The hold of the running call, or 0. */
  get hold(): number {
    return this.#caller?.hold ?? 0;
  }

  get isRunning(): boolean {
    return this.#caller !== undefined;
  }

  get isRepeated(): boolean {
    return this.hold !== 0;
  }

  /** Begins an attempt at a call that `caller` can repeat. */
  begin(caller: Caller): void {
    this.#caller = caller;
    this.#isAllowed = this.isInterrupted = false;
    this.#began[0] = this.#runs.readMs;
    if (caller.hold === 0) return;
    this.#began[1] = this.#clock.nowMs();
    this.#turn = caller.hold;
  }

  /** Must follow each attempt, even one that throws. Returns true if the call must be repeated. */
  end(): boolean {
    const caller = this.#caller as Caller;
    const { isInterrupted } = this;
    this.#caller = undefined;
    this.#isAllowed = this.isInterrupted = false;
    if (isInterrupted && caller.hold === 0) caller.hold = this.#lastHold = (this.#lastHold % HOLD_IDS) + 1;
    if (isInterrupted) this.#holds.set(caller.hold, this.#clock.nowMs());
    else if (caller.hold !== 0) this.release(caller);
    return isInterrupted;
  }

  /** Forgets the caller's interrupted call. */
  release(caller: Caller): void {
    if (this.#holds.delete(caller.hold)) this.releases += 1;
    caller.hold = 0;
  }

  isHeld(hold: number): boolean {
    return hold !== 0 && this.#holds.has(hold);
  }

  /** True if the caller has a call to repeat, and another one is being repeated. */
  hasRival({ hold }: Caller): boolean {
    if (hold === 0 || hold === this.#turn) return false;
    return this.#clock.nowMs() - (this.#holds.get(this.#turn) ?? Number.NEGATIVE_INFINITY) < TURN_MS;
  }

  /** Ends the holds whose calls are no longer attempted. */
  expire(): void {
    // reason: only while calls wait for their repetition
    for (const [hold, attemptedMs] of this.#holds)
      if (this.#clock.nowMs() - attemptedMs >= HOLD_MS && this.#holds.delete(hold)) this.releases += 1;
  }

  allow(): void {
    // Steps that run without pauses come back here within one attempt, and must then get through.
    this.#isAllowed = this.#caller !== undefined && !this.isInterrupted;
    this.isInterrupted = false;
  }

  forbid(): void {
    this.#isAllowed = false;
  }

  tries(read: () => void): boolean {
    this.allow();
    try {
      read();
    } catch (error) {
      if (!this.isInterrupted) throw error;
    } finally {
      this.forbid();
    }
    return !this.isInterrupted;
  }

  pause(): boolean {
    return (this.isInterrupted = this.#caller !== undefined);
  }

  pauseIfOverdue(): boolean {
    return this.isOverdue && this.pause();
  }

  /**
   * Leaves a run in the file's `input`, or throws. The first read of an attempt is never refused, and neither is a call
   * that may have changed the state. A handler can catch what this throws, but that only ends an attempt that is discarded.
   */
  read(unit: number, bytes: number, checksum: number): void {
    if (this.#runs.hasRead(unit)) return;
    if (this.#isAllowed && (this.isInterrupted ||= this.isOverdue)) throw INTERRUPTED;
    if (this.#runs.read(unit, bytes, checksum)) return;
    this.isInterrupted = this.#isAllowed;
    throw this.#isAllowed ? INTERRUPTED : this.#runs.failure;
  }

  /** True if an attempt is running, and has waited too long. */
  get isOverdue(): boolean {
    if (this.#caller === undefined) return false;
    const waitedMs = this.#runs.readMs - this.#began[0];
    if (waitedMs <= this.waitMs) return false;
    if (!this.isRepeated || waitedMs > WAIT_FACTOR_MAX * this.waitMs) return true;
    return 2 * waitedMs > this.#clock.nowMs() - this.#began[1];
  }
}
