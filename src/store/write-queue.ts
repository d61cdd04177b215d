/**
 * Keeps the calls that cannot be sent yet in call order. A handle has one queue for the time until its routing is known,
 * one for the pause of a resharding (resharding/paused-calls.ts), and one per shard in which a watch is starting.
 *
 *   write, write, gate, write ─▶ each write is sent once every gate before it has opened
 */
import { abortedUnsent, type Limits, onLimit, timedOutUnsent } from '../api/deadline.ts';

/** A call that is completely encoded. Exactly one of its methods runs, except that `fail` follows a `send` that throws. */
export interface WaitingCall {
  send(): void;
  fail(error: unknown): void;
}

interface Entry {
  /** Undefined for a gate. */
  call?: WaitingCall;
  deadline?: number;
  cancel?: () => void;
}

interface Gate extends Entry {
  holders: number;
}

export class KvWriteQueue {
  readonly #entries = new Set<Entry>();
  readonly #onEmpty: () => void;
  /** A gate that no call follows yet. Further holders share it, so that thousands of watches make one entry. */
  #lastGate: Gate | undefined;

  constructor(onEmpty: () => void) {
    this.#onEmpty = onEmpty;
  }

  /** Holds back the calls that are added later, and returns the function that releases them. */
  addGate(): () => void {
    const gate = this.#lastGate ?? { holders: 0 };
    this.#lastGate = gate;
    this.#entries.add(gate);
    gate.holders += 1;
    let isHeld = true;
    return () => {
      if (!isHeld) return;
      isHeld = false;
      if (--gate.holders > 0) return;
      this.#entries.delete(gate);
      this.#drain();
    };
  }

  /**
   * Adds a call behind a gate. It leaves the queue early if its limits end, or if the returned function fails it. A
   * `request` enforces the limits until it resolves, and its rejection fails the call.
   */
  add(call: WaitingCall, limits: Limits, request?: Promise<unknown>): (error: unknown) => void {
    const entry: Entry = { call };
    const fail = (error: unknown): void => {
      entry.cancel?.();
      if (this.#entries.delete(entry)) call.fail(error);
    };
    this.#entries.add(entry);
    this.#lastGate = undefined;
    const enforce = (): void => {
      if (!this.#entries.has(entry)) return;
      entry.deadline = limits.deadline;
      if (limits.signal?.aborted) fail(abortedUnsent());
      else entry.cancel = onLimit(limits, fail);
    };
    if (request === undefined) enforce();
    else request.then(enforce).catch(fail);
    return fail;
  }

  /** The queue stays in use until it is empty, so a call that is made meanwhile cannot overtake the waiting ones. */
  #drain(): void {
    const now = performance.now();
    for (const entry of this.#entries) {
      const { call, deadline = Infinity, cancel } = entry;
      if (call === undefined) return;
      this.#entries.delete(entry);
      cancel?.();
      try {
        if (deadline < now) call.fail(timedOutUnsent());
        else call.send();
      } catch (error) {
        call.fail(error);
      }
    }
    this.#onEmpty();
  }
}
