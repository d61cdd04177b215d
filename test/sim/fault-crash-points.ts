/**
 * Injects crashes at persist points, which are the moments at which the device accepts a write, makes it durable, or
 * reports it as durable. An armed point throws `PowerLoss` out of the member's event loop iteration or recovery.
 *
 *   submit ─ before ─▶ accepted ─ after ─▶ … ─ before ─▶ on disk ─▶ reported ─ after ─▶ responses are sent
 *   open a segment                                 crash before or after its header is durable
 *   create, write, name, open, remove a snapshot   crash at the end of the iteration; unsynced changes may survive
 */
import type { Prng } from '../../src/base/prng.ts';
import type { FaultCounts } from './fault-counts.ts';

export type PersistPoint =
  | 'crashBeforeSubmit'
  | 'crashAfterSubmit'
  | 'crashBeforeDurable'
  | 'crashAfterDurable'
  | 'crashAtSegment'
  | 'crashAtSnapshot';

const POINTS: readonly PersistPoint[] = [
  'crashBeforeSubmit',
  'crashAfterSubmit',
  'crashBeforeDurable',
  'crashAfterDurable',
];
const PASSES_MAX = 24;
const RESTORING_PASSES_MAX = 4;

/** Thrown to simulate a power cut in the middle of an event loop iteration. */
export class PowerLoss extends Error {
  readonly point: PersistPoint;

  constructor(point: PersistPoint) {
    super(`the power is lost: ${point}`);
    this.point = point;
  }
}

export class CrashPoints {
  readonly #counts: FaultCounts;
  #armed: PersistPoint | undefined;
  #passesLeft = 0;

  constructor(counts: FaultCounts) {
    this.#counts = counts;
  }

  get isArmed(): boolean {
    return this.#armed !== undefined;
  }

  /** Arms a power cut at a random upcoming persist point of a random kind. */
  draw(prng: Prng): void {
    this.#armed = prng.pick(POINTS);
    this.#passesLeft = prng.range(1, PASSES_MAX);
  }

  /**
   * Arms a power cut for the next opening of a WAL segment, as in recovery, before or after the segment's header is
   * durable.
   */
  drawSegment(prng: Prng): void {
    this.#armed = 'crashAtSegment';
    this.#passesLeft = prng.range(1, 3);
  }

  /**
   * Arms a power cut at one of the next snapshot steps. During a restore it comes sooner, because a restore has few
   * steps.
   */
  drawSnapshot(prng: Prng, isRestoring: boolean): void {
    this.#armed = 'crashAtSnapshot';
    this.#passesLeft = prng.range(1, isRestoring ? RESTORING_PASSES_MAX : PASSES_MAX);
  }

  disarm(): void {
    this.#armed = undefined;
  }

  /**
   * Counts one snapshot step. The power cut is deferred to `passSnapshot` at the end of the iteration, which is
   * equivalent because no snapshot step is durable before it is reported.
   */
  note(): void {
    if (this.#armed !== 'crashAtSnapshot' || this.#passesLeft === 0) return;
    this.#passesLeft -= 1;
  }

  /**
   * Called at the end of an event loop iteration. Throws `PowerLoss` if a crash at a snapshot step is due, and
   * otherwise returns `work`.
   */
  passSnapshot(work: number): number {
    if (this.#armed === 'crashAtSnapshot' && this.#passesLeft === 0) {
      this.#passesLeft = 1;
      this.pass('crashAtSnapshot');
    }
    return work;
  }

  /** Called when the device reaches `point`. Throws `PowerLoss` if the armed crash is due there. */
  pass(point: PersistPoint): void {
    if (this.#armed !== point) return;
    this.#passesLeft -= 1;
    if (this.#passesLeft > 0) return;
    this.#armed = undefined;
    this.#counts[point] += 1;
    throw new PowerLoss(point);
  }
}
