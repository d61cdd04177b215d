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
 * its steps adds about one window.
 *
 * A chain may have any length, so after DEPTH_COUNTED steps its messages keep their depth and take turns by age. They go
 * deeper only if they grow while that depth is crowded. At DEPTH_MAX, growth fails once that depth and the failed
 * messages take four times the limit. The rest of the backlog does not count, since merged shards can have any amount.
 *
 * None of these numbers may change without a new level of rules, because a replayed log must decide alike.
 */

import { DEPTH_COUNTED, DEPTH_MAX, rankOf } from '../../wire/kv/message-format.ts';
import type { SendPermit } from '../hosted-machine.ts';
import type { FailedMessages } from './failed.ts';
import type { Outbox } from './outbox.ts';

export const BACKLOG_BYTES_MAX = 1 << 24;
/** The window is what a channel carries in one round trip. */
const WINDOWS_PER_LIMIT = 16;
/** A depth is crowded if its deferred messages take this share of the limit. */
const CROWDED_SHARE = 1 / 4;

export class Backlog {
  /** The limit for callers, and the most that one call may send. */
  readonly limit: number;
  /** True before SEPARATE_FAILED_TIMERS_FROM. A failed timer needs no bound, because it replaces a pending one. */
  countsTimers = false;
  readonly #outbox: Outbox;
  readonly #failed: FailedMessages;

  constructor(outbox: Outbox, failed: FailedMessages, limit = BACKLOG_BYTES_MAX) {
    this.#outbox = outbox;
    this.#failed = failed;
    this.limit = limit;
  }

  get #failedBytes(): number {
    return this.#failed.bytes - (this.countsTimers ? 0 : this.#failed.timerBytes);
  }

  /** The number of failed records in the backlog, and how many of them are timers. */
  get failures(): { count: number; timerCount: number } {
    const { count, timerCount } = this.#failed;
    return this.countsTimers ? { count, timerCount } : { count: count - timerCount, timerCount: 0 };
  }

  get bytes(): number {
    return this.#outbox.storedBytes + this.#outbox.deferredBytes + this.#failedBytes;
  }

  get isOverflowing(): boolean {
    return this.#outbox.deferredBytes + this.#failedBytes >= 4 * this.limit;
  }

  /** Timers rank last. They stay due instead of failing. */
  get admitsTimers(): boolean {
    return this.admit(0, Number.POSITIVE_INFINITY) === 'send';
  }

  /** Decides whether the handler of a message with this depth and date may send. */
  admit(depth: number, atMs: number): SendPermit {
    if (this.bytes < 2 * this.limit) return 'send';
    const { storedBytes, deferredRank } = this.#outbox;
    if (storedBytes >= this.limit / WINDOWS_PER_LIMIT || deferredRank < rankOf(depth, atMs)) return 'wait';
    return this.#failedBytes >= 4 * this.limit ? 'fail' : 'send';
  }

  /** False if a handler at this depth must not send what takes more room than its own message. */
  mayGrowAt(depth: number): boolean {
    return depth < DEPTH_MAX || this.#outbox.deferredBytesAt(depth) + this.#failedBytes < 4 * this.limit;
  }

  /** Returns the depth of what a handler sends at `depth`, which takes `growth` bytes more than its own message. */
  depthAfter(depth: number, growth: number): number {
    if (depth < DEPTH_COUNTED) return depth + 1;
    const room = CROWDED_SHARE * this.limit;
    if (growth <= 0 || this.#outbox.deferredBytesAt(depth) < room) return depth;
    return Math.min(depth + Math.ceil(growth / room), DEPTH_MAX);
  }
}
