/**
 * Tracks which of a group's WAL records are durable. The Paxos core identifies each record by a consecutive sequence
 * number, and this class maps that number to the WAL position at which the record ends.
 *
 *   sequences   … durable │ q+1 q+2 … last │      ends[q & mask] = position that must be durable for q
 * @hot
 */
import { assert } from '../../base/assert.ts';
import type { LogPosition, Sequence } from '../../base/types.ts';

const CAPACITY_FIRST = 8;

export class PersistTracker {
  readonly #limit: number;
  /**
   * The WAL position at which each pending record ends. The array starts small and doubles up to the limit, because
   * most groups never have many records in flight.
   */
  #ends: Float64Array;
  #mask: number;
  #durable: Sequence;
  #last: Sequence;

  /**
   * `limit` is the maximum number of records that may await durability, and must be a power of two. `first` is the
   * sequence number of the last record that recovery found.
   */
  constructor(limit: number, first: Sequence) {
    this.#limit = limit;
    this.#ends = new Float64Array(Math.min(limit, CAPACITY_FIRST));
    this.#mask = this.#ends.length - 1;
    this.#durable = first;
    this.#last = first;
  }

  get durable(): Sequence {
    return this.#durable;
  }

  /** Returns true if `count` more records can be tracked without exceeding the limit. */
  hasRoom(count: number): boolean {
    return this.#last - this.#durable + count <= this.#limit;
  }

  /**
   * Notes that the WAL record with number `sequence` ends at WAL position `end`. Sequence numbers must be consecutive.
   */
  record(sequence: Sequence, end: LogPosition): void {
    assert(sequence === this.#last + 1, 'persist sequences must be recorded in order');
    assert(this.hasRoom(1), 'the persist tracker must have space for another sequence');
    if (this.#last - this.#durable === this.#ends.length) this.#grow();
    this.#ends[sequence & this.#mask] = end;
    this.#last = sequence;
  }

  #grow(): void {
    const ends = new Float64Array(2 * this.#ends.length);
    for (let q = this.#durable + 1; q <= this.#last; q++) ends[q & (ends.length - 1)] = this.#ends[q & this.#mask];
    this.#ends = ends;
    this.#mask = ends.length - 1;
  }

  /**
   * Notes that the WAL is durable below `position`. Returns true if this makes any more of the group's records durable.
   */
  advance(position: LogPosition): boolean {
    const before = this.#durable;
    let durable = before;
    while (durable < this.#last && this.#ends[(durable + 1) & this.#mask] <= position) durable += 1;
    this.#durable = durable;
    return durable > before;
  }
}
