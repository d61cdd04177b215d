/**
 * A coarse clock that tells whether a write is overdue. It counts the runs of a timer, so reading it costs nothing, and a
 * busy thread, which cannot receive answers, does not look like a silent cluster.
 */
export const TICK_MS = 40;
export const OVERDUE_TICKS = 3;

export class TickClock {
  #now = 0;
  /** The timer runs until this tick. */
  #lastDue = 0;

  /** Returns the tick at which a wait that begins now is overdue. */
  nextDue(): number {
    if (this.#now === this.#lastDue) this.#schedule();
    this.#lastDue = this.#now + OVERDUE_TICKS;
    return this.#lastDue;
  }

  hasReached(tick: number): boolean {
    return this.#now >= tick;
  }

  #schedule(): void {
    setTimeout(() => {
      if (++this.#now < this.#lastDue) this.#schedule();
    }, TICK_MS).unref();
  }
}
