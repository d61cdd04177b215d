/**
 * The timers of a `defineMachine` machine. They are keys of the shard's kv machine, so that its expiry, calendar,
 * snapshots and resharding apply to them.
 *
 *   set    timer key ─▶ due time, and its date if it has one;   parked(due key) ─▶ value, with an expiry
 *   due    the kv machine renames the expired parked key to the due key, which sorts by due time
 *   fire   the first due key and its timer key are deleted, and the machine handles the timer
 *
 * From ONE_CLOCK_FROM on, the kv machine holds back what expires after a due timer (machine/kv/timer-order).
 */

import { highWord } from '../base/bits.ts';
import { crc32c } from '../base/crc32c.ts';
import { KEY_BYTES_MAX } from '../base/limits.ts';
import { readRange } from '../wire/kv/decode.ts';
import { calendar, encodeRange } from '../wire/kv/encode.ts';
import { ITEM_CLOCK, ITEM_DELETE, ITEM_PUT, PARKED_TIMER, RESERVED_BYTES } from '../wire/kv/layout.ts';
import { DUE_RANGE, dueKey, parkedKey, readRoutedKey, timerKey } from '../wire/kv/reserved-keys.ts';
import { KV_OK, KV_REPLY_BYTES } from '../wire/kv/single-key.ts';
import { KeyBuffer, type KvPort, writeBytes } from './kv-port.ts';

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
  /** True if the timer follows the calendar, and so moves with the leader's wall clock. */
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
 * The timers that fell due in an outage have no limit, because no command may precede them. Those of a restored partition
 * have the limits, because its commands can be refused meanwhile (machine/kv/restored-partitions).
 */
const TIMERS_PER_BATCH = 500;
const REVISIONS_PER_BATCH = 4000;
const FIRST_DUE = encodeRange(DUE_RANGE.from, DUE_RANGE.to, 1);

const NOTHING = new Uint8Array(0);
const NO_KEY = new KeyBuffer(NOTHING);

/** The keys of the current timer, as `reserved-keys` builds them. They are rewritten in place for each timer. */
const named = new KeyBuffer(timerKey(NOTHING, NOTHING));
const due = new KeyBuffer(dueKey(0, NOTHING, NOTHING));
const parked = new KeyBuffer(parkedKey(PARKED_TIMER, NOTHING));
const taken = new KeyBuffer(NOTHING);
const PARKED_PREFIX_BYTES = parked.length;
const TIME_BYTES = 8;
/** Only a damaged record has a later date. */
const DATE_MS_MAX = 2 ** 51;

/** The value of a timer key: the due time in log time, and the date if the timer has one. */
const times = new Float64Array(2);
const timeWords = new Int32Array(times.buffer);

function setName(route: Uint8Array, name: Uint8Array): void {
  const { bytes } = named;
  named.length = RESERVED_BYTES + 2 + route.length + name.length;
  named.words[(named.length - 1) >> 2] = 0;
  bytes[RESERVED_BYTES] = route.length >> 8;
  bytes[RESERVED_BYTES + 1] = route.length;
  writeBytes(bytes, RESERVED_BYTES + 2, route);
  writeBytes(bytes, RESERVED_BYTES + 2 + route.length, name);
}

/** Derives `due` and `parked` from `named`. */
function setDueTime(dueMs: number): void {
  const high = highWord(dueMs);
  for (let i = 0; i < 4; i++) {
    due.bytes[RESERVED_BYTES + i] = high >>> (24 - 8 * i);
    due.bytes[RESERVED_BYTES + 4 + i] = dueMs >>> (24 - 8 * i);
  }
  due.length = named.length + TIME_BYTES;
  parked.length = PARKED_PREFIX_BYTES + due.length;
  for (let i = RESERVED_BYTES / 4; 4 * i < named.length; i++) due.words[TIME_BYTES / 4 + i] = named.words[i];
  for (let i = 0; 4 * i < due.length; i++) parked.words[PARKED_PREFIX_BYTES / 4 + i] = due.words[i];
}

/** Reads the value of `named` into `times`, and returns the number of times that it holds. */
function readTimes(port: KvPort | undefined, logTimeMs: number): number {
  const length = port === undefined ? -1 : port.read(named, logTimeMs);
  if (port === undefined || length % TIME_BYTES !== 0) return 0;
  for (let i = 0; i < timeWords.length; i++) timeWords[i] = port.buffers.reply.words[KV_REPLY_BYTES / 4 + i];
  return length / TIME_BYTES;
}

/** Returns the length of a timer's value, or -1 if it is not set. It changes no state. */
export function timerValueLength(port: KvPort, route: Uint8Array, name: Uint8Array, logTimeMs: number): number {
  setName(route, name);
  if (readTimes(port, logTimeMs) <= 0) return -1;
  setDueTime(times[0]);
  // Neither is found between the end of the parked key and its renaming.
  return Math.max(port.read(parked, logTimeMs), port.read(due, logTimeMs), 0);
}

/** What a machine needs of its shard's timers. */
export type TimerWriter = Pick<Timers, 'change'>;

export class Timers {
  readonly #port: (mayCreate: boolean) => KvPort | undefined;

  /** `port` returns undefined while the shard has no kv state, unless it is asked to create that state. */
  constructor(port: (mayCreate: boolean) => KvPort | undefined) {
    this.#port = port;
  }

  /** Applies a change, and returns a checksum of it for the comparison of replicas. */
  change({ route, name, value, delayMs, isDate }: TimerChange, { logTimeMs, calendarMs = 0 }: SlotTime): number {
    const port = this.#port(delayMs > 0);
    setName(route, name);
    const checksum =
      crc32c(named.bytes, 0, named.length, 0) ^ Math.imul(crc32c(value, 0, value.length, 0), 31) ^ delayMs;
    const isSet = readTimes(port, logTimeMs) > 0;
    if (port === undefined || !(isSet || delayMs > 0)) return checksum;
    port.begin(logTimeMs, !isDate);
    if (isSet) {
      setDueTime(times[0]);
      // The parked key comes first. If it has just expired, naming it makes the kv machine rename it to the due key.
      port.add(ITEM_DELETE, parked);
      port.add(ITEM_DELETE, due);
      port.add(ITEM_DELETE, named);
    }
    if (delayMs > 0) {
      const { bytes, words } = port.buffers.request;
      times[0] = logTimeMs + delayMs;
      times[1] = calendarMs + delayMs;
      setDueTime(times[0]);
      // A busy shard has no empty batches, which would otherwise tell the kv machine the date.
      if (isDate) port.add(ITEM_CLOCK, NO_KEY, 0, 0, calendarMs);
      const length = isDate ? 2 * TIME_BYTES : TIME_BYTES;
      const word = port.add(ITEM_PUT, named, length) >> 2;
      for (let i = 0; i < length / 4; i++) words[word + i] = timeWords[i];
      writeBytes(bytes, port.add(ITEM_PUT, parked, value.length, isDate ? calendar(times[1]) : delayMs), value);
    }
    port.commit();
    return checksum;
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

  /**
   * Removes and yields the timers that one batch handles, beginning with the one that has been due longest. It yields
   * undefined after a step that has only let keys expire.
   */
  *takeDue(logTimeMs: number, calendarMs: number): Generator<StoredTimer | undefined> {
    const port = this.#port(false);
    if (port === undefined) return;
    const { records, restores } = port.direct;
    const { order, revision } = records;
    const lastRevision = revision[0] + REVISIONS_PER_BATCH;
    for (let count = 0; (count < TIMERS_PER_BATCH && revision[0] <= lastRevision) || order.isCatchingUp;) {
      if (!this.hasDue(logTimeMs)) {
        if (!order.hasTimers || records.nextRemovalMs(logTimeMs) > logTimeMs) return;
        records.elapse(logTimeMs);
        port.listener.onWrites?.();
        yield;
        continue;
      }
      count += 1;
      const { bytes, length } = port.buffers.reply;
      const [{ key, value }] = readRange(bytes, 0, length).entries;
      const parts = readRoutedKey(key);
      // The later timers wait too, because each must see the values of its due time.
      if (parts !== undefined && restores?.covers(parts.route) === true) return;
      if (parts !== undefined) setName(parts.route, parts.name);
      const dateMs = parts !== undefined && readTimes(port, logTimeMs) > 1 ? times[1] : 0;
      port.begin(logTimeMs);
      port.add(ITEM_DELETE, taken.set(key));
      if (parts !== undefined) port.add(ITEM_DELETE, named);
      port.commit();
      if (parts === undefined) continue;
      // The kv machine derives the date from log time, so it can be ahead of the calendar that the handler would see.
      if (dateMs <= calendarMs || dateMs > DATE_MS_MAX) yield { ...parts, value };
      else this.change({ ...parts, value, delayMs: dateMs - calendarMs, isDate: true }, { logTimeMs, calendarMs });
    }
  }
}
