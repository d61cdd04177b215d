/**
 * Lets late timers fire in the order of their due times, and shows each the machine's values of that time.
 *
 * A value that ends while a timer is due is *held*: callers no longer find it, but it stays stored until that timer has
 * fired. So is a timer that would otherwise overtake it. A running timer sees every stored value, whereas indexes and
 * subscriptions learn of the end at once. A watch reports only the removal.
 *
 *   in the order of expiry   value   timer   timer │ value   lock      timer
 *                            removed due     due   │ held    removed   held
 *
 * A held entry gets the date at which it has ended. That takes it out of the way of the other TTLs, and unlike a log time,
 * it can name a moment of an outage. Only the removal of other keys with a date waits behind it. All of this is in the
 * entries, so snapshots and resharding keep it.
 * @hot
 */

import { CONTRACTS, ensures } from '../../base/assert.ts';
import { calendar } from '../../wire/kv/expiry.ts';
import { PARKED_TIMER } from '../../wire/kv/layout.ts';
import { CATCH_UP_KEY, DUE_RANGE, parkedKey, reservedKey } from '../../wire/kv/reserved-keys.ts';
import { RESERVED_TIMER } from '../../wire/kv/reserved-kinds.ts';
import { areEqual, compareKeys, hashKey } from './block.ts';
import type { DroppedPartitions } from './dropped-partitions.ts';
import { type KvHashTable, keyAt } from './hash-table.ts';

/** The calendars of one wall clock differ by less than this. It must not change without a new level of rules. */
export const JITTER_MS = 100;
const OPENING_BRACE = 0x7b;
const wordsOf = (key: Uint8Array): Int32Array => new Int32Array(key.buffer);
const PARKED_TIMERS = wordsOf(parkedKey(PARKED_TIMER, new Uint8Array(0)));
const TIMER_NAMES = wordsOf(reservedKey(RESERVED_TIMER, 0));
const DUE_FROM = wordsOf(DUE_RANGE.from);
const DUE_TO = wordsOf(DUE_RANGE.to);
const CATCH_UP = wordsOf(CATCH_UP_KEY);
const CATCH_UP_HASH = hashKey(CATCH_UP, 0, CATCH_UP.byteLength);

export class TimerOrder {
  /** True if a machine takes the due timers, and if it keeps its values in this store. Both are set before each batch. */
  hasTimers = false;
  hasValues = false;
  /** The log time of the last batch. */
  readonly logTimeMs = new Float64Array(1);
  /** True while a timer or a migration runs. Nothing expires meanwhile. */
  showsHeld = false;
  readonly #store: KvHashTable;
  readonly #drops: DroppedPartitions;

  constructor(store: KvHashTable, drops: DroppedPartitions) {
    this.#store = store;
    this.#drops = drops;
  }

  /** True until the timers that fell due in an outage have fired. CATCH_UP_KEY is held behind them. */
  get isCatchingUp(): boolean {
    return this.#store.find(CATCH_UP, 0, CATCH_UP.byteLength, CATCH_UP_HASH) !== 0;
  }

  /** True if a timer is stored. Replicas may differ in `hasTimers` until then, so nothing else may depend on that. */
  get keepsTimers(): boolean {
    if (!this.hasTimers) return false;
    this.#store.seekKey(TIMER_NAMES, 0, TIMER_NAMES.byteLength);
    const { block } = this.#store.keys;
    return block !== 0 && this.#beginsWith(block, TIMER_NAMES);
  }

  isValue(block: number): boolean {
    return this.hasValues && (this.#store.page(block)[keyAt(block)] & 0xff) === OPENING_BRACE;
  }

  /**
   * Decides about the entry that expires next. `followsHeld` is true if an earlier one is held.
   *
   * ensures  W25: unless it follows a held entry, a value is held exactly if a timer is due, and a timer exactly if it
   *          would overtake a due one
   */
  holds(block: number, followsHeld: boolean): boolean {
    if (!this.hasTimers) return false;
    const isTimer = this.#beginsWith(block, PARKED_TIMERS);
    if (!isTimer && !this.isValue(block) && !this.#beginsWith(block, CATCH_UP)) return false;
    if (followsHeld) return true;
    const isHeld = this.#awaitsTimer(block, isTimer);
    if (CONTRACTS)
      ensures(
        isHeld === this.#hasDueAfter(isTimer ? block : 0),
        'W25: an entry must be held exactly if a due timer needs it',
      );
    return isHeld;
  }

  #awaitsTimer(block: number, isTimer: boolean): boolean {
    const last = this.#lastDue();
    if (last === 0 || !isTimer) return last !== 0;
    // Due keys sort by the log time for which they were set, which an outage or a resharding does not correct.
    const store = this.#store;
    const at = keyAt(block) + PARKED_TIMERS.length;
    const length = store.keyLength(block) - PARKED_TIMERS.byteLength;
    return compareKeys(store.page(block), at, length, store.page(last), keyAt(last), store.keyLength(last)) < 0;
  }

  /** Returns the address of the due timer that fires last, or 0. */
  #lastDue(): number {
    const { keys } = this.#store;
    this.#store.seekKey(DUE_TO, 0, DUE_TO.byteLength);
    for (let block = keys.previous(); block !== 0 && this.#beginsWith(block, DUE_FROM); block = keys.previous())
      if (this.#drops.count === 0 || !this.#drops.hides(block)) return block;
    return 0;
  }

  /** Searches forward for a due timer that sorts after the parked timer at the address `parked`, or for any if that is 0. */
  #hasDueAfter(parked: number): boolean {
    const store = this.#store;
    const { keys } = store;
    const at = keyAt(parked) + PARKED_TIMERS.length;
    const length = parked === 0 ? 0 : store.keyLength(parked) - PARKED_TIMERS.byteLength;
    if (compareKeys(store.page(parked), at, length, DUE_FROM, 0, DUE_FROM.byteLength) < 0)
      store.seekKey(DUE_FROM, 0, DUE_FROM.byteLength);
    else if (store.seekKey(store.page(parked), at, length)) keys.next();
    for (; keys.block !== 0 && this.#beginsWith(keys.block, DUE_FROM); keys.next())
      if (!this.#drops.hides(keys.block)) return true;
    return false;
  }

  #beginsWith(block: number, prefix: Int32Array): boolean {
    const store = this.#store;
    const { byteLength } = prefix;
    return store.keyLength(block) >= byteLength && areEqual(store.page(block), keyAt(block), prefix, 0, byteLength);
  }
}

/** Returns the addresses of the entries with a date up to this one, in order. */
export function datedUpTo(store: KvHashTable, dateMs: number): number[] {
  const { bound } = store;
  const last = calendar(dateMs);
  const blocks: number[] = []; // reason: only for a migration, or a step of the wall clock
  for (bound.first(); bound.block !== 0 && store.expiry(bound.block) <= last; bound.next()) blocks.push(bound.block);
  return blocks;
}
