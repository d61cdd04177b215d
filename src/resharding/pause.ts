/**
 * The pause of a handle while its node is being resharded. A node's handle gets it from resharding/nodes/rolling.ts, and the
 * handle of another thread creates its own once its dispatcher is retired.
 *
 *   draining ─▶ moving ─▶ prepared ─▶ opening
 *                  └── deadline or failure ──▲
 *
 * The deadline ends with the phase `moving`, because a node that has prepared must wait for the outcome.
 */
import type { NodeStatus } from '../api/status/status.ts';
import type { Slot } from '../base/types.ts';
import type { PausedCalls } from './paused-calls.ts';

/** Without `maxPauseMs`, a pause ends after this long without progress. It is below the default timeout of a call. */
export const STALL_MS = 20_000;

export type PausePhase = 'draining' | 'moving' | 'prepared' | 'opening';

export class Pause {
  /** The calls that wait, from the moment at which the dispatcher is retired. */
  held: PausedCalls | undefined;
  /** The node's last status before the pause. */
  status: NodeStatus | undefined;
  /** If the old shards open again, the slot that each must apply before it answers a `session` or `stale` read. */
  floors: readonly Slot[] = [];
  #phase: PausePhase = 'draining';
  #deadline = Number.POSITIVE_INFINITY;
  #maxPauseMs: number | undefined;
  #timer: NodeJS.Timeout | undefined;
  readonly #expiry = new AbortController();
  /** The highest progress count that each member has reported. */
  readonly #progress = new Map<number, number>();

  get phase(): PausePhase {
    return this.#phase;
  }

  /** The value of `performance.now()` at which the pause is given up, unless progress moves it. */
  get deadline(): number {
    return this.#deadline;
  }

  /** Aborted at the deadline, and by `abort`. */
  get signal(): AbortSignal {
    return this.#expiry.signal;
  }

  /** It reads the clock, because a thread that was blocked may run other callbacks before the timer. */
  get isOverdue(): boolean {
    return performance.now() >= this.#deadline;
  }

  /** Starts the deadline: `maxPauseMs` in total, or else STALL_MS after the latest progress. */
  limit(maxPauseMs: number | undefined): void {
    this.#maxPauseMs = maxPauseMs;
    this.#deadline = performance.now() + (maxPauseMs ?? STALL_MS);
    this.#watch();
  }

  enter(phase: PausePhase): void {
    this.#phase = phase;
    if (phase === 'moving') return;
    clearTimeout(this.#timer);
    this.#deadline = Number.POSITIVE_INFINITY;
  }

  /** Only a count above the member's earlier ones is progress, so a member that keeps restarting makes none. */
  noteProgress(member: number, count: number): void {
    if (count <= (this.#progress.get(member) ?? 0) || this.isOverdue) return;
    this.#progress.set(member, count);
    if (this.#maxPauseMs === undefined) this.#deadline = Math.max(this.#deadline, performance.now() + STALL_MS);
  }

  /** Ends the work that `signal` guards before the deadline. */
  abort(): void {
    clearTimeout(this.#timer);
    this.#expiry.abort();
  }

  readonly #watch = (): void => {
    if (this.isOverdue) this.abort();
    else this.#timer = setTimeout(this.#watch, Math.ceil(this.#deadline - performance.now())).unref();
  };
}
