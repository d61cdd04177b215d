/**
 * Splits the bytes of a connection into Redis-protocol (RESP) requests, which are arrays of bulk strings. Arguments are
 * reported as offsets, so nothing is copied unless a request spans chunks. Parsing resumes where it stopped, so it
 * takes linear time. A declared length is checked against the limit before its data is buffered.
 *
 * The only commands accepted as plain text lines are PING and QUIT, for health checks. Any other line is a protocol
 * error. A web page therefore cannot smuggle commands in the body of an HTTP POST, because the POST's first line
 * already ends the connection.
 */

import { borrowBuffer, returnBuffer } from '../../base/buffer-pool.ts';

/** The input is not RESP or exceeds a limit. The connection cannot continue. */
export class ProtocolError extends Error {}

const ARGUMENTS_MAX = 1 << 16;
/** Requests with more arguments than this are rare, and the memory for them is not kept or granted freely. */
export const USUAL_ARGUMENTS_MAX = 4096;
const OFFSET_BYTES = 16;
/** A request gets room for its announced size at once if that is at most this multiple of what has arrived. */
const CREDIT_FACTOR = 8;
const INLINE_BYTES_MAX = 64;
const LENGTH_DIGITS_MAX = 10;
const CR = 13;
const LF = 10;
const STAR = 42;
const DOLLAR = 36;
const MINUS = 45;
const ZERO = 48;
const EMPTY = Buffer.alloc(0);
/** Unlike `Buffer.from`, it makes no native call to test its argument. */
const BufferView: new (buffer: ArrayBufferLike, at: number, length: number) => Buffer = Reflect.get(
  Buffer,
  Symbol.species,
);

export class RequestParser {
  /** The buffer that holds the current request. Views of it stay valid, unless the parser reuses buffers. */
  bytes: Buffer = EMPTY;
  readonly #reusesBuffers: boolean;
  /** The number of arguments, including the command name. */
  count = 0;
  /** Where each argument starts and ends in `bytes`. */
  readonly starts: number[] = [];
  readonly ends: number[] = [];
  /**
   * Offsets into `bytes`: `#from` is the start of the current request, `#at` is the next byte to parse, and `#end` is
   * the end of the received input.
   */
  #from = 0;
  #at = 0;
  #end = 0;
  /**
   * The number of arguments that the current request's array header announces; -1 until that header has been parsed.
   */
  #declared = -1;
  #length = 0;
  /** The size that the current request has announced so far. */
  #announced = 0;

  /** With `reusesBuffers`, no view of a request may be used after the next `consume` or `push`. */
  constructor(reusesBuffers = false) {
    this.#reusesBuffers = reusesBuffers;
  }

  /** True if input has been received that is not consumed yet. */
  get hasInput(): boolean {
    return this.#from < this.#end;
  }

  /** The bytes that have been received and not consumed. */
  get backlog(): number {
    return this.#end - this.#from;
  }

  get heldBytes(): number {
    return this.bytes.length + OFFSET_BYTES * this.count;
  }

  /** The size of the current request, once `next` has returned true. */
  get size(): number {
    return this.#at - this.#from;
  }

  push(chunk: Buffer): void {
    if (!this.hasInput) {
      this.bytes = chunk;
      this.#end = chunk.length;
      return;
    }
    if (this.#end + chunk.length > this.bytes.length) this.#grow(chunk.length);
    this.#end += chunk.copy(this.bytes, this.#end);
  }

  #grow(extra: number): void {
    const shift = this.#from;
    const held = this.#end - shift;
    const isCredible = this.#announced <= CREDIT_FACTOR * held;
    const size = extra + Math.max(isCredible ? this.#announced : 0, 2 * held);
    const grown = this.#reusesBuffers ? borrowBuffer(size) : Buffer.allocUnsafe(size);
    this.bytes.copy(grown, 0, shift, this.#end);
    if (this.#reusesBuffers) returnBuffer(this.bytes);
    this.bytes = grown;
    this.#from = 0;
    this.#at -= shift;
    this.#end -= shift;
    for (let i = 0; i < this.count; i++) {
      this.starts[i] -= shift;
      this.ends[i] -= shift;
    }
  }

  /**
   * Returns true if a complete request is available. It stays the current request until `consume` is called.
   *
   * @throws {ProtocolError} If the input is malformed, or the request is longer than `bytesMax`.
   */
  next(bytesMax: number): boolean {
    while (this.#declared <= 0) {
      // Redis ignores empty arrays and blank lines.
      if (this.#declared === 0) this.consume();
      if (!this.hasInput || !this.#parseHeader()) return false;
    }
    const { bytes } = this;
    while (this.count < this.#declared) {
      if (this.#at >= this.#end) return false;
      if (bytes[this.#at] !== DOLLAR) throw new ProtocolError("expected '$'");
      const start = this.#parseLength(this.#at + 1, 'invalid bulk length');
      if (start < 0) return false;
      const end = start + this.#length;
      if (end + 2 - this.#from > bytesMax) throw new ProtocolError(`the request is longer than ${bytesMax} bytes`);
      if (end + 2 > this.#end) {
        this.#announced = end + 2 - this.#from;
        return false;
      }
      if (bytes[end] !== CR || bytes[end + 1] !== LF) throw new ProtocolError('expected CRLF after a bulk string');
      this.starts[this.count] = start;
      this.ends[this.count] = end;
      this.count += 1;
      this.#at = end + 2;
    }
    return true;
  }

  consume(): void {
    this.#from = this.#at;
    this.#forgetArguments();
    if (this.hasInput) return;
    // `clear` must not do this, because a connection can end while it executes a request.
    if (this.#reusesBuffers) returnBuffer(this.bytes);
    this.clear();
  }

  /** Discards all input and releases its memory. */
  clear(): void {
    this.bytes = EMPTY;
    this.#from = 0;
    this.#at = 0;
    this.#end = 0;
    this.#forgetArguments();
  }

  #forgetArguments(): void {
    if (this.count > USUAL_ARGUMENTS_MAX) this.starts.length = this.ends.length = 0;
    this.#declared = -1;
    this.#announced = 0;
    this.count = 0;
  }

  /** Returns a view of an argument. */
  argument(index: number): Buffer {
    return this.bytes.subarray(this.starts[index], this.ends[index]);
  }

  /** Returns views of the arguments after the command name. */
  operands(): Buffer[] {
    const { buffer, byteOffset } = this.bytes;
    const views = new Array<Buffer>(this.count - 1);
    for (let i = 1; i < this.count; i++)
      views[i - 1] = new BufferView(buffer, byteOffset + this.starts[i], this.ends[i] - this.starts[i]);
    return views;
  }

  #parseHeader(): boolean {
    if (this.bytes[this.#at] !== STAR) return this.#parseInline();
    // Like Redis, treat a negative length as an empty array.
    const isNegative = this.#at + 1 < this.#end && this.bytes[this.#at + 1] === MINUS;
    const next = this.#parseLength(this.#at + (isNegative ? 2 : 1), 'invalid multibulk length');
    if (next < 0) return false;
    if (isNegative) this.#length = 0;
    if (this.#length > ARGUMENTS_MAX) throw new ProtocolError(`a request has at most ${ARGUMENTS_MAX} arguments`);
    this.#declared = this.#length;
    this.#at = next;
    return true;
  }

  #parseInline(): boolean {
    const start = this.bytes.toString('latin1', this.#at, Math.min(this.#end, this.#at + INLINE_BYTES_MAX));
    const lineEnd = start.indexOf('\n');
    if (lineEnd < 0 && start.length < INLINE_BYTES_MAX) return false;
    const command = /^(ping|quit|) *\r?\n/i.exec(start)?.[1];
    if (command === undefined) throw new ProtocolError('send commands as arrays; only PING and QUIT may be inline');
    this.count = command === '' ? 0 : 1;
    this.#declared = this.count;
    this.starts[0] = this.#at;
    this.ends[0] = this.#at + command.length;
    this.#at += lineEnd + 1;
    return true;
  }

  /**
   * Parses a decimal number followed by CRLF, and stores the number in `#length`. Returns the offset after the CRLF, or
   * -1 if more input is needed.
   */
  #parseLength(from: number, problem: string): number {
    const { bytes } = this;
    let length = 0;
    for (let at = from; at + 1 < this.#end; at++) {
      const digit = bytes[at] - ZERO;
      if (digit < 0 || digit > 9 || at - from >= LENGTH_DIGITS_MAX) {
        if (at === from || bytes[at] !== CR || bytes[at + 1] !== LF) throw new ProtocolError(problem);
        this.#length = length;
        return at + 2;
      }
      length = 10 * length + digit;
    }
    return -1;
  }
}
