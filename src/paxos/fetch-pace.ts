/**
 * Limits how fast a replica that is far behind fetches while its group is taking commands. At full speed it would take
 * the CPU time and the disk of the members that serve those commands.
 *
 * A slot costs its bytes plus SLOT_COST. The replica fetches SPEED_UP times as much as the group adds, and so catches
 * up in a part of the time for which it was away. The load may have fallen since, so there is also a base rate, which
 * is higher the lighter the load is and the longer the catch-up has taken. An idle group has no limit.
 * @hot
 */
import type { Slot } from '../base/types.ts';

export const SPEED_UP = 3;
/** Handling a slot costs about as much as moving this many bytes of its value. */
export const SLOT_COST = 2048;
/** The lowest and the highest base rate, per tick. */
const BASE_COST_MIN = 1 << 16;
export const BASE_COST_MAX = 1 << 20;
/** The base rate rises in proportion once the group adds less than this per tick, or after this many ticks. */
const LIGHT_COST = 1 << 14;
const PATIENT_TICKS = 500;
/** The group counts as idle once no slot has been chosen for this many ticks. */
const IDLE_TICKS = 20;
/** The weight of a new sample in the moving averages. */
const WEIGHT = 1 / 32;
/** The unused allowance of this many ticks is kept, so that a short delay does not lower the average speed. */
const ALLOWANCE_TICKS = 2;

/** If more groups of one worker are far behind, they divide the base rate of this many. */
const FULL_RATE_GROUPS = 4;

export class FetchPace {
  /** The number of this worker's groups that have a limit. */
  readonly #limited: { count: number };
  /** The highest commit watermark among the peers at the last tick, or -1 while there is no limit. */
  #head: Slot = -1;
  /** Moving averages of the slots chosen per tick, and of the size of their values. */
  #growth = 0;
  #proposedBytes = 0;
  #ticks = 0;
  #idleTicks = IDLE_TICKS;
  #allowance = Number.POSITIVE_INFINITY;

  /** `sibling` belongs to another group of the same worker. */
  constructor(sibling?: FetchPace) {
    this.#limited = sibling === undefined ? { count: 0 } : sibling.#limited;
  }

  /** The number of slots that may still be requested in this tick. It is negative while large values are paid off. */
  get allowance(): number {
    return Math.floor(this.#allowance / SLOT_COST);
  }

  /** Removes the limit, because the replica is not far behind. */
  end(): void {
    if (this.#head >= 0) this.#limited.count -= 1;
    this.#head = -1;
    this.#growth = 0;
    this.#ticks = 0;
    this.#idleTicks = IDLE_TICKS;
    this.#allowance = Number.POSITIVE_INFINITY;
  }

  /** `head` is the highest commit watermark among the peers. */
  onTick(head: Slot): void {
    if (this.#head < 0) this.#limited.count += 1;
    const grown = this.#head < 0 ? 0 : head - this.#head;
    this.#head = head;
    this.#growth += (grown - this.#growth) * WEIGHT;
    this.#idleTicks = grown > 0 ? 0 : this.#idleTicks + 1;
    this.#ticks += 1;
    const load = this.#growth * (SLOT_COST + this.#proposedBytes);
    const sharers = Math.max(1, this.#limited.count / FULL_RATE_GROUPS);
    const base = BASE_COST_MIN * Math.max(1, LIGHT_COST / (sharers * load), this.#ticks / PATIENT_TICKS);
    const quota = Math.max(Math.min(base, BASE_COST_MAX) / sharers, SPEED_UP * load);
    if (this.#idleTicks >= IDLE_TICKS) this.#allowance = Number.POSITIVE_INFINITY;
    else this.#allowance = Math.min(this.#allowance + quota, ALLOWANCE_TICKS * quota);
  }

  onProposal(bytes: number): void {
    if (this.#head >= 0) this.#proposedBytes += (bytes - this.#proposedBytes) * WEIGHT;
  }

  onRequest(slots: number): void {
    this.#allowance -= slots * SLOT_COST;
  }

  /** The size of a value is known, and charged, only when it arrives. */
  onValue(bytes: number): void {
    this.#allowance -= bytes;
  }
}
