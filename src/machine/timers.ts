/**
 * The timers of a `defineMachine` machine. They are keys of the shard's kv machine, so that its expiry, calendar,
 * snapshots and resharding apply to them.
 *
 *   set    timer key ─▶ due time, and its date if it has one;   parked(due key) ─▶ value, with an expiry
 *   due    the kv machine renames the expired parked key to the due key, which sorts by due time
 *   fire   the first due key and its timer key are deleted, and the machine handles the timer
 */
import { crc32c } from '../base/crc32c.ts';
import { KEY_BYTES_MAX } from '../base/limits.ts';
import { readRange } from './kv/protocol/decode.ts';
import { calendar, encodeRange, type Item, item } from './kv/protocol/encode.ts';
import { PARKED_TIMER } from './kv/protocol/layout.ts';
import { DUE_RANGE, dueKey, parkedKey, readRoutedKey, timerKey } from './kv/protocol/reserved-keys.ts';
import { KV_OK } from './kv/protocol/single-key.ts';
import type { KvPort } from './kv-port.ts';

/** The most bytes that a timer's routing key and name may have together. The rest of a kv key is their prefix. */
export const TIMER_NAME_BYTES_MAX = KEY_BYTES_MAX - 32;
export const TIMER_VALUE_BYTES_MAX = 1 << 16;

export interface StoredTimer {
  route: Uint8Array;
  name: Uint8Array;
  value: Uint8Array;
}

/** Sets or replaces a timer, or cancels it if `delayMs` is 0. */
export interface TimerChange extends StoredTimer {
  delayMs: number;
  /** True if the timer follows the calendar, and so keeps running while the shard has no leader. */
  isDate: boolean;
}

/** The time of the slot that is being applied. */
interface SlotTime {
  logTimeMs: number;
  calendarMs?: number;
}

/**
 * The limits of the timers that one batch handles, so that many timers that are due together delay commands only
 * briefly. Each write of a timer or its handler first removes up to 1,000 expired keys, each with its own revision, so
 * revisions count too. Neither limit may ever change, because a replayed log must handle each timer at the same position.
 */
const TIMERS_PER_BATCH = 500;
const REVISIONS_PER_BATCH = 4000;
const FIRST_DUE = encodeRange(DUE_RANGE.from, DUE_RANGE.to, 1);

const encodeTimes = (times: number[]): Uint8Array => new Uint8Array(Float64Array.from(times).buffer);
const decodeTimes = (bytes: Uint8Array | undefined): Partial<number[]> =>
  bytes === undefined || bytes.length % 8 !== 0 ? [] : [...new Float64Array(bytes.buffer)];

export class Timers {
  readonly #port: (mayCreate: boolean) => KvPort | undefined;

  /** `port` returns undefined while the shard has no kv state, unless it is asked to create that state. */
  constructor(port: (mayCreate: boolean) => KvPort | undefined) {
    this.#port = port;
  }

  /** Applies a change, and returns a checksum of it for the comparison of replicas. */
  change({ route, name, value, delayMs, isDate }: TimerChange, { logTimeMs, calendarMs = 0 }: SlotTime): number {
    const port = this.#port(delayMs > 0);
    const key = timerKey(route, name);
    const [dueBeforeMs] = decodeTimes(port?.read(key, logTimeMs));
    const operations: Item[] = [];
    if (dueBeforeMs !== undefined) {
      // The parked key comes first. If it has just expired, naming it makes the kv machine rename it to the due key.
      const due = dueKey(dueBeforeMs, route, name);
      operations.push(item.delete(parkedKey(PARKED_TIMER, due)), item.delete(due), item.delete(key));
    }
    if (delayMs > 0) {
      const parked = parkedKey(PARKED_TIMER, dueKey(logTimeMs + delayMs, route, name));
      // A busy shard has no empty batches, which would otherwise tell the kv machine the date.
      if (isDate) operations.push(item.clock(calendarMs));
      operations.push(item.put(key, encodeTimes([logTimeMs + delayMs, ...(isDate ? [calendarMs + delayMs] : [])])));
      operations.push(item.put(parked, value, isDate ? calendar(calendarMs + delayMs) : delayMs));
    }
    if (operations.length > 0) port?.write(operations, logTimeMs);
    return checksum(key) ^ Math.imul(checksum(value), 31) ^ delayMs;
  }

  /** True if a timer is due and has not been taken yet. */
  hasDue(logTimeMs: number): boolean {
    const port = this.#port(false);
    if (port === undefined) return false;
    const { request, reply } = port.buffers;
    request.logTimeMs = logTimeMs;
    port.call('query', FIRST_DUE);
    return reply.words[0] === KV_OK && reply.words[1] > 0;
  }

  /** Removes and yields the timers that one batch handles, beginning with the one that has been due longest. */
  *takeDue(logTimeMs: number, calendarMs: number): Generator<StoredTimer> {
    let lastRevision: number | undefined;
    for (let count = 0; count < TIMERS_PER_BATCH && this.hasDue(logTimeMs); count++) {
      const port = this.#port(false) as KvPort;
      const { bytes, length } = port.buffers.reply;
      const { entries, revision } = readRange(bytes, 0, length);
      lastRevision ??= revision + REVISIONS_PER_BATCH;
      if (revision > lastRevision) return;
      const [{ key, value }] = entries;
      const parts = readRoutedKey(key);
      const named = parts === undefined ? [] : [timerKey(parts.route, parts.name)];
      const [, dateMs = 0] = decodeTimes(named[0] && port.read(named[0], logTimeMs));
      port.write([item.delete(key), ...named.map((one) => item.delete(one))], logTimeMs);
      if (parts === undefined) continue;
      // The kv machine derives the date from log time, so it can be ahead of the calendar that the handler would see.
      if (dateMs <= calendarMs) yield { ...parts, value };
      else this.change({ ...parts, value, delayMs: dateMs - calendarMs, isDate: true }, { logTimeMs, calendarMs });
    }
  }
}

const checksum = (bytes: Uint8Array): number => crc32c(bytes, 0, bytes.length, 0);
