/**
 * Bounds the memory and the time that one command, timer or message spends on its writes, timers, messages and jobs. Each
 * is charged when the handler makes it, so a runaway loop ends long before it could stop the worker.
 *
 * What is overwritten or undone holds no memory, and is refunded except for a small part. A loop that keeps overwriting
 * one value therefore ends too, but much later.
 *
 * None of these numbers may change without a new level of rules, because a replayed log must decide alike.
 */
import { COMMAND_BUDGET_FROM } from '../../base/rules.ts';

export const BUDGET_BYTES = 1 << 27;
/** What each item costs besides its bytes. The most writes and messages that their own limits allow take about half the budget. */
export const WRITE_COST = 1024;
/** A routing key under which a call has written, even if that was undone. */
export const ROUTE_COST = 512;
export const TIMER_COST = 256;
export const MESSAGE_COST = 64;
/** A refund keeps this many bytes, and a sixteenth of the item's own. */
const KEPT_COST = 8;

const EXCEEDED = `The command's writes, timers, messages and jobs exceed its budget of ${BUDGET_BYTES >> 20} MiB. Split it.`;

class CommandBudget {
  #used = 0;
  #isLimited = false;
  /** The error of the charge that has exceeded the budget. No refund ends it. */
  #error: RangeError | undefined = undefined;

  get isLimited(): boolean {
    return this.#isLimited;
  }

  begin(rules: number): void {
    this.#used = 0;
    this.#isLimited = rules >= COMMAND_BUDGET_FROM;
    this.#error = undefined;
  }

  /** Ends the limit until the next `begin`. */
  lift(): void {
    this.#isLimited = false;
    this.#error = undefined;
  }

  /** Throws if the item does not fit, or if an earlier one has not. */
  charge(cost: number, bytes: number): void {
    if (!this.#isLimited) return;
    this.#used += cost + bytes;
    if (this.#used > BUDGET_BYTES) this.#error ??= new RangeError(EXCEEDED);
    this.check();
  }

  refund(cost: number, bytes: number): void {
    if (this.#isLimited) this.#used -= cost - KEPT_COST + bytes - (bytes >> 4);
  }

  /** Adds or returns a cost in full. Only the next `charge` throws. */
  adjust(cost: number): void {
    if (this.#isLimited) this.#used += cost;
  }

  /** Throws if the budget was exceeded, although a handler may have caught that error. */
  check(): void {
    if (this.#error !== undefined) throw this.#error;
  }
}

/** All machines of a thread share it, because only one call runs at a time. */
export const commandBudget = new CommandBudget();
