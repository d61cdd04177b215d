/**
 * Resolves the promises that one poll of several lanes has answered in the order of their calls. Replies arrive shard by
 * shard, but the promises lie in memory in call order, and visiting thousands of them out of that order costs several cache
 * misses each.
 *
 *   calls     a1 b2 a3 a4 b5       the shard, and the call's ticket
 *   replies   a1 a3 a4, b2 b5      decoded at once, and kept by ticket
 *   promises  a1 b2 a3 a4 b5       at the end of the poll
 *
 * No reply waits for a later poll, and those of one lane keep their order whatever their tickets are.
 * @hot
 */

/** Tickets wrap around, so that V8 never boxes one. */
const TICKET_MASK = 2 ** 30 - 1;
/** The greatest range of tickets that is kept at a time. It is a power of two. */
export const KEPT_TICKETS = 1 << 13;
const BEFORE_ALL = -(2 ** 30);

type Resolve = (value: unknown) => void;

export class ReplyOrder {
  #lastTicket = 0;
  #isCollecting = false;
  /** The ticket of the call whose reply is being delivered. */
  #ticket = 0;
  /** A resolve function and its value for each ticket, modulo KEPT_TICKETS. */
  #kept: unknown[] = [];
  #isEmpty = true;
  /** The first ticket that was kept. The next three fields are distances from it. */
  #origin = 0;
  #lowest = 0;
  #highest = 0;
  #lastOfLane = BEFORE_ALL;

  /** Returns the ticket of a new call. */
  takeTicket(): number {
    this.#lastTicket = (this.#lastTicket + 1) & TICKET_MASK;
    return this.#lastTicket;
  }

  /** Precedes the replies of each lane, if several lanes are polled. `end` must follow the last. */
  beginLane(): void {
    if (this.#kept.length === 0) this.#kept = new Array<unknown>(2 * KEPT_TICKETS).fill(undefined); // reason: once
    this.#isCollecting = true;
    this.#lastOfLane = BEFORE_ALL;
  }

  end(): void {
    this.#isCollecting = false;
    this.#release();
  }

  /** Precedes each reply. A receiver that does not use `resolve` must not overtake the promises that are kept. */
  select(ticket: number, receiver: { readonly keepsOrder?: boolean }): void {
    if (!this.#isCollecting) return;
    this.#ticket = ticket;
    if (receiver.keepsOrder !== true) this.#release();
  }

  /** Calls `resolve(value)`, at once or by the end of the poll. */
  resolve<Value>(resolve: (value: Value) => void, value: Value): void {
    if (this.#isCollecting) this.#keep(resolve as Resolve, value);
    else resolve(value);
  }

  #keep(resolve: Resolve, value: unknown): void {
    const at = 2 * (this.#ticket & (KEPT_TICKETS - 1));
    let distance = ((this.#ticket - this.#origin) << 2) >> 2;
    const fits = distance - this.#lowest < KEPT_TICKETS && this.#highest - distance < KEPT_TICKETS;
    if (!fits || distance <= this.#lastOfLane || this.#kept[at] !== undefined) this.#release();
    if (this.#isEmpty) {
      this.#isEmpty = false;
      this.#origin = this.#ticket;
      distance = this.#lowest = this.#highest = 0;
    }
    this.#kept[at] = resolve;
    this.#kept[at + 1] = value;
    this.#lastOfLane = distance;
    if (distance < this.#lowest) this.#lowest = distance;
    if (distance > this.#highest) this.#highest = distance;
  }

  #release(): void {
    if (this.#isEmpty) return;
    // Resolving with an object runs its `then` getter, whose calls must not be kept in the middle of this loop.
    const kept = this.#kept;
    const wasCollecting = this.#isCollecting;
    this.#isCollecting = false;
    this.#isEmpty = true;
    for (let ticket = this.#origin + this.#lowest, last = this.#origin + this.#highest; ticket <= last; ticket++) {
      const at = 2 * (ticket & (KEPT_TICKETS - 1));
      const resolve = kept[at] as Resolve | undefined;
      if (resolve === undefined) continue;
      const value = kept[at + 1];
      kept[at] = kept[at + 1] = undefined;
      resolve(value);
    }
    this.#isCollecting = wasCollecting;
  }
}

/** All handles of a thread share it. */
export const replyOrder = new ReplyOrder();
