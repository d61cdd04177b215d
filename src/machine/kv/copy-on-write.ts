/**
 * A point-in-time view of memory, which a snapshot reads in pieces of 256 KiB (units) while the memory keeps changing.
 * Each 64-byte line that has not been read yet is copied before its first change. Reading a unit substitutes these
 * copies for the changed lines, and frees the copies.
 *
 *   words   | read: may change freely | unread: keep(line) before its first change |
 *           0                      cursor                                         end
 *   kept    line ─▶ line ─▶ …   one list per unit, in reusable slabs
 *
 * The initial cost is one bit per line (1/512 of the memory). Each line that is overwritten before it is read costs 72
 * bytes more.
 * @hot
 */
import { assert } from '../../base/assert.ts';

/**
 * Memory is copied in lines of 2^LINE_BITS words (64 bytes), the size of a CPU cache line and of the smallest arena
 * block.
 */
const LINE_BITS = 4;
const LINE_WORDS = 1 << LINE_BITS;
/** The number of words that one `read` copies, called a unit. Copying a unit takes about 30 us. */
export const UNIT_WORDS = 1 << 16;
/**
 * The saved copies of 64-byte memory lines are stored in arrays called slabs, each of which holds 2^SLAB_BITS copies.
 */
const SLAB_BITS = 12;
const SLAB_LINES = 1 << SLAB_BITS;
const NONE = -1;

export class CopyOnWriteView {
  readonly #pages: readonly Int32Array[];
  readonly #pageBits: number;
  readonly #end: number;
  /** One bit for each 64-byte line of memory, set once the line's original contents have been saved. */
  readonly #isKept: Int32Array;
  /** For each UNIT_WORDS-sized piece of memory, the head of a linked list of the saved copies of its 64-byte lines. */
  readonly #heads: Int32Array;
  readonly #unit: Int32Array;
  #cursor = 0;
  #slabs: Int32Array[] = [];
  /**
   * For each saved 64-byte line, `#links` holds the next entry of its linked list, and `#addresses` holds the address
   * that the line was copied from.
   */
  #links: Int32Array[] = [];
  #addresses: Int32Array[] = [];
  #free = NONE;
  /**
   * The current number (`kept`) and the peak number (`keptMost`) of 64-byte memory lines whose original contents are
   * saved.
   */
  kept = 0;
  keptMost = 0;

  /**
   * Creates a view of the addresses [0, end) in `pages`, each of which has 2^pageBits words. `unit` is the output
   * buffer that `read` fills.
   */
  constructor(pages: readonly Int32Array[], pageBits: number, end: number, unit: Int32Array) {
    assert(
      unit.length === UNIT_WORDS && end % LINE_WORDS === 0,
      'a view must cover whole lines, and its buffer must hold exactly one unit',
    );
    this.#pages = pages;
    this.#pageBits = pageBits;
    this.#end = end;
    this.#unit = unit;
    this.#isKept = new Int32Array(Math.ceil(end / LINE_WORDS / 32));
    this.#heads = new Int32Array(Math.ceil(end / UNIT_WORDS)).fill(NONE);
  }

  get isRead(): boolean {
    return this.#cursor >= this.#end;
  }

  /**
   * Must be called before `count` words at address `from` in `page` change, to save their old contents. It does nothing
   * if `page` is not one of the view's arrays, as when the owner has since moved its data to a larger array.
   */
  keep(page: Int32Array, from: number, count: number): void {
    const end = from + count < this.#end ? from + count : this.#end;
    if (end <= this.#cursor || this.#pages[from >>> this.#pageBits] !== page) return;
    const mask = this.#pageBits < 31 ? (1 << this.#pageBits) - 1 : -1;
    const first = from < this.#cursor ? this.#cursor : from & -LINE_WORDS;
    for (let at = first; at < end; at += LINE_WORDS) {
      const line = at >>> LINE_BITS;
      const bit = 1 << (line & 31);
      if ((this.#isKept[line >>> 5] & bit) !== 0) continue;
      this.#isKept[line >>> 5] = this.#isKept[line >>> 5] | bit;
      this.#copy(page, at & mask, at);
    }
  }

  #copy(page: Int32Array, from: number, place: number): void {
    if (this.#free === NONE) this.#grow();
    const id = this.#free;
    const links = this.#links[id >> SLAB_BITS] as Int32Array;
    const places = this.#addresses[id >> SLAB_BITS] as Int32Array;
    const slab = this.#slabs[id >> SLAB_BITS] as Int32Array;
    const index = id & (SLAB_LINES - 1);
    const unit = Math.floor(place / UNIT_WORDS);
    this.#free = links[index];
    links[index] = this.#heads[unit];
    this.#heads[unit] = id;
    places[index] = place;
    const to = index << LINE_BITS;
    for (let i = 0; i < LINE_WORDS; i++) slab[to + i] = page[from + i];
    this.kept += 1;
    if (this.kept > this.keptMost) this.keptMost = this.kept;
  }

  /** Allocates storage for another SLAB_LINES saved memory lines, and adds it to the free list. */
  #grow(): void {
    const base = this.#slabs.length << SLAB_BITS;
    const links = new Int32Array(SLAB_LINES);
    for (let i = 0; i < SLAB_LINES; i++) links[i] = i + 1 < SLAB_LINES ? base + i + 1 : NONE;
    // reason: one allocation holds thousands of saved lines, and happens only while a snapshot is read
    this.#links.push(links);
    this.#addresses.push(new Int32Array(SLAB_LINES)); // reason: allocated only while a snapshot is read
    this.#slabs.push(new Int32Array(SLAB_LINES << LINE_BITS)); // reason: allocated only while a snapshot is read
    this.#free = base;
  }

  /**
   * Copies the next piece of memory, as it was when the view began, into the output buffer. Returns the piece's length
   * in 32-bit words.
   */
  read(): number {
    const from = this.#cursor;
    assert(from < this.#end, 'a read must start before the end of the view');
    const count = this.#end - from < UNIT_WORDS ? this.#end - from : UNIT_WORDS;
    const page = this.#pages[from >>> this.#pageBits] as Int32Array;
    const start = this.#pageBits < 31 ? from & ((1 << this.#pageBits) - 1) : from;
    this.#unit.set(page.subarray(start, start + count)); // reason: runs once per 256 KiB of a snapshot
    this.#restore(from);
    this.#cursor = from + count;
    return count;
  }

  /**
   * Undoes later changes in the output buffer, which holds the piece of memory at address `from`: it writes the saved
   * original lines over the buffer, and then frees them.
   */
  #restore(from: number): void {
    const unit = from / UNIT_WORDS;
    let id = this.#heads[unit];
    while (id !== NONE) {
      const links = this.#links[id >> SLAB_BITS] as Int32Array;
      const slab = this.#slabs[id >> SLAB_BITS] as Int32Array;
      const index = id & (SLAB_LINES - 1);
      const to = (this.#addresses[id >> SLAB_BITS] as Int32Array)[index] - from;
      for (let i = 0; i < LINE_WORDS; i++) this.#unit[to + i] = slab[(index << LINE_BITS) + i];
      const next = links[index];
      links[index] = this.#free;
      this.#free = id;
      id = next;
      this.kept -= 1;
    }
    this.#heads[unit] = NONE;
  }
}
