/**
 * Maps each slot to the WAL position of its value. It takes 8 bytes per stored slot, in chunks that are added as the
 * log grows and dropped as it is truncated (S23). Slots that were truncated or never stored take no memory.
 *
 *   slot ─▶ chunk number ── minus #first ─▶ #chunks ─▶ position
 * @hot
 */
import { assert } from '../../base/assert.ts';
import type { LogPosition, Slot } from '../../base/types.ts';

const CHUNK_BITS = 12;
const CHUNK_SLOTS = 1 << CHUNK_BITS;

export class SlotIndex {
  readonly #chunks: (Float64Array | undefined)[] = [];
  /** The chunk number (slot divided by CHUNK_SLOTS) of `#chunks[0]`. */
  #first = 0;

  /** Records that the slot's current value is stored at `position` of the WAL. */
  set(slot: Slot, position: LogPosition): void {
    assert(position > 0, 'a record cannot be at position 0, which holds a segment header');
    this.#chunk(Math.floor(slot / CHUNK_SLOTS))[slot & (CHUNK_SLOTS - 1)] = position;
  }

  /** Returns the WAL position of the slot's value, or 0 if no value is stored for the slot. */
  get(slot: Slot): LogPosition {
    const chunk = this.#chunks[Math.floor(slot / CHUNK_SLOTS) - this.#first];
    return chunk === undefined ? 0 : (chunk[slot & (CHUNK_SLOTS - 1)] as LogPosition);
  }

  /** Frees the chunks of the index that contain only slots lower than `below`. */
  forget(below: Slot): void {
    const gone = Math.floor(below / CHUNK_SLOTS) - this.#first;
    if (gone <= 0) return;
    this.#chunks.splice(0, gone);
    this.#first += gone;
  }

  /** Removes the entries of all slots from `from` on. */
  cut(from: Slot): void {
    const number = Math.floor(from / CHUNK_SLOTS) - this.#first;
    if (number >= this.#chunks.length) return;
    this.#chunks.length = number < 0 ? 0 : number + 1;
    this.#chunks[number]?.fill(0, from & (CHUNK_SLOTS - 1));
  }

  /** Returns true if the WAL has a value for every slot in [first, end). */
  holds(first: Slot, end: Slot): boolean {
    for (let slot = first; slot < end; slot++) if (this.get(slot) === 0) return false;
    return true;
  }

  /**
   * Returns the lowest slot `start`, at least `first`, such that the WAL has a value for every slot in [start, end).
   */
  startOf(first: Slot, end: Slot): Slot {
    let start = end;
    while (start > first && this.get(start - 1) > 0) start -= 1;
    return start;
  }

  /**
   * Returns the lowest WAL position among the values of the slots in [first, end), or Infinity if there is none. As a
   * side effect, it frees the index's memory for slots below `first`.
   */
  oldest(first: Slot, end: Slot): LogPosition {
    this.forget(first);
    let oldest = Number.POSITIVE_INFINITY;
    for (let slot = first; slot < end; slot++) {
      const position = this.get(slot);
      if (position > 0 && position < oldest) oldest = position;
    }
    return oldest;
  }

  #chunk(number: number): Float64Array {
    const known = this.#chunks[number - this.#first];
    return known === undefined ? this.#grow(number) : known;
  }

  #grow(number: number): Float64Array {
    if (this.#chunks.length === 0) this.#first = number;
    for (; number < this.#first; this.#first--) this.#chunks.unshift(undefined);
    while (this.#chunks.length <= number - this.#first) this.#chunks.push(undefined);
    const chunk = new Float64Array(CHUNK_SLOTS);
    this.#chunks[number - this.#first] = chunk;
    return chunk;
  }
}
