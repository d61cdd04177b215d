/** Finds the routing keys whose timers are overdue, so that the other keys need not bear with them (timer-order.ts). */

import { nameBraceOf } from '../../api/partitions.ts';
import { heartbeat } from '../../base/heartbeat.ts';
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { CHANGE_EXPIRY, EXPIRIES_MAX, PARKED_TIMER } from '../../wire/kv/layout.ts';
import { CATCH_UP_KEY, dueKey, parkedKey, readRoutedKey, reservedKey } from '../../wire/kv/reserved-keys.ts';
import { RESERVED_TIMER } from '../../wire/kv/reserved-kinds.ts';
import type { KvHashTable } from './hash-table.ts';
import { blocksWith, keyOfBlock, wordsOfKey } from './key-walk.ts';
import type { KvRecords } from './records.ts';
import { datedUpTo } from './timer-order.ts';

/** A key or partition with more timers is taken to have an overdue one. Replicas must agree on this number. */
const EXAMINED_TIMERS_MAX = 200;
/** No timer has a longer routing key, and a longer one might not fit the buffer of a search. */
const TIMER_ROUTE_BYTES_MAX = KEY_BYTES_MAX - 16;
const NAMES = reservedKey(RESERVED_TIMER, 0);

const namesOf = (length: number, route: Iterable<number> = []): Uint8Array =>
  Uint8Array.of(...NAMES, length >> 8, length, ...route);

function find(store: KvHashTable, key: Uint8Array): number {
  const words = wordsOfKey(key);
  return store.find(words, 0, key.length, store.hash(words, 0, key.length));
}

/** Yields the timer keys of a routing key or partition. They sort by the length of their routing key first. */
function* timersOf(store: KvHashTable, route: Uint8Array, isPartition: boolean): Generator<number> {
  for (let { length } = route; length <= TIMER_ROUTE_BYTES_MAX;) {
    yield* blocksWith(store, namesOf(length, route));
    const [next] = isPartition ? blocksWith(store, NAMES, namesOf(length + 1)) : [];
    if (next === undefined) return;
    length = readRoutedKey(keyOfBlock(store, next))?.route.length ?? length + 1;
  }
}

/** True if such a timer is due, or expires before the held entry at the address `held`. */
function hasTimerBefore({ store, drops }: KvRecords, held: number, route: Uint8Array, isPartition: boolean): boolean {
  return timersOf(store, route, isPartition).some((block, count) => {
    const timer = readRoutedKey(keyOfBlock(store, block));
    if (count === EXAMINED_TIMERS_MAX) return true;
    if (timer === undefined || (drops.count > 0 && drops.hides(block))) return false;
    const dueMs = store.region(block).view.getFloat64(4 * store.valueAt(block), true);
    const parked = find(store, parkedKey(PARKED_TIMER, dueKey(dueMs, timer.route, timer.name)));
    return parked === 0 || store.expiry(parked) < store.expiry(held);
  });
}

/** True if a timer of this routing key or partition was due at the end of the last outage, and has yet to fire. */
export function awaitsCatchUp(records: KvRecords, route: Uint8Array, isPartition: boolean): boolean {
  const end = find(records.store, CATCH_UP_KEY);
  return end !== 0 && hasTimerBefore(records, end, route, isPartition);
}

/** Removes the held values that no timer of their own routing key will see. A migration could otherwise revive them. */
export function* releaseUnneeded(records: KvRecords, logTimeMs: number, isPartitioned: boolean): Generator<void> {
  const { store, order } = records;
  for (const [count, block] of datedUpTo(store, logTimeMs + records.calendarOffset).entries()) {
    if (count % EXPIRIES_MAX === 0) yield;
    heartbeat.beat();
    if (!order.isValue(block)) continue;
    const key = keyOfBlock(store, block);
    const end = nameBraceOf(key, 0, key.length, isPartitioned);
    const start = isPartitioned ? nameBraceOf(key, 0, key.length, false) + 1 : 0;
    const route = Uint8Array.of(...key.subarray(0, start), ...key.subarray(start + 1, end));
    if (end < 0 || !hasTimerBefore(records, block, route, false))
      records.remove(block, records.hashOf(block), CHANGE_EXPIRY);
  }
}
