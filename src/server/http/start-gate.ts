/**
 * Limits how many streams read their first page at a time. Otherwise all those pages would be computed and decoded in
 * one iteration of the event loop. Later pages need no limit, because a stream asks for one only after sending the last.
 */

/** A read gives up its place after this long, so that a stalled shard does not hold up the streams of other shards. */
const HOLD_MS_MAX = 1000;

export class StartGate {
  #free: number;
  readonly #waiting: (() => void)[] = [];

  constructor(places: number) {
    this.#free = places;
  }

  /** Calls `read` once a place is free. Callers are served in order. */
  async run<T>(read: () => Promise<T>): Promise<T> {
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
    try {
      return await read();
    } finally {
      release();
    }
  }
}
