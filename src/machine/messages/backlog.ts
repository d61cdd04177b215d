/**
 * Decides who may send while a shard has a backlog: its pending and failed messages. A message that its target has
 * deferred still counts in its source, so the pressure reaches the callers although no channel is ever blocked.
 *
 *   below the limit   everything sends
 *   below twice it    callers are refused
 *   above             a timer or message runs only if the outbox is almost empty, and no deferred message of this shard
 *                     ranks before it
 *
 * Outboxes always drain and ranks are ordered, so the cluster's first-ranked message never waits for another, and cycles
 * cannot deadlock. A message ranks before the one that caused it, so a cascade is worked off from its end, and each of
 * its steps adds about one window. That holds up to DEPTH_MAX steps. Deeper messages take turns by age, and fail if they
 * have multiplied to four times the limit.
 *
 * None of these numbers may change without a new level of rules, because a replayed log must decide alike.
 */
import type { Admission } from '../hosting/hosted-machine.ts';
import { DEPTH_MAX, rankOf } from '../kv/protocol/message-format.ts';
import type { FailedMessages } from './failed.ts';
import type { Outbox } from './outbox.ts';

export const BACKLOG_BYTES_MAX = 1 << 24;
/** The window is what a channel carries in one round trip. */
const WINDOWS_PER_LIMIT = 16;

export class Backlog {
  /** The limit for callers, and the most that one call may send. */
  readonly limit: number;
  readonly #outbox: Outbox;
  readonly #failed: FailedMessages;

  constructor(outbox: Outbox, failed: FailedMessages, limit = BACKLOG_BYTES_MAX) {
    this.#outbox = outbox;
    this.#failed = failed;
    this.limit = limit;
  }

  get bytes(): number {
    return this.#outbox.storedBytes + this.#outbox.deferredBytes + this.#failed.bytes;
  }

  get isOverflowing(): boolean {
    return this.#outbox.deferredBytes + this.#failed.bytes >= 4 * this.limit;
  }

  /**
   * How many messages a handler may still send if it is admitted with 'fail'. One only replaces its cause, so a plain
   * chain continues, unless its growing size or the failed messages leave no room.
   */
  get toleratedSends(): number {
    return this.#failed.bytes < 4 * this.limit && this.bytes < 8 * this.limit ? 1 : 0;
  }

  /** Timers rank last. They stay due instead of failing. */
  get admitsTimers(): boolean {
    return this.admit(0, Number.POSITIVE_INFINITY) === 'send';
  }

  /** Decides whether the handler of a message with this depth and date may send. */
  admit(depth: number, atMs: number): Admission {
    if (this.bytes < 2 * this.limit) return 'send';
    const { storedBytes, deferredRank } = this.#outbox;
    if (storedBytes >= this.limit / WINDOWS_PER_LIMIT || deferredRank < rankOf(depth, atMs)) return 'wait';
    return this.#failed.bytes >= 4 * this.limit || (depth === DEPTH_MAX && this.isOverflowing) ? 'fail' : 'send';
  }
}
