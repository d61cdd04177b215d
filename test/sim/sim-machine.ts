/**
 * The simulator's state machine: one register per key, and the last request number of each session, which exposes a
 * command that is duplicated, skipped or reordered. Sessions are tracked by a name, because a resumed session gets a
 * new id.
 *
 *   command  | key | value | session name | … |   reply | position in the order (53 bits) | old value | padding |
 *   query    | key |                              reply | commands applied (53 bits)      | value     |
 *
 * The reply to a command is padded to the length of the command.
 */

import type { Command, Reply, StateMachine } from '../../src/api/state-machine.ts';
import { highWord } from '../../src/base/bits.ts';

export const COMMAND_BYTES = 12;
export const QUERY_BYTES = 8;
/** The maximum size of a large command. It exceeds a batch, and its reply takes a quarter of the completion ring. */
export const LARGE_BYTES = 6144;
/** A command with this key makes every machine throw, unless the machine was created as repaired (`isMended`). */
export const POISON = -1;
/**
 * The key of the command that a leader proposes as it steps down. It must be applied at most once, and changes no
 * register.
 */
const FAREWELL = -2;
const REPLY_BYTES = 12;
const RESTORE_STEPS = 30;

/** Builds the last command of a leader that steps down. `number` makes it unique. */
export function farewell(number: number): Uint8Array {
  return new Uint8Array(Int32Array.of(FAREWELL, 0, -number).buffer);
}

export class SimMachine implements StateMachine {
  readonly registers = new Map<number, number>();
  /** Maps each session's name to its last applied request number. */
  readonly numbers = new Map<number, number>();
  /**
   * The values written since the last restore, and the last of them in each session. A client's values rise, so they
   * expose a command that is duplicated or reordered under a new number.
   */
  readonly values = new Set<number>();
  readonly #lastValues = new Map<number, number>();
  applied = 0;
  /** Describes a violation that the machine has detected, or is empty. The simulator polls it. */
  violation = '';
  isPoisoned = false;
  /** Is told the log time of each batch, and the value of each command that is applied at that time. */
  onTime: (logTimeMs: number, value?: number) => void = () => {};
  /** Is called for each command and query, to charge its cost. */
  onCall: () => void = () => {};
  readonly #isMended: boolean;

  constructor(isMended = false) {
    this.#isMended = isMended;
  }

  apply(command: Command, reply: Reply): void {
    this.onCall();
    const word = command.offset >> 2;
    if (command.words[word] === POISON && !this.#isMended) {
      this.isPoisoned = true;
      throw new Error('poison');
    }
    const session = command.words[word + 2];
    const expected = (this.numbers.get(session) ?? 0) + 1;
    if (command.number !== expected)
      this.violation = `session ${session}: number ${command.number} applied, ${expected} was next`;
    this.numbers.set(session, command.number);
    const key = command.words[word];
    if (key === FAREWELL) return;
    if (key !== POISON) this.#checkOrder(session, command.words[word + 1]);
    this.onTime(command.logTimeMs, command.words[word + 1]);
    const before = this.registers.get(key) ?? 0;
    this.registers.set(key, command.words[word + 1]);
    this.applied += 1;
    this.#answer(reply, before, command.length);
  }

  elapse(logTimeMs: number): void {
    this.onTime(logTimeMs);
  }

  #checkOrder(session: number, value: number): void {
    const last = this.#lastValues.get(session) ?? -1;
    if (value <= last) this.violation ||= `session ${session}: value ${value} applied after ${last}`;
    this.#lastValues.set(session, value);
    this.values.add(value);
  }

  query(query: Command, reply: Reply): void {
    this.onCall();
    this.#answer(reply, this.registers.get(query.words[query.offset >> 2]) ?? 0, REPLY_BYTES);
  }

  #answer(reply: Reply, value: number, length: number): void {
    const word = reply.offset >> 2;
    reply.words[word] = this.applied;
    reply.words[word + 1] = highWord(this.applied);
    reply.words[word + 2] = value;
    reply.length = Math.max(REPLY_BYTES, Math.min(length, reply.capacity));
    reply.words.fill(0, word + 3, (reply.offset + reply.length) >> 2);
  }

  snapshot(): Iterable<Uint8Array> {
    const pairs = [...this.registers, ...this.numbers].flat();
    const image = Float64Array.of(this.applied, this.registers.size, this.numbers.size, ...pairs);
    const bytes = new Uint8Array(image.buffer);
    return [bytes.slice(0, 8), bytes.slice(8)];
  }

  /**
   * Restores the state in many steps, as a machine of several MiB would, so that other events occur during a restore.
   */
  *restore(chunks: Iterable<Uint8Array>): Generator<void> {
    for (let step = 0; step < RESTORE_STEPS; step++) yield;
    const [first, rest] = [...chunks] as [Uint8Array, Uint8Array];
    this.applied = new Float64Array(first.slice().buffer)[0];
    const [registers = 0, numbers = 0, ...pairs] = new Float64Array(rest.slice().buffer);
    const all = Array.from(
      { length: pairs.length / 2 },
      (_, i) => [pairs[2 * i], pairs[2 * i + 1]] as [number, number],
    );
    this.registers.clear();
    this.numbers.clear();
    this.values.clear();
    this.#lastValues.clear();
    for (const [key, value] of all.slice(0, registers)) this.registers.set(key, value);
    for (const [key, value] of all.slice(registers)) this.numbers.set(key, value);
    if (this.numbers.size !== numbers) this.violation = 'a snapshot lost sessions';
  }
}
