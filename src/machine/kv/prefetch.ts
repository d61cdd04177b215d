/**
 * Loads the slots and the entries of upcoming keys into the CPU cache, so that their misses overlap. With the addon, the
 * loads also overlap with the work that follows. JavaScript alone has no prefetch instruction, and waits for them.
 * @hot
 */
import { PREFETCH_COMMANDS_MAX } from '../../base/limits.ts';
import { nativeMemory, prefetchList } from '../../base/native-memory.ts';
import { ARENA_PAGE_BITS, ARENA_PAGE_MASK } from './arena.ts';
import type { KvHashTable } from './hash-table.ts';
import { FREE } from './slot-table.ts';

const LINE_WORDS = 16;
/** The results of loads are stored here, so that the compiler cannot drop the loads. */
const loaded = new Int32Array(PREFETCH_COMMANDS_MAX);

/** Loads the entries of `hashes[from, to)`, which must not be more than PREFETCH_COMMANDS_MAX. */
export function prefetchKeys(store: KvHashTable, hashes: Int32Array, from: number, to: number): void {
  prefetchSlots(store, hashes, from, to);
  if (nativeMemory.calls === undefined) loadEntries(store, hashes, from, to);
  else prefetchAhead(store, hashes, from, to, to);
}

export function prefetchSlots({ slots }: KvHashTable, hashes: Int32Array, from: number, to: number): void {
  slots.prefetch(hashes, from, to);
}

/** Starts to load the entries of `hashes[from, to)`, and the slots of `hashes[to, end)`. It needs the addon. */
export function prefetchAhead(store: KvHashTable, hashes: Int32Array, from: number, to: number, end: number): void {
  const { regions } = store;
  const { table, address } = store.slots;
  const mask = table.length - 2;
  const hasExpiries = store.expiries.count + store.reservedExpiries.count > 0;
  let count = 0;
  for (let i = from; i < to; i++) {
    let at = (hashes[i] << 1) & mask;
    while (table[at] !== hashes[i] && table[at + 1] !== FREE) at = (at + 2) & mask;
    const block = table[at + 1];
    if (block <= 0) continue;
    const start = regions[block >>> ARENA_PAGE_BITS].address + 4 * (block & ARENA_PAGE_MASK);
    prefetchList[++count] = start;
    prefetchList[++count] = start + 4 * LINE_WORDS;
    // An expiry is at the end of its block, which for a short value is often in a third line.
    if (hasExpiries) prefetchList[++count] = start + 7 * LINE_WORDS - 4;
  }
  for (let i = to; i < end; i++) prefetchList[++count] = address + 4 * ((hashes[i] << 1) & mask);
  prefetchList[0] = count;
  if (count > 0) nativeMemory.calls?.prefetch();
}

/** Both loops are free of branches, because a misprediction would cancel the loads that follow it. */
function loadEntries({ slots, pages }: KvHashTable, hashes: Int32Array, from: number, to: number): void {
  const { table } = slots;
  const mask = table.length - 2;
  for (let i = from; i < to; i++) {
    // The first three slots of their probes hold nearly all keys.
    const hash = hashes[i];
    const at = hash << 1;
    const offset = 2 * Number(table[(at + 2) & mask] === hash) + 4 * Number(table[(at + 4) & mask] === hash);
    const block = table[((at + offset) & mask) + 1];
    loaded[i - from] = block & ~(block >> 31);
  }
  let sum = 0;
  for (let i = 0; i < to - from; i++) {
    const page = pages[loaded[i] >>> ARENA_PAGE_BITS];
    const start = loaded[i] & ARENA_PAGE_MASK;
    sum ^= page[start] ^ page[(start + LINE_WORDS) & (page.length - 1)];
  }
  loaded[0] = sum;
}
