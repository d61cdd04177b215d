/**
 * Records the clients' operations on one group, and checks that they are linearizable. Each reply carries its `place`,
 * the position in the group's command order. The history is linearizable if that order respects real time and every
 * result is correct at its position. All keys of a group share the order, so this is stronger than a check per key.
 * Each key's history is also checked separately, without using the reported positions.
 */

import { judgeUniqueWrites, type RegisterOperation } from './linearizability.ts';

export interface Operation {
  isRead: boolean;
  key: number;
  /** The value that was written or read. */
  value: number;
  invokedAt: number;
  respondedAt: number;
  /**
   * For a write, its position in the group's command order, from 1. For a read, the number of commands applied before
   * it.
   */
  place: number;
}

export class History {
  readonly operations: Operation[] = [];
  /**
   * Parallel ascending arrays: the time of each response, and the highest position in the command order that had been
   * reported by then.
   */
  readonly #frontierTime: number[] = [];
  readonly #frontierPlace: number[] = [];
  readonly #writes = new Map<number, Operation>();
  readonly #weak: Operation[] = [];
  violation = '';
  /** Writes that never got a response. */
  pending: (RegisterOperation & { key: number })[] = [];
  reads = 0;
  /** The number of keys that were checked for linearizability without using the reported positions. */
  judgements = 0;

  /** Records a completed operation. Operations must be added in the order of their responses. */
  add(operation: Operation): void {
    this.operations.push(operation);
    const floor = this.#frontierBefore(operation.invokedAt);
    if (operation.place < floor) {
      this.violation ||= `stale ${operation.isRead ? 'read' : 'write'} of key ${operation.key}: place ${operation.place}, but ${floor} was answered before it was asked`;
    }
    if (operation.isRead) this.reads += 1;
    else this.#addWrite(operation);
    const last = this.#frontierPlace.at(-1) ?? 0;
    this.#frontierTime.push(operation.respondedAt);
    this.#frontierPlace.push(Math.max(last, operation.place));
  }

  /** Records a read that is allowed to be stale. Only its value at its reported position is checked. */
  addWeak(operation: Operation): void {
    this.#weak.push(operation);
    this.reads += 1;
  }

  #addWrite(operation: Operation): void {
    const other = this.#writes.get(operation.place);
    if (other !== undefined) this.violation ||= `two commands were answered with place ${operation.place}`;
    this.#writes.set(operation.place, operation);
  }

  /** Returns the highest position in the command order that was reported strictly before `time`. */
  #frontierBefore(time: number): number {
    let low = 0;
    let high = this.#frontierTime.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#frontierTime[middle] < time) low = middle + 1;
      else high = middle;
    }
    return low === 0 ? 0 : this.#frontierPlace[low - 1];
  }

  /**
   * Runs the final checks, and returns a violation or ''. Each read must return the newest write at or below its
   * position, unless an unacknowledged write may lie between them.
   */
  judge(): string {
    if (this.violation !== '') return this.violation;
    const places = [...this.#writes.keys()].sort((a, b) => a - b);
    const strict = this.operations.filter((operation) => operation.isRead);
    const reads = [...strict, ...this.#weak].sort((a, b) => a.place - b.place);
    const registers = new Map<number, { value: number; place: number }>();
    const unknownBelow = this.#unknownPlaces(places, reads.at(-1)?.place ?? 0);
    let next = 0;
    for (const read of reads) {
      while (next < places.length && places[next] <= read.place) {
        const write = this.#writes.get(places[next]) as Operation;
        registers.set(write.key, { value: write.value, place: write.place });
        next += 1;
      }
      const known = registers.get(read.key) ?? { value: 0, place: 0 };
      const isCertain = !unknownBelow.some((place) => place > known.place && place <= read.place);
      if (isCertain && known.value !== read.value) {
        return `read of key ${read.key} at place ${read.place} gave ${read.value}, the order says ${known.value}`;
      }
    }
    return this.#judgeKeys();
  }

  /**
   * Checks that each key's history is linearizable, using only values and times. An unacknowledged write may or may not
   * have taken effect.
   */
  #judgeKeys(): string {
    const keys = new Map<number, RegisterOperation[]>();
    for (const operation of [...this.operations, ...this.pending]) {
      const known = keys.get(operation.key);
      if (known === undefined) keys.set(operation.key, [operation]);
      else known.push(operation);
    }
    for (const [key, operations] of keys) {
      this.judgements += 1;
      if (judgeUniqueWrites(operations) === 'violation') return `the history of key ${key} is not linearizable`;
    }
    return '';
  }

  /**
   * Returns the positions up to `end` that no acknowledged write occupies. They belong to commands whose responses
   * never arrived.
   */
  #unknownPlaces(places: number[], end: number): number[] {
    const unknown: number[] = [];
    let expected = 1;
    for (const place of places) {
      for (; expected < place; expected++) unknown.push(expected);
      expected = place + 1;
    }
    for (; expected <= end; expected++) unknown.push(expected);
    return unknown;
  }
}
