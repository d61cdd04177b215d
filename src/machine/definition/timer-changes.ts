/** The timers that a call has set or canceled, until the machine commits or discards the call. */
import { UNORDERED_DIGESTS_FROM } from '../../base/rules.ts';
import { compareNames, isShortAscii } from '../../base/utf8.ts';
import { commandBudget, TIMER_COST } from '../environment/command-budget.ts';
import type { HostedCommand } from '../hosted-machine.ts';
import { TIMER_NAME_BYTES_MAX, type TimerChange, type TimerWriter } from '../timers.ts';
import { recycle, spareCopy, spareUtf8 } from './spare-bytes.ts';

/** The name is still text, and neighbors share their routing key, because a typed array takes 200 bytes of the heap. */
interface PendingChange extends Omit<TimerChange, 'name'> {
  name: string;
  /** The bytes that were charged to the budget. */
  size: number;
}

export class TimerChanges {
  #changes: PendingChange[] | undefined = undefined;

  get count(): number {
    return this.#changes?.length ?? 0;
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
    commandBudget.charge(TIMER_COST, size);
    const last = this.#changes?.at(-1)?.route;
    const isSame = last?.length === to - from && last.every((byte, at) => byte === bytes[from + at]);
    const change = { route: isSame ? last : spareCopy(bytes, from, to), name, value, delayMs, isDate, size };
    if (this.#changes === undefined) this.#changes = [change];
    else this.#changes.push(change);
  }

  discard(): void {
    this.#changes = undefined;
  }

  /** Undoes the changes after the first `count`. */
  truncate(count: number): void {
    if (this.#changes !== undefined)
      for (const { size } of this.#changes.splice(count)) commandBudget.refund(TIMER_COST, size);
  }

  /** Stores the changes. Returns their checksum, which is 0 if there are none. */
  commit(timers: TimerWriter, call: HostedCommand): number {
    const changes = this.#changes;
    if (changes === undefined) return 0;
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
