/**
 * Records which acknowledged writes the manual allows a run to lose. An episode declares a loss, and every model then
 * forgets exactly what was acknowledged after the loss's mark.
 *
 *   ──── must survive ──── mark ──── may be lost ──── lose ──── must survive ────
 *
 * After an undetected rollback, two histories can take turns for a while. Such a loss stays open until the operator has
 * repaired the cluster, and meanwhile the models check only what lies before its mark.
 */
import type { Floors, History } from './history.ts';

export interface Mark {
  time: number;
  floors: Floors;
}

export interface Loss {
  /** What was acknowledged up to this time survives. */
  time: number;
  /** A later write may survive although an earlier one is lost. */
  hasHoles: boolean;
  /** Revisions and fencing tokens may be issued again. */
  repeatsTokens: boolean;
}

const KINDS = {
  restore: { hasHoles: false, repeatsTokens: false },
  recover: { hasHoles: true, repeatsTokens: false },
  rollback: { hasHoles: true, repeatsTokens: true },
} as const;

export const earlier = (one: Mark, other: Mark): Mark => (one.time <= other.time ? one : other);
export const later = (one: Mark, other: Mark): Mark => (one.time <= other.time ? other : one);

export class Timeline {
  readonly listeners: ((loss: Loss) => void)[] = [];
  /** True once nodes have been resharded, which keeps all writes but not the changes that a watch resumes from. */
  isResharded = false;
  readonly #history: History;
  #time = 0;
  #lastLoss = 0;
  #open: Mark | undefined;

  constructor(history: History) {
    this.#history = history;
  }

  /** A logical clock, which is higher at every call. */
  now(): number {
    this.#time += 1;
    return this.#time;
  }

  mark(): Mark {
    return this.#open ?? { time: this.now(), floors: this.#history.floors };
  }

  get isOpen(): boolean {
    return this.#open !== undefined;
  }

  /** True if no loss has touched the period from `time` until now. */
  isIntactSince(time: number): boolean {
    return this.#open === undefined && time > this.#lastLoss;
  }

  lose(kept: Mark, kind: keyof typeof KINDS): void {
    this.#history.beginEra(earlier(kept, this.#open ?? kept).floors, KINDS[kind].repeatsTokens);
    this.#announce(kept, kind);
  }

  open(kept: Mark): void {
    this.#open = earlier(kept, this.#open ?? kept);
    this.#history.suspend(this.#open.floors);
    this.#announce(kept, 'rollback');
  }

  close(): void {
    if (this.#open === undefined) return;
    this.#open = undefined;
    this.#lastLoss = this.now();
    this.#history.resume();
  }

  #announce({ time }: Mark, kind: keyof typeof KINDS): void {
    this.#lastLoss = this.now();
    for (const listener of this.listeners) listener({ time, ...KINDS[kind] });
  }
}
