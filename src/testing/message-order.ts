/**
 * Reorders the messages of a simulation, as different shards would. The simulated cluster has one channel, which delivers
 * by number, so this gives each number another pending message. Messages between the same two keys keep their order.
 */

import { align } from '../base/bits.ts';
import type { Prng } from '../base/prng.ts';
import { DELIVER_HEADER_BYTES, OPERATION_BYTES } from '../wire/kv/message-commands.ts';
import { RecordReader, readNumbers, viewOf } from '../wire/kv/message-format.ts';

const RECORD_AT = DELIVER_HEADER_BYTES + 4;
const DATE_BYTES = 8;
/** A longer parcel is never cut short, so that a large backlog drains at full speed. */
const CUT_LENGTH_MAX = 8;
const CUT_SHARE = 0.5;

const numberOf = (command: Uint8Array): number => readNumbers(command.subarray(OPERATION_BYTES), 3)[2];

export class MessageOrder {
  readonly #random: Prng;
  /** The messages that have no number yet, in the order in which they were sent. */
  readonly #waiting: { pair: string; record: Uint8Array }[] = [];
  /** A repeated delivery must carry the same message. */
  readonly #numbered = new Map<number, Uint8Array>();
  #lastSeen = 0;

  constructor(random: Prng) {
    this.#random = random;
  }

  /**
   * Takes the DELIVER commands of a parcel, each with one message, and returns those to send. It may leave the last ones
   * to the next parcel, so that a message can also be overtaken by one that has not been sent yet.
   */
  shuffle(commands: readonly Uint8Array[]): readonly Uint8Array[] {
    if (commands.some(({ length }) => length <= DELIVER_HEADER_BYTES)) return commands;
    for (const command of commands) this.#note(command);
    const mayCut = commands.length <= CUT_LENGTH_MAX && this.#candidates().length > 1;
    const count =
      mayCut && this.#random.chance(CUT_SHARE) ? this.#random.range(1, commands.length + 1) : commands.length;
    return commands.slice(0, count).map((command) => withRecord(command, this.#recordFor(numberOf(command))));
  }

  #note(command: Uint8Array): void {
    if (numberOf(command) <= this.#lastSeen) return;
    this.#lastSeen = numberOf(command);
    const message = new RecordReader(command);
    message.read(RECORD_AT, RECORD_AT + message.view.getUint32(DELIVER_HEADER_BYTES, true));
    const { fromAt, toAt, extraAt, end } = message;
    const pair = `${toAt - fromAt} ${command.subarray(fromAt, extraAt)}`;
    this.#waiting.push({ pair, record: command.subarray(RECORD_AT, end) });
  }

  #candidates(): string[] {
    return [...new Set(this.#waiting.map(({ pair }) => pair))];
  }

  #recordFor(number: number): Uint8Array {
    const known = this.#numbered.get(number);
    if (known !== undefined) return known;
    const chosen = this.#random.pick(this.#candidates());
    const oldest = this.#waiting.findIndex(({ pair }) => pair === chosen);
    const [{ record }] = this.#waiting.splice(oldest, 1);
    this.#numbered.set(number, record);
    return record;
  }
}

/** The command keeps the date of its own message, which is a part of its position in the channel. */
function withRecord(command: Uint8Array, record: Uint8Array): Uint8Array {
  const result = new Uint8Array(RECORD_AT + align(record.length, 4));
  result.set(record, RECORD_AT);
  result.set(command.subarray(0, RECORD_AT + DATE_BYTES));
  viewOf(result).setUint32(DELIVER_HEADER_BYTES, record.length, true);
  return result;
}
