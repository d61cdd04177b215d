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

const TABLE_MIN = 1 << 12;
/** A copy-on-write view treats the table as one page with this many address bits. */
const TABLE_PAGE_BITS = 31;
/** The size of a CPU cache line in words. */
const LINE_WORDS = 16;
/** A block of up to this many words is kept when its value shrinks, instead of being replaced by a smaller block. */
const SMALL_WORDS = 64;
const FREE = 0;
const REMOVED = -1;

/** Returns the word index, within the block's page, at which the block's key starts. */
export const keyAt = (block: number): number => (block & ARENA_PAGE_MASK) + BLOCK_HEADER_WORDS;

export class KvHashTable {
  #table: Int32Array = new Int32Array(2 * TABLE_MIN);
  #mask = TABLE_MIN - 1;
  #used = 0;
  readonly #arena = new KvArena();
  readonly #pages = this.#arena.pages;
  readonly #touched = new Int32Array(PREFETCH_COMMANDS_MAX);
  /** The copy-on-write view of a snapshot in progress. */
  #frozen: CopyOnWriteView | undefined;
  readonly #sought = new SearchKey(this.#pages);
  /** `keys` orders all blocks by key. `expiries` orders those with a TTL by expiry, then key. */
  readonly keys = new OrderedIndex();
  readonly expiries = new OrderedIndex();
  /**
   * Indexes the keys that expire at a calendar date or with a lease, both of which are stored as a negative expiry. The
   * order is by expiry and then key, so dates come first, followed by the keys of each lease.
   */
  readonly bound = new OrderedIndex();
  /** The snapshot in progress, if any, which is notified before a block changes or is removed. */
  watcher: BlockWatcher | undefined;
  /**
   * Enables size classes between the powers of two and the merging of free blocks. Snapshots in format 2 support
   * neither.
   */
  isFine = false;
  count = 0;

  get memoryShare(): number {
    return this.#arena.share;
  }

  /** The page that contains a block, which starts at word `block & ARENA_PAGE_MASK`. */
  page(block: number): Int32Array {
    return this.#pages[block >>> ARENA_PAGE_BITS] as Int32Array;
  }

  /** Hashes the `length` bytes at word `at`, ignoring the padding of the last word. */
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
    // Without this store a compiler may drop the loads.
    blocks[0] = sum;
  }

  /** Creates and returns the block of a new key, with space for `valueLength` bytes. */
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
    return block;
  }

  /** Moves the cursor of `keys` to the first key at or after this one. Returns true on an exact match. */
  seekKey(words: Int32Array, at: number, length: number): boolean {
    return this.keys.seek(this.#sought.key(words, at, length));
  }

  /** Returns the word index, within the block's page, at which the block's value starts. */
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

  /** The stored expiry: a log time, 0 for none, or a negative number for a lease or a calendar date. */
  expiry(block: number): number {
    const sizes = this.#word(block, SIZES_WORD);
    if ((sizes & EXPIRES) === 0) return 0;
    const at = expiryWord(sizes);
    return fromWords(this.#word(block, at), this.#word(block, at + 1));
  }

  /** Sets the expiry, or removes it if `timeMs` is 0. Returns the block, which may have moved. */
  setExpiry(block: number, hash: number, timeMs: number): number {
    this.watcher?.beforeChange(block);
    const before = this.expiry(block);
    if (before === timeMs) return block;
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
    assert(isFound, 'a block with an expiry is in the expiry index');
    index.drop();
  }

  /**
   * Returns the first block whose stored expiry equals `expiry`, a negative number that identifies a lease or a date,
   * or 0 if there is none.
   */
  firstBound(expiry: number): number {
    this.bound.seek(this.#sought.beforeExpiry(expiry));
    const block = this.bound.block;
    return block !== 0 && this.expiry(block) === expiry ? block : 0;
  }

  /** Sets the value length and prepares the block for writing. Returns the block, which may have moved. */
  resize(block: number, hash: number, valueLength: number): number {
    this.watcher?.beforeChange(block);
    const expires = (this.#word(block, SIZES_WORD) & EXPIRES) !== 0;
    const room = this.#withRoom(block, hash, valueLength, expires ? EXPIRY_WORDS : 0);
    this.#keep(room);
    this.page(room)[(room & ARENA_PAGE_MASK) + VALUE_LENGTH_WORD] = valueLength;
    return room;
  }

  /** Lets a snapshot copy the block before it changes. */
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
    assert(isFound, 'a block stands in the order of keys');
    this.keys.replace(moved);
    this.#arena.release(block, sizes & CLASS_MASK);
    return expiry === 0 ? moved : this.setExpiry(moved, hash, expiry);
  }

  remove(block: number, hash: number): void {
    this.watcher?.beforeChange(block);
    const expiry = this.expiry(block);
    if (expiry !== 0) this.#dropExpiry(block, expiry);
    const isFound = this.keys.seek(this.#sought.block(block));
    assert(isFound, 'a block stands in the order of keys');
    this.keys.drop();
    this.#setSlot(this.#slotOf(hash, block), hash, REMOVED);
    this.#arena.release(block, this.#word(block, SIZES_WORD) & CLASS_MASK);
    this.count -= 1;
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

  /** Rebuilds the table without tombstones, doubling it if needed. A view of the old table stays valid. */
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
    return { header, free: this.#arena.freeBlocks(), table, arena, unit }; // reason: as above
  }

  /** The number of 64-byte lines that the current view has copied. */
  get linesKept(): number {
    return this.#frozen === undefined ? 0 : this.#frozen.kept + this.#arena.linesKept;
  }

  /** Ends a view, unless a newer one has replaced it. */
  thaw(view: KvView): void {
    if (this.#frozen !== view.table) return;
    this.#frozen = undefined;
    this.#arena.thaw();
  }

  /**
   * Empties the store before a snapshot in format 2 is loaded. Returns how many words `fillTable` and `fillArena` must
   * then load.
   */
  clear(header: Int32Array, free: Int32Array): { tableWords: number; arenaWords: number } {
    const [mask, used, end, count] = header as unknown as [number, number, number, number];
    assert(mask >= TABLE_MIN - 1 && (mask & (mask + 1)) === 0 && end >= 0, 'the image has a header');
    this.#mask = mask;
    this.#used = used;
    this.count = count;
    this.#table = new Int32Array(2 * (mask + 1));
    this.#frozen = undefined;
    this.keys.clear();
    this.expiries.clear();
    this.bound.clear();
    this.#arena.clear(free);
    return { tableWords: this.#table.length, arenaWords: end }; // reason: as above
  }

  fillTable(at: number, words: Int32Array): void {
    this.#table.set(words, at);
  }

  fillArena(at: number, words: Int32Array): void {
    this.#arena.fill(at, words);
  }

  /**
   * After a snapshot is loaded, adds the blocks in `count` hash table slots, starting at `slot`, to the ordered
   * indexes. Returns false once the last slot is done.
   */
  sort(slot: number, count: number): boolean {
    const end = slot + count < this.#mask + 1 ? slot + count : this.#mask + 1;
    for (let i = slot; i < end; i++) {
      const block = this.#table[2 * i + 1];
      if (block <= 0) continue;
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

/** Implemented by a snapshot that reads in key order and needs the old contents of blocks. */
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
