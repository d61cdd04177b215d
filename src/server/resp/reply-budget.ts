/**
 * The one limit on the memory that all connections of a node use for requests and replies. Bytes are `held` while they
 * wait for a client, and `reserved` while the engine works on them. Reservations only delay further requests. If the
 * held bytes exceed the limit, the connection that holds the most is closed.
 */

/** A connection that holds no more than this is never closed or delayed because of other connections. */
export const SHARE_BYTES = 1 << 17;
/** The part of the budget that commands with a large reservation, such as KEYS, may take together. */
const LARGE_FRACTION = 1 / 8;

export interface Holder {
  /** Closes the connection and reports, before it returns, that it holds nothing. */
  evict(): void;
}

export class ReplyBudget {
  readonly bytesMax: number;
  held = 0;
  reserved = 0;
  readonly #aboveShare = new Map<Holder, number>();
  readonly #waiting = new Set<() => void>();
  #largeBytes = 0;

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  get isCrowded(): boolean {
    return this.held + this.reserved > this.bytesMax;
  }

  /** Records a change in the bytes of `holder`. This may evict any holder, including that one. */
  hold(holder: Holder, before: number, after: number): void {
    this.held += after - before;
    if (after > SHARE_BYTES) this.#aboveShare.set(holder, after);
    else if (before > SHARE_BYTES) this.#aboveShare.delete(holder);
    while (after > before && this.held > this.bytesMax && this.#aboveShare.size > 0) this.#largest().evict();
  }

  #largest(): Holder {
    let [largest, most]: [Holder | undefined, number] = [undefined, 0];
    for (const [holder, bytes] of this.#aboveShare) if (bytes > most) [largest, most] = [holder, bytes];
    return largest as Holder;
  }

  /**
   * Reserves memory for a command that needs a lot of it. Returns false if the command must wait, and then calls `retry`
   * when another one has finished. One such command can always run.
   */
  reserveLarge(bytes: number, retry: () => void): boolean {
    if (this.#largeBytes > 0 && this.#largeBytes + bytes > LARGE_FRACTION * this.bytesMax) {
      this.#waiting.add(retry);
      return false;
    }
    this.#largeBytes += bytes;
    this.reserved += bytes;
    return true;
  }

  releaseLarge(bytes: number): void {
    this.#largeBytes -= bytes;
    this.reserved -= bytes;
    for (const retry of this.#waiting) retry();
    this.#waiting.clear();
  }
}
