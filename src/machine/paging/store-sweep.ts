/**
 * Passes over the leaves of one store in key order, a few at a time. The hot path records no accesses. Instead, each leaf
 * is visited when it has collected the most since its last visit, which rewrites the least.
 *
 *   evict   moves records to the disk
 *   tidy    returns what evictions and deletes have left unused: pages of the arena, and space in the file
 */
import { ARENA_PAGE_MASK, ARENA_PAGE_WORDS } from '../kv/arena.ts';
import type { KvHashTable } from '../kv/hash-table.ts';
import type { ResidencyWindow } from '../paging-port.ts';
import type { Attempts } from './attempts.ts';
import { ColdLeaves, recordWords } from './cold-leaves.ts';
import { LeafEviction, mayMove } from './leaf-eviction.ts';
import type { RunFile } from './run-file.ts';
import { BYTES, HOLD, MARKED_BYTES } from './run-table.ts';

/** A step ends after this many leaves, or at the first one that has needed the disk. */
const LEAVES_PER_STEP = 64;
/** A pass that frees less than this share of the store's memory is not repeated until the store has grown by as much. */
const FRUITFUL_SHARE = 1 / 16;
/** An arena may hold this share of its blocks, and this many bytes, as free memory. */
const FREE_SHARE = 1 / 4;
const FREE_BYTES = 2 * 4 * ARENA_PAGE_WORDS;
/**
 * The file is tidied if its runs exceed the records of the store by this share, or by the second one on a full disk. Each
 * run with half of that share is then dropped.
 */
const STALE_SHARE = 1 / 2;
const STALE_SHARE_IF_FULL = 1 / 8;

export class StoreSweep {
  readonly store: KvHashTable;
  readonly cold: ColdLeaves;
  /** True if the last pass of `evict` has freed little. */
  wasInVain = false;
  readonly #file: RunFile;
  readonly #attempts: Attempts;
  readonly #eviction: LeafEviction;
  /** The rank at which eviction goes on, and what this pass has freed. */
  #hand = 0;
  #freedBytes = 0;
  /** The memory that the last pass could not free, or 0. */
  #keptBytes = 0;
  /** The rank at which tidying goes on, or -1. */
  #tidied = -1;
  /** The share by which a run may exceed its leaf in this pass. */
  #runShare = 0;
  /** The free memory and the stale part of the runs that the last tidying has left. */
  #leftBytes = 0;
  #leftStaleBytes = 0;

  constructor(store: KvHashTable, file: RunFile, attempts: Attempts, window: ResidencyWindow | undefined) {
    this.store = store;
    this.cold = new ColdLeaves(store, file, attempts, window);
    this.#file = file;
    this.#attempts = attempts;
    this.#eviction = new LeafEviction(store, this.cold, file);
  }

  /** What `evict` may be able to free. */
  get evictableBytes(): number {
    const { blockBytes, count } = this.store;
    return count > this.cold.count ? blockBytes - (1 + FRUITFUL_SHARE) * this.#keptBytes : 0;
  }

  /** Forgets that the last pass of `evict` has been in vain. */
  retryEviction(): void {
    this.#keptBytes = 0;
  }

  /** The same for `tidy`. */
  retryTidying(): void {
    this.#leftBytes = this.#leftStaleBytes = 0;
  }

  /** Takes one step. Returns true at the end of a pass. */
  evict(runBytes: number): boolean {
    const { store, cold } = this;
    const before = store.blockBytes;
    const { accesses } = this.#file;
    const wasShown = cold.window?.suspend();
    try {
      store.beginPaging();
      for (let n = 0; n < LEAVES_PER_STEP && this.#hand < store.count && this.#file.accesses === accesses; n++) {
        this.#hand -= store.keys.seekLeaf(this.#hand);
        const { leafCount } = store.keys;
        if (!this.#isHeld() && !this.#eviction.evict(runBytes)) break;
        this.#hand += leafCount;
      }
      store.slots.shrink(store.count - cold.count);
    } finally {
      if (wasShown === true) cold.window?.resume();
    }
    this.#freedBytes += before - store.blockBytes;
    if (this.#hand < store.count) return false;
    this.wasInVain = this.#freedBytes < FRUITFUL_SHARE * store.blockBytes;
    this.#keptBytes = this.wasInVain ? store.blockBytes : 0;
    this.#hand = this.#freedBytes = 0;
    return true;
  }

  #isHeld(): boolean {
    return this.#attempts.isHeld(this.cold.runs.get(this.store.keys.leaf, HOLD));
  }

  get #unusedBytes(): number {
    return this.store.heldBytes - this.store.blockBytes;
  }

  get #staleShare(): number {
    return this.#file.isFull ? STALE_SHARE_IF_FULL : STALE_SHARE;
  }

  get #staleBytes(): number {
    return this.cold.storedBytes - (1 + this.#staleShare) * (this.cold.bytes + this.store.blockBytes);
  }

  get needsTidying(): boolean {
    if (this.#tidied >= 0 || this.#staleBytes > 2 * this.#leftStaleBytes) return true;
    return this.store.keys.hasMarks && this.#unusedBytes > this.#leftBytes + this.#freeBytesMax;
  }

  get #freeBytesMax(): number {
    return FREE_SHARE * this.store.blockBytes + FREE_BYTES;
  }

  /** Takes one step. A pass moves the blocks out of the arena's last pages, and ends by returning those to the system. */
  tidy(): void {
    const { store, cold } = this;
    const wasShown = cold.window?.suspend();
    try {
      if (this.#tidied < 0) {
        this.#tidied = 0;
        this.#runShare = this.#staleShare / 2;
        cold.releaseBuffer();
        store.arena.closePages(Math.ceil(((1 + FREE_SHARE / 2) * store.blockBytes) / (4 * ARENA_PAGE_WORDS)));
      }
      for (let n = 0; n < LEAVES_PER_STEP && this.#tidied < store.count; n++) if (this.#tidyLeaf()) break;
      store.slots.shrink(store.count - cold.count);
      if (this.#tidied < store.count) return;
      store.arena.discardEmptyPages();
      this.#tidied = -1;
      this.#leftBytes = this.#unusedBytes > this.#freeBytesMax ? this.#unusedBytes : 0;
      this.#leftStaleBytes = Math.max(0, this.#staleBytes);
    } finally {
      if (wasShown === true) cold.window?.resume();
    }
  }

  /** Returns true if the leaf had a stale run. Its records then stay in memory, and are rewritten at their next eviction. */
  #tidyLeaf(): boolean {
    const { store, cold } = this;
    const { keys } = store;
    this.#tidied -= keys.seekLeaf(this.#tidied);
    const { leaf, leafPage: page, leafCount: count } = keys;
    const start = leaf & ARENA_PAGE_MASK;
    this.#tidied += count;
    let bytes = cold.runs.get(leaf, MARKED_BYTES);
    for (let at = start + 1; at <= start + count; at++) {
      const block = page[at];
      if (block < 0) continue;
      bytes += 4 * recordWords(store.page(block), block & ARENA_PAGE_MASK);
      if (store.arena.isClosed(block) && mayMove(store, block)) page[at] = store.relocate(block);
    }
    if (cold.runs.get(leaf, BYTES) <= (1 + this.#runShare) * bytes) return false;
    cold.load(leaf, page, start);
    cold.drop(leaf);
    keys.joinLeaf();
    return true;
  }
}
