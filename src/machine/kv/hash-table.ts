/**
 * Stores keys and values in flat memory: an open-addressing hash table that points to blocks in an arena
 * (machine/kv/block). Operations allocate nothing, except when the table doubles or the arena adds a page. A small
 * entry fits one cache line.
 *
 *   table  | hash, block | hash, block | …          block 0 = free slot, -1 = tombstone
 *
 * The blocks are also in ordered indexes, by key and by expiry. Overwriting a value in place changes no index.
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { fromWords, highWord } from '../../base/bits.ts';
import { PREFETCH_COMMANDS_MAX } from '../../base/limits.ts';
import { ARENA_PAGE_BITS, ARENA_PAGE_MASK, KvArena } from './arena.ts';
import {
  BLOCK_ALIGNMENT,
  BLOCK_HEADER_WORDS,
  blockWords,
  CLASS_MASK,
  classOf,
  classWords,
  EXPIRES,
  EXPIRY_WORDS,
  expiryWord,
  KEY_MASK,
  KEY_SHIFT,
  lastWord,
  REVISION_WORD,
  SIZES_WORD,
  VALUE_LENGTH_WORD,
} from './block.ts';
import { CopyOnWriteView, UNIT_WORDS } from './copy-on-write.ts';
import { OrderedIndex } from './ordered-index.ts';
import { SearchKey } from './search-key.ts';
import type { TouchedKeys } from './touched-keys.ts';

const TABLE_MIN = 1 << 12;
/**
 * The page size, as a power of two, that is passed to `CopyOnWriteView` for the hash table. It is so large that the
 * whole table counts as a single page.
 */
const TABLE_PAGE_BITS = 31;
/** The size of a CPU cache line in words. */
const LINE_WORDS = 16;
/**
 * An entry whose memory block has at most this many 32-bit words keeps that block when its value shrinks, instead of
 * moving to a smaller one.
 */
const SMALL_WORDS = 64;
const FREE = 0;
const REMOVED = -1;
/** The memory per entry of an ordered index, whose leaves are at least half full while it grows. */
const INDEX_ENTRY_BYTES = 8;

/**
 * Given the address of an entry's memory block, returns the index at which the entry's key starts in the array
 * `page(block)`.
 */
export const keyAt = (block: number): number => (block & ARENA_PAGE_MASK) + BLOCK_HEADER_WORDS;

export class KvHashTable {
  #table: Int32Array = new Int32Array(2 * TABLE_MIN);
  #mask = TABLE_MIN - 1;
  #used = 0;
  readonly #arena = new KvArena();
  /** The size of all entries' blocks, in units of BLOCK_ALIGNMENT words so that it stays a small integer. */
  #liveUnits = 0;
  readonly #pages = this.#arena.pages;
  readonly #touched = new Int32Array(PREFETCH_COMMANDS_MAX);
  /**
   * While a snapshot is being read, the view that preserves the hash table's contents as of the snapshot's start.
   * Otherwise undefined.
   */
  #frozen: CopyOnWriteView | undefined;
  readonly #sought = new SearchKey(this.#pages);
  /**
   * `keys` orders all entries by key. `expiries` orders the entries that have a TTL by expiry time, and then by key.
   */
  readonly keys = new OrderedIndex();
  readonly expiries = new OrderedIndex();
  /**
   * Indexes the keys that expire at a wall-clock date or together with a lease. Both cases are encoded as a negative
   * number in the entry's expiry field. The index is ordered by that number and then by key, so keys with dates come
   * first, followed by the keys of each lease.
   */
  readonly bound = new OrderedIndex();
  /**
   * The snapshot in progress, if any. It is notified before an entry changes or is removed, so that it can save the old
   * contents.
   */
  watcher: BlockWatcher | undefined;
  /** Set while changes are tracked. It is dropped if it outgrows its memory. */
  touchedKeys: TouchedKeys | undefined;
  /**
   * If true, the allocator may use block sizes between the powers of two, and may merge free blocks. It must stay false
   * while snapshots are raw memory dumps (format 2), which support neither.
   */
  isFine = false;
  count = 0;

  /** The memory of all blocks, including the free ones. */
  get heldBytes(): number {
    return 4 * this.#arena.end;
  }

  get memoryShare(): number {
    return this.#arena.share(BLOCK_ALIGNMENT * this.#liveUnits);
  }

  /** The memory in use: the blocks of all entries, the hash table and the ordered indexes. */
  get bytes(): number {
    const indexed = this.count + this.expiries.count + this.bound.count;
    return 4 * BLOCK_ALIGNMENT * this.#liveUnits + this.#table.byteLength + INDEX_ENTRY_BYTES * indexed;
  }

  /**
   * Returns the array (arena page) that contains the entry at address `block`. The entry starts at index `block &
   * ARENA_PAGE_MASK`.
   */
  page(block: number): Int32Array {
    return this.#pages[block >>> ARENA_PAGE_BITS] as Int32Array;
  }

  /** Hashes the `length` bytes that start at `words[at]`. Padding bytes in the last 32-bit word are ignored. */
  hash(words: Int32Array, at: number, length: number): number {
    let hash = length;
    const whole = length >> 2;
    for (let i = 0; i < whole; i++) hash = Math.imul(hash ^ words[at + i], 0x9e3779b1) ^ (hash >>> 15);
    const rest = length & 3;
    if (rest > 0) hash = Math.imul(hash ^ lastWord(words[at + whole], rest), 0x9e3779b1) ^ (hash >>> 15);
    hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
    return hash ^ (hash >>> 13);
  }

  /** Returns the address of the block that stores a key, or 0 if the key is absent. */
  find(words: Int32Array, at: number, length: number, hash: number): number {
    const table = this.#table;
    for (let slot = hash & this.#mask; ; slot = (slot + 1) & this.#mask) {
      const block = table[2 * slot + 1];
      if (block === FREE) return 0;
      if (block !== REMOVED && table[2 * slot] === hash && this.#hasKey(block, words, at, length)) return block;
    }
  }

  #hasKey(block: number, words: Int32Array, at: number, length: number): boolean {
    const own = this.page(block);
    const start = block & ARENA_PAGE_MASK;
    if (((own[start + SIZES_WORD] >>> KEY_SHIFT) & KEY_MASK) !== length) return false;
    const key = start + BLOCK_HEADER_WORDS;
    const whole = length >> 2;
    for (let i = 0; i < whole; i++) if (own[key + i] !== words[at + i]) return false;
    const rest = length & 3;
    return rest === 0 || own[key + whole] === lastWord(words[at + whole], rest);
  }

  /**
   * Prefetches the memory that `find` will read for these hashes. The loads in each loop are independent, so the CPU
   * overlaps cache misses that `find` would take one at a time.
   */
  touch(hashes: Int32Array, count: number): void {
    const table = this.#table;
    const mask = this.#mask;
    const pages = this.#pages;
    const blocks = this.#touched;
    for (let i = 0; i < count; i++) blocks[i] = table[2 * (hashes[i] & mask) + 1];
    let sum = 0;
    for (let i = 0; i < count; i++) {
      const block = blocks[i] > 0 ? blocks[i] : 0;
      const own = pages[block >>> ARENA_PAGE_BITS] as Int32Array;
      const start = block & ARENA_PAGE_MASK;
      const second = start + LINE_WORDS < own.length ? start + LINE_WORDS : start;
      sum ^= own[start] ^ own[second];
    }
    // Store the otherwise unused sum, so that the compiler cannot optimize away the prefetching loads.
    blocks[0] = sum;
  }

  /**
   * Inserts a new key with space for a value of `valueLength` bytes, and returns the address of the entry's memory
   * block.
   */
  insert(words: Int32Array, at: number, length: number, hash: number, valueLength: number): number {
    if (2 * (this.#used + 1) > this.#mask) this.#rehash();
    const block = this.#allocate(length, valueLength, 0);
    const own = this.page(block);
    const key = (block & ARENA_PAGE_MASK) + BLOCK_HEADER_WORDS;
    const whole = length >> 2;
    for (let i = 0; i < whole; i++) own[key + i] = words[at + i];
    if ((length & 3) > 0) own[key + whole] = lastWord(words[at + whole], length & 3);
    this.#link(hash, block);
    this.seekKey(words, at, length);
    this.keys.add(block);
    this.count += 1;
    this.#note(block);
    return block;
  }

  #note(block: number): void {
    if (this.touchedKeys?.add(this.page(block), keyAt(block), this.keyLength(block)) === false)
      this.touchedKeys = undefined;
  }

  /**
   * Moves the cursor of the `keys` index to the first key at or after the key in `words[at]`. Returns true on an exact
   * match.
   */
  seekKey(words: Int32Array, at: number, length: number): boolean {
    return this.keys.seek(this.#sought.key(words, at, length));
  }

  /**
   * Given the address of an entry's memory block, returns the index at which the entry's value starts in the array
   * `page(block)`.
   */
  valueAt(block: number): number {
    return (block & ARENA_PAGE_MASK) + BLOCK_HEADER_WORDS + ((this.keyLength(block) + 3) >> 2);
  }

  #word(block: number, word: number): number {
    return this.page(block)[(block & ARENA_PAGE_MASK) + word];
  }

  keyLength(block: number): number {
    return (this.#word(block, SIZES_WORD) >>> KEY_SHIFT) & KEY_MASK;
  }

  valueLength(block: number): number {
    return this.#word(block, VALUE_LENGTH_WORD);
  }

  revision(block: number): number {
    return fromWords(this.#word(block, REVISION_WORD), this.#word(block, REVISION_WORD + 1));
  }

  /**
   * Sets a block's revision. The caller must have called `insert` or `resize` for this change, so that a snapshot in
   * progress has already copied the old contents.
   */
  setRevision(block: number, revision: number): void {
    const own = this.page(block);
    const at = (block & ARENA_PAGE_MASK) + REVISION_WORD;
    own[at] = revision;
    own[at + 1] = highWord(revision);
  }

  /**
   * Returns an entry's expiry field. It is 0 if the key never expires, a positive log time for a TTL, or a negative
   * number that encodes a lease id or a wall-clock date.
   */
  expiry(block: number): number {
    const sizes = this.#word(block, SIZES_WORD);
    if ((sizes & EXPIRES) === 0) return 0;
    const at = expiryWord(sizes);
    return fromWords(this.#word(block, at), this.#word(block, at + 1));
  }

  /**
   * Sets an entry's expiry, or removes the expiry if `timeMs` is 0. Returns the entry's address, which changes if the
   * entry had to move to a larger block.
   */
  setExpiry(block: number, hash: number, timeMs: number): number {
    this.watcher?.beforeChange(block);
    const before = this.expiry(block);
    if (before === timeMs) return block;
    this.#note(block);
    if (before !== 0) this.#dropExpiry(block, before);
    if (timeMs === 0) {
      this.#keep(block);
      const sizes = this.#word(block, SIZES_WORD);
      this.page(block)[(block & ARENA_PAGE_MASK) + SIZES_WORD] = sizes & ~EXPIRES;
      return block;
    }
    const room = this.#withRoom(block, hash, this.valueLength(block), EXPIRY_WORDS);
    this.#keep(room);
    const own = this.page(room);
    const start = room & ARENA_PAGE_MASK;
    own[start + SIZES_WORD] = own[start + SIZES_WORD] | EXPIRES;
    const at = start + expiryWord(own[start + SIZES_WORD]);
    own[at] = timeMs;
    own[at + 1] = highWord(timeMs);
    const index = timeMs > 0 ? this.expiries : this.bound;
    index.seek(this.#sought.expiring(room, timeMs));
    index.add(room);
    return room;
  }

  #dropExpiry(block: number, expiry: number): void {
    const index = expiry > 0 ? this.expiries : this.bound;
    const isFound = index.seek(this.#sought.expiring(block, expiry));
    assert(isFound, 'a block with an expiry must be in the expiry index');
    index.drop();
  }

  /**
   * Returns the address of the first entry whose expiry field equals `expiry`, or 0 if there is none. `expiry` is a
   * negative number that encodes a lease id or a wall-clock date.
   */
  firstBound(expiry: number): number {
    this.bound.seek(this.#sought.beforeExpiry(expiry));
    const block = this.bound.block;
    return block !== 0 && this.expiry(block) === expiry ? block : 0;
  }

  /**
   * Sets an entry's value length before the caller overwrites the value. Returns the entry's address, which changes if
   * the entry had to move to a block of another size.
   */
  resize(block: number, hash: number, valueLength: number): number {
    this.watcher?.beforeChange(block);
    this.#note(block);
    const expires = (this.#word(block, SIZES_WORD) & EXPIRES) !== 0;
    const room = this.#withRoom(block, hash, valueLength, expires ? EXPIRY_WORDS : 0);
    this.#keep(room);
    this.page(room)[(room & ARENA_PAGE_MASK) + VALUE_LENGTH_WORD] = valueLength;
    return room;
  }

  /**
   * Must be called before an entry's memory block changes, so that a snapshot in progress can save the old contents.
   */
  #keep(block: number): void {
    this.#arena.keep(block, classWords(this.#word(block, SIZES_WORD) & CLASS_MASK));
  }

  /**
   * Returns a block of a suitable size for the new value. This is normally `block` itself. The entry moves to a new
   * block if the old one is too small or, when `isFine` is set, would be less than half used.
   */
  #withRoom(block: number, hash: number, valueLength: number, extraWords: number): number {
    const sizes = this.#word(block, SIZES_WORD);
    const keyLength = (sizes >>> KEY_SHIFT) & KEY_MASK;
    const need = blockWords(keyLength, valueLength) + extraWords;
    const size = classWords(sizes & CLASS_MASK);
    if (need <= size && (size <= SMALL_WORDS || 2 * need >= size || !this.isFine)) return block;
    const expiry = this.expiry(block);
    if (expiry !== 0) this.#dropExpiry(block, expiry);
    const moved = this.#allocate(keyLength, valueLength, extraWords);
    const kept = blockWords(keyLength, Math.min(valueLength, this.valueLength(block)));
    const from = this.page(block);
    const to = this.page(moved);
    const start = block & ARENA_PAGE_MASK;
    const target = moved & ARENA_PAGE_MASK;
    for (let i = REVISION_WORD; i < kept; i++) to[target + i] = from[start + i];
    this.#setSlot(this.#slotOf(hash, block), hash, moved);
    const isFound = this.keys.seek(this.#sought.block(moved));
    assert(isFound, 'a block must be in the ordered index');
    this.keys.replace(moved);
    this.#release(block);
    return expiry === 0 ? moved : this.setExpiry(moved, hash, expiry);
  }

  remove(block: number, hash: number): void {
    this.watcher?.beforeChange(block);
    this.#note(block);
    const expiry = this.expiry(block);
    if (expiry !== 0) this.#dropExpiry(block, expiry);
    const isFound = this.keys.seek(this.#sought.block(block));
    assert(isFound, 'a block must be in the ordered index');
    this.keys.drop();
    this.#setSlot(this.#slotOf(hash, block), hash, REMOVED);
    this.#release(block);
    this.count -= 1;
  }

  #release(block: number): void {
    this.#liveUnits -= this.#unitsOf(block);
    this.#arena.release(block, this.#word(block, SIZES_WORD) & CLASS_MASK);
  }

  #unitsOf(block: number): number {
    return classWords(this.#word(block, SIZES_WORD) & CLASS_MASK) / BLOCK_ALIGNMENT;
  }

  #slotOf(hash: number, block: number): number {
    let slot = hash & this.#mask;
    while (this.#table[2 * slot + 1] !== block) slot = (slot + 1) & this.#mask;
    return slot;
  }

  #setSlot(slot: number, hash: number, block: number): void {
    if (this.#frozen !== undefined) this.#frozen.keep(this.#table, 2 * slot, 2);
    this.#table[2 * slot] = hash;
    this.#table[2 * slot + 1] = block;
  }

  #link(hash: number, block: number): void {
    let slot = hash & this.#mask;
    while (this.#table[2 * slot + 1] > 0) slot = (slot + 1) & this.#mask;
    if (this.#table[2 * slot + 1] === FREE) this.#used += 1;
    this.#setSlot(slot, hash, block);
  }

  /**
   * Rebuilds the hash table without tombstones, doubling its size if needed. A snapshot in progress keeps reading the
   * old array, which is not modified.
   */
  #rehash(): void {
    const old = this.#table;
    const slots = 4 * this.count > this.#mask ? 2 * (this.#mask + 1) : this.#mask + 1;
    this.#table = new Int32Array(2 * slots);
    this.#mask = slots - 1;
    this.#used = 0;
    for (let slot = 0; slot < old.length; slot += 2) {
      if (old[slot + 1] > 0) this.#link(old[slot], old[slot + 1]);
    }
  }

  #allocate(keyLength: number, valueLength: number, extraWords: number): number {
    const need = blockWords(keyLength, valueLength) + extraWords;
    const sizeClass = classOf(need, this.isFine);
    const block = this.#arena.allocate(sizeClass, this.isFine);
    const own = this.page(block);
    const start = block & ARENA_PAGE_MASK;
    own[start + SIZES_WORD] = sizeClass | (keyLength << KEY_SHIFT);
    own[start + VALUE_LENGTH_WORD] = valueLength;
    this.#liveUnits += this.#unitsOf(block);
    return block;
  }

  // --- snapshots ----------------------------------------------------------------------------------------------------

  /** Starts a copy-on-write view of the whole store and abandons any earlier view. */
  freeze(): KvView {
    const unit = new Int32Array(UNIT_WORDS); // reason: snapshots are not on the hot path
    const arena = this.#arena.freeze(unit);
    const table = new CopyOnWriteView([this.#table], TABLE_PAGE_BITS, this.#table.length, unit);
    this.#frozen = table;
    const header = Int32Array.of(this.#mask, this.#used, this.#arena.end, this.count);
    return { header, free: this.#arena.freeBlocks(), table, arena, unit }; // reason: snapshots are not on the hot path
  }

  /** The number of 64-byte memory lines whose old contents are saved for the snapshot in progress. */
  get linesKept(): number {
    return this.#frozen === undefined ? 0 : this.#frozen.kept + this.#arena.linesKept;
  }

  /** Stops copy-on-write tracking for a snapshot's `view`, unless a newer snapshot has already replaced that view. */
  thaw(view: KvView): void {
    if (this.#frozen !== view.table) return;
    this.#frozen = undefined;
    this.#arena.thaw();
  }

  /**
   * Empties the store before a raw memory dump (snapshot format 2) is loaded. Returns how many 32-bit words the caller
   * must then pass to `fillTable` and to `fillArena`.
   */
  clear(header: Int32Array, free: Int32Array): { tableWords: number; arenaWords: number } {
    const [mask, used, end, count] = header as unknown as [number, number, number, number];
    assert(
      mask >= TABLE_MIN - 1 && (mask & (mask + 1)) === 0 && end >= 0,
      'the snapshot image must have a valid table header',
    );
    this.#mask = mask;
    this.#used = used;
    this.count = count;
    this.#liveUnits = 0;
    this.#table = new Int32Array(2 * (mask + 1));
    this.#frozen = undefined;
    this.keys.clear();
    this.expiries.clear();
    this.bound.clear();
    this.#arena.clear(free);
    return { tableWords: this.#table.length, arenaWords: end }; // reason: snapshots are not on the hot path
  }

  fillTable(at: number, words: Int32Array): void {
    this.#table.set(words, at);
  }

  fillArena(at: number, words: Int32Array): void {
    this.#arena.fill(at, words);
  }

  /**
   * Rebuilds the ordered indexes step by step after a memory dump is loaded. Each call indexes the entries of `count`
   * hash table slots, starting at `slot`. Returns true if slots remain.
   */
  sort(slot: number, count: number): boolean {
    const end = slot + count < this.#mask + 1 ? slot + count : this.#mask + 1;
    for (let i = slot; i < end; i++) {
      const block = this.#table[2 * i + 1];
      if (block <= 0) continue;
      this.#liveUnits += this.#unitsOf(block);
      this.keys.seek(this.#sought.block(block));
      this.keys.add(block);
      const expiry = this.expiry(block);
      if (expiry === 0) continue;
      this.expiries.seek(this.#sought.expiring(block, expiry));
      this.expiries.add(block);
    }
    return end <= this.#mask;
  }
}

/**
 * Implemented by a snapshot that reads the store in key order. It is notified before an entry changes, so that it can
 * save the old contents.
 */
export interface BlockWatcher {
  beforeChange(block: number): void;
}

/**
 * A point-in-time view of a store. Each `read` of `table` or `arena` copies the next piece of memory into the buffer
 * `unit`.
 */
export interface KvView {
  readonly header: Int32Array;
  readonly free: Int32Array;
  readonly table: CopyOnWriteView;
  readonly arena: CopyOnWriteView;
  readonly unit: Int32Array;
}
