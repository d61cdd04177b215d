/** The timers that a call has set or canceled, until the machine commits or discards the call. */
import { binaryText } from '../../base/binary-text.ts';
import { UNORDERED_DIGESTS_FROM } from '../../base/rules.ts';
import { compareNames, isShortAscii } from '../../base/utf8.ts';
import { BUDGET_BYTES, commandBudget, TIMER_COST } from '../environment/command-budget.ts';
import type { HostedCommand } from '../hosted-machine.ts';
import { TIMER_NAME_BYTES_MAX, type TimerChange, type TimerWriter } from '../timers.ts';
import { recycle, spareCopy, spareUtf8 } from './spare-bytes.ts';

/** The name is still text, and neighbors share their routing key, because a typed array takes 200 bytes of the heap. */
export interface PendingChange extends Omit<TimerChange, 'name'> {
  name: string;
  /** The bytes that were charged to the budget. */
  size: number;
  /** How many changes the call had made before. */
  number: number;
  savepoint: number;
}

/** The savepoints of the nested calls that are running (machine/store-backed/route-table). */
export interface Savepoints {
  /** The number of the innermost one, or 0. */
  readonly current: number;
  /** Returns how many of them would undo what was done while `savepoint` was the current one. */
  countAround(savepoint: number): number;
}

/**
 * Replaced changes are dropped when all changes cost this much, because a lookup for each would slow every command. If that
 * frees less than half, it is not tried again, so that a loop of distinct timers ends soon. This belongs to the rules.
 */
const HELD_MAX = BUDGET_BYTES / 2;

export class TimerChanges {
  /** Only a store-backed machine has them. */
  savepoints: Savepoints | undefined = undefined;
  #changes: PendingChange[] | undefined = undefined;
  /** The number of changes that the call has made, including those that are gone. */
  count = 0;
  /** The cost that may be added until replaced changes are dropped. */
  #room = HELD_MAX;

  /** The changes so far, in their order. */
  get pending(): readonly PendingChange[] {
    return this.#changes ?? [];
  }

  /** Adds a change of a timer of the routing key `bytes[from, to)`. */
  add(
    bytes: Uint8Array,
    from: number,
    to: number,
    name: string,
    delayMs: number,
    isDate: boolean,
    value: Uint8Array,
  ): void {
    const length = to - from + (isShortAscii(name) ? name.length : Buffer.byteLength(name));
    if (length > TIMER_NAME_BYTES_MAX)
      throw new RangeError(
        `The timer's name has ${length} bytes with its routing key, and the limit is ${TIMER_NAME_BYTES_MAX}.`,
      );
    const size = length + value.length;
    this.#room -= TIMER_COST + size;
    if (this.#room < 0 && commandBudget.isLimited) this.#dropReplaced();
    commandBudget.charge(TIMER_COST, size);
    const last = this.#changes?.at(-1)?.route;
    const isSame = last?.length === to - from && last.every((byte, at) => byte === bytes[from + at]);
    const route = isSame ? last : spareCopy(bytes, from, to);
    const savepoint = this.savepoints?.current ?? 0;
    const change = { route, name, value, delayMs, isDate, size, number: this.count++, savepoint };
    if (this.#changes === undefined) this.#changes = [change];
    else this.#changes.push(change);
  }

  /** Keeps the last change of each timer, and those that would be the last if a running call were undone. */
  #dropReplaced(): void {
    const namesByGroup = new Map<string, Set<string>>();
    const kept: PendingChange[] = [];
    let [cost, names] = [0, new Set<string>()];
    let later: PendingChange | undefined;
    for (const change of this.#changes?.toReversed() ?? []) {
      const { route, name, size, savepoint } = change;
      if (route !== later?.route || savepoint !== later.savepoint) {
        const group = `${this.savepoints?.countAround(savepoint)} ${binaryText(route, 0, route.length)}`;
        names = namesByGroup.getOrInsertComputed(group, () => new Set());
      }
      later = change;
      if (names.has(name)) commandBudget.refund(TIMER_COST, size);
      else {
        names.add(name);
        kept.push(change);
        cost += TIMER_COST + size;
      }
    }
    this.#changes = kept.reverse();
    this.#room = 2 * cost <= HELD_MAX ? HELD_MAX - cost : Number.POSITIVE_INFINITY;
  }

  discard(): void {
    this.#changes = undefined;
    this.count = 0;
    this.#room = HELD_MAX;
  }

  /** Undoes the changes after the first `count`. */
  truncate(count: number): void {
    const changes = this.#changes;
    if (changes === undefined) return;
    for (const { size } of changes.splice(changes.findLastIndex(({ number }) => number < count) + 1))
      commandBudget.refund(TIMER_COST, size);
  }

  /** Stores the changes. Returns their checksum, which is 0 if there are none. */
  commit(timers: TimerWriter, call: HostedCommand): number {
    return this.#changes === undefined ? 0 : this.#store(this.#changes, timers, call);
  }

  #store(changes: PendingChange[], timers: TimerWriter, call: HostedCommand): number {
    // The sort is stable, so the changes of one timer keep their order.
    if (call.rules >= UNORDERED_DIGESTS_FROM && changes.length > 1)
      changes.sort((one, other) => compareNames(one.name, other.name));
    let digest = 0;
    for (const { route, name: text, value, delayMs, isDate } of changes) {
      const name = spareUtf8(text);
      digest = Math.imul(digest, 31) ^ timers.change({ route, name, value, delayMs, isDate }, call);
      recycle(name);
    }
    // A later change may share the routing key, so it must not be reused for a name.
    for (const { route } of changes) recycle(route);
    this.#changes = undefined;
    return digest;
  }
}
