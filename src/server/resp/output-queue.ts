/**
 * The replies that a client has not read yet. A socket would keep them as strings on the heap, or as small buffers that
 * each pin a larger allocation. This queue packs them into buffers outside the heap, and hands them to the socket in
 * portions, so that each completed write shows that the client is still reading.
 */
import type { Socket } from 'node:net';
import { borrowBuffer, returnBuffer } from '../../base/buffer-pool.ts';
import { type Reply, writeText } from './replies.ts';

const CHUNK_BYTES = 1 << 14;
const PORTION_BYTES = 1 << 18;
/** Parts of a smaller average size are cheaper to copy than to write one by one. */
const JOINED_BYTES_MAX = 2048;

function join(parts: readonly Reply[], bytes: number): Buffer {
  const joined = borrowBuffer(bytes);
  let at = 0;
  for (const part of parts) {
    if (typeof part !== 'string') joined.set(part, at);
    else writeText(joined, at, part);
    at += part.length;
    returnBuffer(part);
  }
  return joined;
}

interface Chunk {
  bytes: Buffer;
  /** The reply that ends with this chunk, if the chunk is a view of it. */
  endOf?: Buffer | undefined;
}

export class OutputQueue {
  readonly #socket: Socket;
  readonly #onProgress: () => void;
  #chunks: Chunk[] = [];
  /** The chunk that is being filled, up to `#tailBytes`. It follows `#chunks`. */
  #tail: Buffer | undefined;
  #tailBytes = 0;
  #queuedBytes = 0;
  /** The writes that have not called back yet. The last of them sends the next portion. */
  #openWrites = 0;
  /** The replies that those writes complete, whose buffers can be reused afterwards. */
  readonly #sentWhole: Buffer[] = [];

  constructor(socket: Socket, onProgress: () => void) {
    this.#socket = socket;
    this.#onProgress = onProgress;
  }

  /** The bytes that the operating system has not taken yet. */
  get bytes(): number {
    return this.#socket.destroyed ? 0 : this.#queuedBytes + this.#socket.writableLength;
  }

  /** True if the socket has been given everything. */
  get isEmpty(): boolean {
    return this.#queuedBytes === 0;
  }

  /** Sends `parts`, which are `bytes` long in total. The caller must not use them afterwards. */
  write(parts: readonly Reply[], bytes: number): void {
    if (!this.#socket.writable) return;
    if (this.bytes === 0 && bytes <= PORTION_BYTES) {
      const whole = parts.length > 1 && bytes < JOINED_BYTES_MAX * parts.length ? [join(parts, bytes)] : parts;
      for (const part of whole) if (typeof part !== 'string') this.#sentWhole.push(part);
      this.#send(whole);
      return;
    }
    for (const part of parts) this.#append(typeof part === 'string' ? Buffer.from(part, 'latin1') : part);
    this.#queuedBytes += bytes;
    this.#sendPortion();
  }

  clear(): void {
    this.#chunks = [];
    this.#tail = undefined;
    this.#tailBytes = 0;
    this.#queuedBytes = 0;
  }

  #append(part: Buffer): void {
    if (this.#tailBytes + part.length > CHUNK_BYTES) this.#sealTail();
    if (part.length >= CHUNK_BYTES) {
      for (let at = 0; at < part.length; at += PORTION_BYTES) {
        const end = at + PORTION_BYTES;
        this.#chunks.push({ bytes: part.subarray(at, end), endOf: end >= part.length ? part : undefined });
      }
      return;
    }
    this.#tail ??= Buffer.allocUnsafeSlow(CHUNK_BYTES);
    this.#tailBytes += part.copy(this.#tail, this.#tailBytes);
    returnBuffer(part);
  }

  #sealTail(): void {
    if (this.#tail !== undefined) this.#chunks.push({ bytes: this.#tail.subarray(0, this.#tailBytes) });
    this.#tail = undefined;
    this.#tailBytes = 0;
  }

  #sendPortion(): void {
    if (this.#queuedBytes === 0 || this.#openWrites > 0 || !this.#socket.writable) return;
    if (this.#chunks.length === 0) this.#sealTail();
    let [count, bytes] = [0, 0];
    while (count < this.#chunks.length && bytes < PORTION_BYTES) bytes += this.#chunks[count++].bytes.length;
    this.#queuedBytes -= bytes;
    const portion = this.#chunks.splice(0, count);
    for (const { endOf } of portion) if (endOf !== undefined) this.#sentWhole.push(endOf);
    this.#send(portion.map((chunk) => chunk.bytes));
  }

  #send(parts: readonly Reply[]): void {
    const last = parts.length - 1;
    this.#openWrites += 1;
    if (last > 0) this.#socket.cork();
    for (let i = 0; i <= last; i++) this.#socket.write(parts[i], 'latin1', i === last ? this.#onWritten : undefined);
    if (last > 0) this.#socket.uncork();
  }

  readonly #onWritten = (error?: Error | null): void => {
    this.#openWrites -= 1;
    if (this.#openWrites === 0 && this.#sentWhole.length > 0)
      for (const part of this.#sentWhole.splice(0)) if (!error && !this.#socket.destroyed) returnBuffer(part);
    this.#sendPortion();
    this.#onProgress();
  };
}
