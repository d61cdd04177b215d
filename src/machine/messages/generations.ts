/**
 * Keeps the messages for a dropped partition away from the next one with its name. A partition's *generation* is the
 * revision of its last drop, or 0. A message within a partition, a reply and a return name the generation that they are
 * for, so they need no clock. Any other message is for the old partition if it is dated no later than the drop.
 *
 * The generations follow a record's `extra` as JSON white space, in binary, so 0 takes no room:
 *
 *   extra │ the sender's generation [ │ newline │ the receiver's generation ]
 */

import { item } from '../../wire/kv/encode.ts';
import {
  encodeNumbers,
  FAILED_TIMER,
  isForQueues,
  MESSAGE_COMMAND,
  type Message,
  type RecordReader,
  rangeOfKind,
  readNumbers,
} from '../../wire/kv/message-format.ts';
import { hasPrefix, partitionKey, TAG_BYTES_MAX } from '../../wire/kv/partition-format.ts';
import { RESERVED_GENERATION } from '../../wire/kv/reserved-kinds.ts';
import type { ReservedStore } from './reserved-store.ts';

/** The log time for which a drop is remembered. A message that waits even longer reaches the new partition. */
export const GENERATION_KEPT_MS = 86_400_000;
const [ZERO, ONE, NEWLINE] = [0x20, 0x09, 0x0a];
const CLOSING_BRACE = 0x7d;
const NOTHING = new Uint8Array(0);
const REPLY_TO_FIRST = Uint8Array.of(NEWLINE);

const digitsOf = (generation: number): number[] =>
  generation === 0 ? [] : Array.from(generation.toString(2), (digit) => (digit === '1' ? ONE : ZERO));

/** `at` is the offset at which the generations begin. */
export function readStamp({ bytes, extraAt, bodyAt }: RecordReader): { at: number; sender: number; receiver?: number } {
  let at = bodyAt;
  while (at > extraAt && bytes[at - 1] <= ZERO) at--;
  const numbers = [0];
  for (let i = at; i < bodyAt; i++)
    if (bytes[i] === NEWLINE) numbers.push(0);
    else numbers[numbers.length - 1] = 2 * numbers[numbers.length - 1] + Number(bytes[i] === ONE);
  return { at, sender: numbers[0], receiver: numbers[1] };
}

/** Returns the generation of a message's sender. */
export const senderGeneration = (message: RecordReader): number =>
  message.extraAt === message.bodyAt ? 0 : readStamp(message).sender;

/** True for a command or a return between two keys of the partition. */
export const isWithin = ({ kind, from, to }: Message, tag: Uint8Array): boolean =>
  !isForQueues(kind) && kind !== FAILED_TIMER && hasPrefix(from, tag) && hasPrefix(to, tag);

/** Returns the generation that a return, or a command within a partition, is for. */
export function ownGeneration(message: RecordReader): number {
  const { sender, receiver = 0 } = readStamp(message);
  return message.kind === MESSAGE_COMMAND ? sender : receiver;
}

export class Generations {
  readonly #store: ReservedStore;
  /** False if no drop is remembered, which spares the lookups. */
  #hasDrops = false;

  constructor(store: ReservedStore) {
    this.#store = store;
  }

  rebuild(): void {
    this.#hasDrops = this.#store.first(rangeOfKind(RESERVED_GENERATION)) !== undefined;
  }

  /** `restore` is the id of the restore that the drop is part of, if any. */
  begin(tag: Uint8Array, generation: number, calendarMs: number, restore?: number): void {
    const value = encodeNumbers(generation, calendarMs, ...(restore === undefined ? [] : [restore]));
    this.#store.write([item.put(partitionKey(RESERVED_GENERATION, tag), value, GENERATION_KEPT_MS)]);
    this.#hasDrops = true;
  }

  /** Returns the last drop of the partition of the whole key `bytes[from, to)`. */
  #dropOf(bytes: Uint8Array, from: number, to: number) {
    if (!this.#hasDrops) return undefined;
    const key = bytes.subarray(from, Math.min(to, from + TAG_BYTES_MAX));
    const tag = key.subarray(0, key.indexOf(CLOSING_BRACE) + 1);
    const value = this.#store.get(partitionKey(RESERVED_GENERATION, tag));
    if (value === undefined) return undefined;
    const [generation, atMs, restore] = readNumbers(value, 3);
    return { tag, generation, atMs, restore };
  }

  /** True if the partition's last drop was the switch of this restore. */
  isOfRestore(tag: Uint8Array, id: number): boolean {
    return this.#dropOf(tag, 0, tag.length)?.restore === id;
  }

  /** Returns the generation of the partition of a whole key. */
  of(key: Uint8Array): number {
    return this.#dropOf(key, 0, key.length)?.generation ?? 0;
  }

  /** Returns what follows `extra` in a message from the key `bytes[from, to)`. */
  stamp(bytes: Uint8Array, from: number, to: number, receiver?: number): Uint8Array {
    const sender = this.#dropOf(bytes, from, to)?.generation ?? 0;
    if (sender === 0 && !receiver) return receiver === undefined ? NOTHING : REPLY_TO_FIRST;
    return Uint8Array.from([...digitsOf(sender), ...(receiver === undefined ? [] : [NEWLINE, ...digitsOf(receiver)])]);
  }

  /** Decides on a message for a partition that has been dropped since. It is returned if its sender still waits for that. */
  judge(message: RecordReader): 'discard' | 'return' | undefined {
    const { bytes, kind, fromAt, toAt, extraAt, atMs } = message;
    const drop = this.#dropOf(bytes, toAt, extraAt);
    if (drop === undefined) return undefined;
    if (kind !== MESSAGE_COMMAND || hasPrefix(bytes, drop.tag, fromAt, toAt))
      return ownGeneration(message) === drop.generation ? undefined : 'discard';
    const { receiver } = readStamp(message);
    return (receiver === undefined ? atMs <= drop.atMs : receiver !== drop.generation) ? 'return' : undefined;
  }
}
