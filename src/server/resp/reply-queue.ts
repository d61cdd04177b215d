/**
 * The replies of a Redis client, which must be written in request order although they arrive in any order. A command
 * reserves a slot when it is sent, and its reply waits there for all earlier ones. Slots are numbered from 0 for the
 * life of the connection.
 *
 * The queue also keeps the connection's counts of bytes up to date, and estimates the size of the replies to come.
 */
import { type Connection, replyDropped } from './connection.ts';
import { errorReply, type Reply, TEXT_BYTES_MAX } from './replies.ts';

/** A connection first expects values of the largest size. Each smaller one lowers the estimate by this factor. */
const VALUE_BYTES_DECAY = 7 / 8;

export class ReplyQueue {
  readonly #connection: Connection;
  /**
   * The slots that have not been written to the socket yet, from `#first` on. A number stands for an unanswered command,
   * and is the size of its request in bytes.
   */
  readonly #slots: (Reply | number)[] = [];
  #first = 0;
  /** The number of values that unanswered commands will return. */
  #values = 0;
  #valueBytes: number;

  constructor(connection: Connection) {
    this.#connection = connection;
    this.#valueBytes = connection.context.payloadBytesMax;
  }

  get length(): number {
    return this.#slots.length;
  }

  /** The oldest slot that has not been written to the socket. */
  get firstSlot(): number {
    return this.#first;
  }

  /** The slot that `reserve` returns next. */
  get nextSlot(): number {
    return this.#first + this.#slots.length;
  }

  /** The expected size of one value. */
  get valueBytes(): number {
    return this.#valueBytes;
  }

  /** The expected size of all values that have not arrived. */
  get expectedBytes(): number {
    return this.#values * this.#valueBytes;
  }

  expectValues(count: number): void {
    this.#values += count;
  }

  /** Records that `count` expected values have arrived, with `bytes` bytes together. */
  countValues(count: number, bytes: number): void {
    this.#values -= count;
    this.#valueBytes = Math.floor(Math.max(bytes / count, this.#valueBytes * VALUE_BYTES_DECAY ** count));
  }

  /** Changes the count of bytes that a command holds while it waits for its other parts. */
  hold(bytes: number): void {
    this.#connection.replyBytes += bytes;
  }

  /** Returns the next slot, for requests of `size` bytes. */
  reserve(size: number): number {
    this.#connection.requestBytes += size;
    return this.#first + this.#slots.push(size) - 1;
  }

  /** Like `store`, but replaces the reply with an error if the client has left too much unread. */
  fill(slot: number, reply: Reply, isWrite: boolean): void {
    const isKept = this.#connection.canHoldReply(reply.length) || reply[0] === '-';
    this.store(slot, isKept ? reply : errorReply(replyDropped(isWrite), isWrite));
  }

  /** Puts a reply into its slot, and schedules a write. */
  store(slot: number, reply: Reply): void {
    const connection = this.#connection;
    connection.requestBytes -= Number(this.#slots[slot - this.#first]);
    const isLongText = typeof reply === 'string' && reply.length > TEXT_BYTES_MAX;
    const kept = connection.socket.destroyed ? '' : isLongText ? Buffer.from(reply, 'latin1') : reply;
    this.#slots[slot - this.#first] = kept;
    connection.replyBytes += kept.length;
    connection.wake();
  }

  /** Writes a part of the reply of `firstSlot`, ahead of its rest. */
  writePart(reply: Reply): void {
    this.#connection.output.write([reply], reply.length);
    this.#connection.wake();
  }

  /** Writes the replies before the first unanswered slot. */
  writeReady(): void {
    const slots = this.#slots;
    const parts: Reply[] = [];
    let [text, bytes, ready] = ['', 0, 0];
    for (let reply = slots[0]; reply !== undefined && typeof reply !== 'number'; reply = slots[++ready]) {
      bytes += reply.length;
      if (typeof reply === 'string') text += reply;
      else {
        if (text !== '') parts.push(text);
        parts.push(reply);
        text = '';
      }
    }
    if (text !== '') parts.push(text);
    slots.splice(0, ready);
    this.#first += ready;
    this.#connection.replyBytes -= bytes;
    if (bytes > 0) this.#connection.output.write(parts, bytes);
  }

  /** Frees the replies that have arrived, when the socket has closed. */
  dropAnswered(): void {
    for (const [i, reply] of this.#slots.entries()) {
      if (typeof reply === 'number') continue;
      this.#connection.replyBytes -= reply.length;
      this.#slots[i] = '';
    }
  }
}
