/**
 * A channel over a socket or any other duplex stream. It sends frames in bursts, whose format is in
 * transport/channel/burst.
 *
 *   send ─▶ checksum ─▶ header + the ring's own bytes ─ corked ─ flush ─▶ one writev ─ callback ─▶ onReleased
 *   read ─▶ one reused buffer ─▶ BurstReader ─▶ onRecords; if it takes only a part: pause, keep the rest, continue on resume
 *
 * The socket sends directly from the outbound ring buffer, so the ring may reuse those bytes only after the write
 * callback. A small burst is copied beside its header instead, because one plain write costs much less. A PING is
 * answered at once, and a half-open connection is detected by the time since the last received byte.
 */

import type { Duplex } from 'node:stream';
import { REASONS, type Reason, reasonOf } from '../../api/status/link-reasons.ts';
import { assert } from '../../base/assert.ts';
import { crc32c } from '../../base/crc32c.ts';
import { engineCallback } from '../../base/engine-failure.ts';
import { BURST_BYTES_TARGET, NOTE_BYTES_MAX, SEND_BYTES_MAX } from '../../base/limits.ts';
import type { BulkCopy } from '../../platform/memory/bulk-copy.ts';
import { countShared } from '../../platform/memory/gc-pressure.ts';
import { refusalIn } from '../connection/hello.ts';
import { describeError } from '../connection/peer-socket.ts';
import {
  BURST_DATA,
  BURST_GOODBYE,
  BURST_HEADER_BYTES,
  BURST_NOTE,
  BURST_PING,
  BURST_PONG,
  BurstHeaders,
  burstBytesMax,
} from './burst.ts';
import { BurstReader } from './burst-reader.ts';
import type { Channel, ChannelEvents } from './channel.ts';
import { writeDirectly } from './direct-write.ts';
import { readIntoOneBuffer } from './reused-buffer.ts';

/** The detail of a close whose reason the peer has sent. */
export const SAID_BY_PEER = 'said by the peer';

/**
 * The maximum number of bursts (units of transfer) whose socket write has not completed yet. The limit for bursts with
 * frames, `DATA_BURSTS_MAX`, is lower, to leave space for pings, pongs and upgrade negotiation messages.
 */
const BURSTS_MAX = 128;
const DATA_BURSTS_MAX = 112;
/**
 * After sending GOODBYE, the channel waits at most this long for it to be transmitted, and then destroys the socket.
 */
const LINGER_MS = 200;
const PINGS_SKIPPED_MAX = 9;
/** This many pings are never skipped, because the first one often meets a host that is busy starting. */
const FIRST_PINGS = 3;
/** The largest burst that is copied. Under TLS it is copied again, and should fit the pool of `Buffer.allocUnsafe`. */
const COPIED_BYTES_MAX = { tcp: 1 << 15, tls: 4000 };
/** The burst that is being sent. All channels of a thread share it. */
const copied = new Uint8Array(new SharedArrayBuffer(BURST_HEADER_BYTES + COPIED_BYTES_MAX.tcp));

export interface SocketEvents extends ChannelEvents {
  onNote(bytes: Uint8Array): void;
  onRoundTrip(microseconds: number): void;
  /** Called when the channel was full and can now accept data for sending again. */
  onRoom(): void;
  /** Called with the size of each burst that is sent, and of each chunk that is read. */
  onTraffic?: ((bytes: number) => void) | undefined;
}

export interface SocketChannelOptions {
  stream: Duplex;
  kind: 'tcp' | 'tls';
  linkNumber: number;
  lane: number;
  bulk: BulkCopy;
  events: SocketEvents;
  /** Returns monotonic milliseconds. */
  now(): number;
}

export class SocketChannel implements Channel {
  readonly kind: 'tcp' | 'tls';
  readonly linkNumber: number;
  /**
   * True while the channel has stopped reading from the socket, because the local consumer of its frames has no space
   * for more.
   */
  isStalled = false;
  readonly #stream: Duplex;
  readonly #lane: number;
  readonly #bulk: BulkCopy;
  readonly #events: SocketEvents;
  readonly #now: () => number;
  readonly #headers: BurstHeaders;
  readonly #reader: BurstReader;
  /**
   * For each unfinished socket write, oldest first, the number of bytes that it takes from the outbound ring buffers.
   * The number is 0 for writes without frames, such as pings.
   */
  readonly #written: number[] = [];
  #bytesInFlight = 0;
  #isFull = false;
  #isCorked = false;
  #isClosed = false;
  /** The number of bytes of the current burst (received batch of frames) that `onRecords` has already accepted. */
  #taken = 0;
  /**
   * Bytes that were read from the socket but not parsed yet, because delivery stalled. `resume` processes them.
   * Undefined unless the channel is stalled.
   */
  #rest: Uint8Array | undefined = undefined;
  #hasTriedOneBuffer = false;
  #heardMs: number;
  #wasPinged = false;
  #pings = 0;
  #pingsSkipped = 0;

  /**
   * The constructor starts reading from the socket at once, so the callbacks in `options.events` must be ready to be
   * called.
   */
  constructor(options: SocketChannelOptions) {
    const { stream, kind, linkNumber, lane, bulk, events, now } = options;
    this.kind = kind;
    this.linkNumber = linkNumber;
    this.#stream = stream;
    this.#lane = lane;
    this.#bulk = bulk;
    this.#events = events;
    this.#now = now;
    this.#headers = new BurstHeaders(BURSTS_MAX, linkNumber, lane);
    this.#reader = new BurstReader(linkNumber, lane, bulk);
    this.#heardMs = now();
    stream.on('error', (error) => this.#end('closed', describeError(error)));
    stream.on('end', () => this.#end('closed', 'by the peer'));
    stream.on('close', () => this.#end('closed', 'by the network'));
    stream.on('data', (chunk: Uint8Array) => {
      if (this.#onData(chunk, chunk.length)) this.#tryOneBuffer();
    });
    stream.resume();
  }

  room(): number {
    const isFull = this.#isClosed || this.#bytesInFlight >= SEND_BYTES_MAX || this.#written.length >= DATA_BURSTS_MAX;
    this.#isFull = isFull;
    return isFull ? 0 : burstBytesMax(this.#lane);
  }

  send(bytes: Uint8Array, offset: number, size: number): void {
    assert(size > 0 && size <= burstBytesMax(this.#lane), 'a burst must be within its size limits');
    assert(!this.#isClosed, 'a closed channel must not be used to send');
    this.#bytesInFlight += size;
    this.#events.onTraffic?.(size);
    if (size <= COPIED_BYTES_MAX[this.kind] && !this.#isCorked) {
      this.#sendCopy(bytes, offset, size);
      return;
    }
    this.#writeHeader(BURST_DATA, size, this.#bulk.crc32c(bytes, offset, size), 0);
    this.#written.push(size);
    this.#stream.write(Buffer.from(bytes.buffer, bytes.byteOffset + offset, size), this.#onWritten);
  }

  #sendCopy(bytes: Uint8Array, offset: number, size: number): void {
    const end = BURST_HEADER_BYTES + size;
    const at = this.#headers.write(BURST_DATA, size, this.#bulk.crc32c(bytes, offset, size), 0);
    for (let i = 0; i < BURST_HEADER_BYTES; i++) copied[i] = this.#headers.bytes[at + i];
    this.#bulk.copy(bytes, offset, copied, BURST_HEADER_BYTES, size);
    // Ring space is released in order, so no earlier write may be unfinished.
    const sent = this.#written.length === 0 ? writeDirectly(this.#stream, copied, end) : 0;
    this.#written.push(size);
    if (sent === end) this.#onWritten();
    else this.#stream.write(Buffer.from(copied.subarray(sent, end)), this.#onWritten);
  }

  flush(): void {
    if (!this.#isCorked) return;
    this.#isCorked = false;
    this.#stream.uncork();
  }

  /**
   * Sends a ping, unless the peer's own ping has just shown that the link is alive. Every tenth ping is sent anyway, to
   * measure the round-trip time.
   */
  ping(): void {
    this.#pings += 1;
    const maySkip = this.#wasPinged && this.#pings > FIRST_PINGS;
    this.#pingsSkipped = maySkip && this.#pingsSkipped < PINGS_SKIPPED_MAX ? this.#pingsSkipped + 1 : 0;
    this.#wasPinged = false;
    if (this.#pingsSkipped === 0) this.pingNow();
  }

  /** Sends a ping, and returns true, unless too many socket writes are unfinished. */
  pingNow(): boolean {
    if (!this.#hasBurstRoom()) return false;
    this.#writeSmall(BURST_PING, clockStamp(this.#now()));
    return true;
  }

  /** Returns the milliseconds since the last received byte, or 0 while this end has paused reading. */
  silentMs(nowMs: number): number {
    return this.isStalled ? 0 : nowMs - this.#heardMs;
  }

  /**
   * Resets the time since the last received byte, so that the silence so far does not count toward the idle timeout.
   */
  forgive(): void {
    this.#heardMs = this.#now();
  }

  /**
   * Sends a note, which is a small control message outside the stream of frames. The note is dropped if too many socket
   * writes are unfinished. If it was part of a shared-memory or RDMA negotiation, that negotiation times out and is
   * retried.
   */
  sendNote(bytes: Uint8Array): void {
    assert(bytes.length > 0 && bytes.length <= NOTE_BYTES_MAX, 'a note must be within its size limits');
    if (this.#isClosed || !this.#hasBurstRoom()) return;
    // Nodes exchange notes every second, so a note takes no shared buffer, which V8 would not count as garbage.
    this.#writeHeader(BURST_NOTE, bytes.length, crc32c(bytes, 0, bytes.length, 0), 0);
    this.#written.push(0);
    this.#stream.write(Buffer.from(bytes), this.#onWritten);
    this.flush();
  }

  resume(): void {
    if (!this.isStalled || this.#isClosed) return;
    this.isStalled = false;
    this.#heardMs = this.#now();
    const rest = this.#rest as Uint8Array;
    this.#rest = undefined;
    this.#consume(rest, rest.length);
    if (!this.isStalled && !this.#isClosed) this.#stream.resume();
  }

  close(reason: Reason, detail: string): void {
    if (this.#isClosed) return;
    // Send a GOODBYE message only if no frames are waiting to be written; otherwise destroy the socket at once. After
    // closing, the outbound ring buffer may overwrite those frames, so a socket that stayed open could transmit corrupt
    // data.
    if (this.#bytesInFlight === 0 && this.#stream.writable && this.#hasBurstRoom()) this.#sayGoodbye(reason);
    else this.#stream.destroy();
    this.#end(reason, detail);
  }

  #sayGoodbye(reason: Reason): void {
    const stream = this.#stream;
    this.#writeSmall(BURST_GOODBYE, REASONS[reason].code);
    stream.end();
    const timer = setTimeout(() => stream.destroy(), LINGER_MS);
    stream.once('close', () => clearTimeout(timer));
    stream.once('finish', () => stream.destroy());
  }

  #end(reason: Reason, detail: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    if (this.#isCorked) this.flush();
    if (!this.#stream.writableEnded) this.#stream.destroy();
    this.#rest = undefined;
    this.#events.onClosed(reason, detail);
  }

  #hasBurstRoom(): boolean {
    return this.#written.length < BURSTS_MAX - 1;
  }

  #writeSmall(kind: number, stamp: number): void {
    if (this.#isClosed) return;
    this.#writeHeader(kind, 0, 0, stamp);
    this.flush();
  }

  /**
   * Writes a burst header to the socket. For a burst without a body, such as a ping, the completion callback is
   * attached to this write; otherwise the caller attaches it to the write of the body.
   */
  #writeHeader(kind: number, length: number, crc: number, stamp: number): void {
    if (!this.#isCorked) {
      this.#isCorked = true;
      this.#stream.cork();
    }
    const at = this.#headers.write(kind, length, crc, stamp);
    const header = Buffer.from(this.#headers.bytes.buffer, at, BURST_HEADER_BYTES);
    if (length > 0) {
      this.#stream.write(header);
      return;
    }
    this.#written.push(0);
    this.#stream.write(header, this.#onWritten);
  }

  readonly #onWritten = engineCallback((error?: Error | null): void => {
    if (this.#isClosed || (error !== undefined && error !== null)) return;
    const size = this.#written.shift() as number;
    if (size === 0) return;
    this.#bytesInFlight -= size;
    this.#events.onReleased(size);
    if (this.#isFull && this.room() > 0) this.#events.onRoom();
  });

  /** Switches to reading without allocation, once the bytes that arrived during the handshake have been consumed. */
  #tryOneBuffer(): void {
    if (this.#hasTriedOneBuffer || this.#isClosed || this.#stream.readableLength > 0) return;
    this.#hasTriedOneBuffer = true;
    const chunk = new Uint8Array(new SharedArrayBuffer(Math.min(BURST_BYTES_TARGET, burstBytesMax(this.#lane))));
    countShared(chunk.length);
    if (readIntoOneBuffer(this.#stream, chunk, (size) => this.#onData(chunk, size)) && this.#bulk.isNative)
      this.#reader.sharedChunk = chunk;
  }

  /** Handles the first `size` bytes of `chunk`, which the next read may overwrite. Returns false if delivery is stalled. */
  #onData(chunk: Uint8Array, size: number): boolean {
    if (this.#isClosed) return true;
    this.#heardMs = this.#now();
    this.#events.onTraffic?.(size);
    if (this.#rest !== undefined) {
      // Delivery is stalled and the socket is paused, but it had already read this chunk. Keep the chunk until
      // `resume`.
      this.#rest = Buffer.concat([this.#rest, chunk.subarray(0, size)]);
      return false;
    }
    this.#consume(chunk, size);
    // The rest is copied here and not in `#consume`, which runs again for every retry.
    if (this.#rest !== undefined) this.#rest = Buffer.from(this.#rest);
    return !this.isStalled;
  }

  #consume(chunk: Uint8Array, end: number): void {
    const reader = this.#reader;
    let at = 0;
    while (!this.#isClosed && (at < end || reader.isComplete)) {
      if (!reader.isComplete) at = reader.take(chunk, at, end);
      if (reader.violation !== undefined) {
        // The dialer does not wait for an answer to its last hello, so a rejection of that hello arrives here.
        const refusal = refusalIn(reader.header.bytes);
        if (refusal === undefined) this.close(reader.violation, 'a burst on an established connection');
        else this.#end(refusal, SAID_BY_PEER);
      } else if (reader.isComplete && !this.#use()) {
        this.isStalled = true;
        this.#rest = chunk.subarray(at, end);
        this.#stream.pause();
        return;
      }
    }
  }

  /**
   * Handles the burst (unit of transfer) that has just been read. Returns false if `onRecords` accepted only some of
   * its frames, so that the others must be delivered later.
   */
  #use(): boolean {
    const { header, body, bodyWords } = this.#reader;
    switch (header.kind) {
      case BURST_DATA:
        this.#taken += this.#events.onRecords(bodyWords, body, this.#taken, header.length - this.#taken);
        if (this.#isClosed || this.#taken < header.length) return this.#isClosed;
        this.#taken = 0;
        break;
      case BURST_PING:
        this.#wasPinged = true;
        if (this.#hasBurstRoom()) this.#writeSmall(BURST_PONG, header.stamp);
        break;
      case BURST_PONG:
        this.#events.onRoundTrip((clockStamp(this.#now()) - header.stamp) >>> 0);
        break;
      case BURST_NOTE:
        this.#events.onNote(Uint8Array.from(body.subarray(0, header.length)));
        break;
      default:
        this.#end(reasonOf(header.stamp), SAID_BY_PEER);
        return true;
    }
    this.#reader.next();
    return true;
  }
}

/** Converts a time to microseconds that wrap at 32 bits. */
function clockStamp(nowMs: number): number {
  return Math.floor((nowMs * 1000) % 2 ** 32) | 0;
}
