/**
 * Limits how many streams load their keys or check their cursors at a time. Otherwise all their pages would be computed
 * in one iteration of the event loop, and would stay in memory so long that collecting them stalls the thread.
 */

/** A stream gives up its place after this long, so that a stalled shard or a slow client does not hold up the others. */
const HOLD_MS_MAX = 1000;

export class StartGate {
  #free: number;
  readonly #waiting: (() => void)[] = [];

  constructor(places: number) {
    this.#free = places;
  }

  /** Calls `read` once a place is free. */
  async run<T>(read: () => Promise<T>): Promise<T> {
    const leave = await this.enter();
    try {
      return await read();
    } finally {
      leave();
    }
  }

  /** Waits for a place, and returns the function that gives it up. Callers are served in order. */
  async enter(): Promise<() => void> {
    if (this.#free > 0) this.#free -= 1;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    let isHeld = true;
    const release = (): void => {
      if (!isHeld) return;
      isHeld = false;
      clearTimeout(timer);
      const next = this.#waiting.shift();
      if (next === undefined) this.#free += 1;
      else next();
    };
    const timer = setTimeout(release, HOLD_MS_MAX);
    return release;
  }
}
