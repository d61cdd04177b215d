/**
 * A FIFO queue of Paxos messages that may not be sent until the WAL records that they depend on are durable (rule S1).
 * If the queue is full, a new message is dropped and counted, which Paxos tolerates like any message loss.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import type { Sequence, Slot } from '../../base/types.ts';
import { ACCEPTED, ACCEPTED_END, M_AUX, M_BALLOT, M_KIND, M_SEQUENCE, M_SLOT, M_TO } from '../../paxos/message.ts';
import { ACTION_FIELDS } from '../../paxos/outbox.ts';

interface Sender {
  transmit(words: Float64Array, at: number, durable: Sequence): void;
}

const CAPACITY_FIRST = 4;

export class PendingSends {
  words: Float64Array;
  readonly #limit: number;
  /** The current capacity. It starts small and doubles up to the limit, because most groups hold few messages. */
  #capacity: number;
  #head = 0;
  #count = 0;
  dropped = 0;

  constructor(limit: number) {
    this.#limit = limit;
    this.#capacity = Math.min(limit, CAPACITY_FIRST);
    this.words = new Float64Array(this.#capacity * ACTION_FIELDS);
  }

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  /**
   * Queues a copy of the Paxos core's SEND action at offset `at` of `source`. Returns false, and drops the message, if
   * the queue is full.
   */
  push(source: Float64Array, at: number): boolean {
    if (this.#count === this.#limit) {
      this.dropped += 1;
      return false;
    }
    if (this.#count === this.#capacity) this.#grow();
    const to = ((this.#head + this.#count) % this.#capacity) * ACTION_FIELDS;
    for (let i = 0; i < ACTION_FIELDS; i++) this.words[to + i] = source[at + i];
    this.#count += 1;
    return true;
  }

  /** Doubles the capacity, and moves the oldest entry to the front. */
  #grow(): void {
    const old = this.words;
    const capacity = Math.min(this.#limit, 2 * this.#capacity);
    const words = new Float64Array(capacity * ACTION_FIELDS);
    const head = this.#head * ACTION_FIELDS;
    for (let i = 0; i < old.length; i++) words[i] = old[(head + i) % old.length];
    this.words = words;
    this.#capacity = capacity;
    this.#head = 0;
  }

  /** Drops all messages, as if the network had lost them. */
  clear(): void {
    this.#count = 0;
  }

  /**
   * Returns the offset in `words` of the oldest message if the WAL records that it depends on are durable. Returns -1
   * otherwise.
   */
  ready(durable: Sequence): number {
    if (this.#count === 0) return -1;
    const at = this.#head * ACTION_FIELDS;
    return this.words[at + M_SEQUENCE] <= durable ? at : -1;
  }

  /** Removes the oldest message. */
  pop(): void {
    assert(this.#count > 0, 'there must be a pending send to remove');
    this.#head = (this.#head + 1) % this.#capacity;
    this.#count -= 1;
  }

  /**
   * Returns true if the messages at offsets `first` and `next` are ACCEPTED messages that can be merged into one vote
   * for a range of slots. They must have the same receiver and ballot, and the second must start at slot `end`, where
   * the range merged so far ends.
   */
  continues(first: number, next: number, end: Slot): boolean {
    const words = this.words;
    return (
      words[first + M_KIND] === ACCEPTED &&
      words[next + M_KIND] === ACCEPTED &&
      words[next + M_TO] === words[first + M_TO] &&
      words[next + M_BALLOT] === words[first + M_BALLOT] &&
      words[next + M_SLOT] === end &&
      words[first + M_SLOT] !== words[first + ACCEPTED_END]
    );
  }

  /**
   * Sends the queued messages whose WAL records are now durable. Consecutive ACCEPTED messages to the same member are
   * merged into one. Returns the number of messages sent.
   */
  release(sender: Sender, durable: Sequence): number {
    const words = this.words;
    let sent = 0;
    let at = this.ready(durable);
    while (at >= 0) {
      const first = at;
      let end = words[at + M_AUX];
      this.pop();
      at = this.ready(durable);
      while (at >= 0 && this.continues(first, at, end)) {
        end = words[at + M_AUX];
        this.pop();
        at = this.ready(durable);
      }
      words[first + M_AUX] = end;
      sender.transmit(words, first, durable);
      sent += 1;
    }
    return sent;
  }
}
