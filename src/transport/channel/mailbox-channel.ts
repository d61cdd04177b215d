/**
 * A channel over shared memory or libfabric, implemented by the native addon. The sender writes each burst (batch of
 * frames) directly into the peer's mailbox, which is a receive buffer.
 *
 *   send ─▶ linkSend ─▶ peer's mailbox          (directly from the ring; retried if the provider's queue is full)
 *   poll ─▶ linkReleased ─▶ onReleased
 *        ─▶ linkPoll ─▶ private copy, checksummed ─▶ onRecords; if it takes only a part: stall until resume
 *
 * Some libfabric providers never report that a peer is gone, so the channel closes if no send completes for
 * FABRIC_SILENT_MS_MAX.
 * @hot
 */
import { constants } from 'node:os';
import { getSystemErrorName } from 'node:util';
import type { Reason } from '../../api/status/link-reasons.ts';
import { assert } from '../../base/assert.ts';
import {
  CONTROL_MAILBOX_TAKE_BYTES,
  FABRIC_SILENT_MS_MAX,
  FRAME_ALIGNMENT,
  MAILBOX_BURSTS_MAX,
  MAILBOX_TAKE_BYTES,
} from '../../base/limits.ts';
import type { LinkBinding } from '../../platform/addon/binding.ts';
import { STREAM_CONTROL } from '../transport.ts';
import { burstBytesMax } from './burst.ts';
import type { Channel, ChannelEvents } from './channel.ts';

const { EBADMSG, EPROTO } = constants.errno;
/**
 * The addon's `linkPoll` puts a header of this size before each received burst (batch of frames). The header's first
 * 32-bit word is the burst's length.
 */
const ENTRY_HEADER_BYTES = 64;

export interface MailboxBinding
  extends Pick<
    LinkBinding,
    'linkSend' | 'linkHasRoom' | 'linkPoll' | 'linkReleased' | 'linkArm' | 'linkReason' | 'linkClose'
  > {
  attach(view: Uint8Array): number;
  detach(id: number): void;
}

export interface MailboxChannelOptions {
  binding: MailboxBinding;
  kind: 'shm' | 'rdma';
  /** The libfabric provider's name, for status output. */
  provider: string;
  /** The handle by which the native addon identifies the connection. The channel owns the handle and closes it. */
  link: number;
  linkNumber: number;
  lane: number;
  /**
   * Maps each outbound ring buffer to the id by which the native addon refers to its memory. The ids stay valid until
   * the worker exits.
   */
  regions: RegionIds;
  events: ChannelEvents;
  now(): number;
}

/** Registers each ring's shared memory with the addon once per thread, and caches the id that the addon returns. */
export class RegionIds {
  readonly #ids = new Map<Uint8Array, number>();
  readonly #binding: MailboxBinding;

  constructor(binding: MailboxBinding) {
    this.#binding = binding;
  }

  of(bytes: Uint8Array): number {
    const known = this.#ids.get(bytes);
    if (known !== undefined) return known;
    const id = this.#binding.attach(bytes);
    assert(id >= 0, 'the addon must accept shared memory');
    this.#ids.set(bytes, id);
    return id;
  }
}

export class MailboxChannel implements Channel {
  readonly kind: 'shm' | 'rdma';
  readonly provider: string;
  readonly linkNumber: number;
  /** True while the channel has stopped receiving, because the local consumer of its frames has no space for more. */
  isStalled = false;
  readonly #binding: MailboxBinding;
  readonly #link: number;
  readonly #lane: number;
  readonly #regions: RegionIds;
  readonly #events: ChannelEvents;
  readonly #now: () => number;
  readonly #burstMax: number;
  /**
   * The receive buffer, which holds bursts up to offset `#filled`. `#at` is the offset of the burst being delivered,
   * and `#taken` is the number of its bytes that have been delivered.
   */
  readonly #bytes: Uint8Array;
  readonly #words: Int32Array;
  readonly #takeId: number;
  #filled = 0;
  #at = 0;
  #taken = 0;
  /**
   * The sizes of the sends that have not completed yet, as a circular buffer. `#sent` counts the sends that were
   * started, and `#released` those that have completed.
   */
  readonly #sizes = new Int32Array(MAILBOX_BURSTS_MAX);
  #sent = 0;
  #released = 0;
  #movedMs = 0;
  /**
   * The memory, offset and size of a burst that the addon could not accept yet and that must be retried. `#waitingSize`
   * is 0 if there is no such burst.
   */
  #waitingBytes: Uint8Array | undefined = undefined;
  #waitingOffset = 0;
  #waitingSize = 0;
  #error = 0;
  #isClosed = false;

  constructor(options: MailboxChannelOptions) {
    const { binding, kind, provider, link, linkNumber, lane, regions, events, now } = options;
    this.kind = kind;
    this.provider = provider;
    this.linkNumber = linkNumber;
    this.#binding = binding;
    this.#link = link;
    this.#lane = lane;
    this.#regions = regions;
    this.#events = events;
    this.#now = now;
    this.#burstMax = burstBytesMax(lane);
    const memory = new SharedArrayBuffer(lane === STREAM_CONTROL ? CONTROL_MAILBOX_TAKE_BYTES : MAILBOX_TAKE_BYTES);
    this.#bytes = new Uint8Array(memory);
    this.#words = new Int32Array(memory);
    this.#takeId = binding.attach(this.#bytes);
    assert(this.#takeId >= 0, 'the addon must accept shared memory');
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  room(): number {
    if (this.#isClosed || this.#error !== 0 || this.#waitingSize > 0) return 0;
    if (this.#sent - this.#released >= MAILBOX_BURSTS_MAX) return 0;
    const room = this.#binding.linkHasRoom(this.#link, this.#burstMax);
    if (room < 0) this.#error = room;
    return room === 1 ? this.#burstMax : 0;
  }

  send(bytes: Uint8Array, offset: number, size: number): void {
    assert(size > 0 && size <= this.#burstMax, 'a burst must be within its size limits');
    assert(!this.#isClosed, 'a closed channel must not be used to send');
    assert(this.#waitingSize === 0, 'a waiting burst must be sent first');
    if (this.#sent === this.#released) this.#movedMs = this.#now();
    this.#sizes[this.#sent % MAILBOX_BURSTS_MAX] = size;
    this.#sent += 1;
    this.#waitingBytes = bytes;
    this.#waitingOffset = offset;
    this.#waitingSize = size;
    this.#push();
  }

  /**
   * On a shared-memory channel, tells the owner that it may reuse the sent bytes, which `send` has already copied. On
   * an RDMA channel this does nothing, because the network card reports completion later.
   */
  flush(): void {
    if (this.kind === 'shm') this.#settle();
  }

  resume(): void {
    if (!this.isStalled || this.#isClosed) return;
    this.isStalled = false;
    this.#use();
  }

  /**
   * Retries a waiting send, releases completed sends and delivers received bursts. Returns 0 only if the caller may
   * sleep, in which case the addon wakes the caller when there is new work.
   */
  poll(): number {
    if (this.#isClosed) return 0;
    if (this.#waitingSize > 0) this.#push();
    let work = this.#settle();
    if (!this.isStalled && !this.#isClosed) work += this.#take();
    if (this.#error !== 0) this.#fail(this.#error);
    if (work > 0 || this.#isClosed) return work;
    if (this.isStalled) return 0;
    return this.#binding.linkArm(this.#link) ? 0 : 1;
  }

  /** Closes the channel if its sends have stopped completing. */
  check(nowMs: number): void {
    if (this.#isClosed || this.#sent === this.#released) return;
    if (nowMs - this.#movedMs > FABRIC_SILENT_MS_MAX) this.close('silent', 'sends are not completing');
  }

  close(reason: Reason, detail: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#binding.linkClose(this.#link);
    this.#binding.detach(this.#takeId);
    this.#events.onClosed(reason, detail);
  }

  #push(): void {
    const id = this.#regions.of(this.#waitingBytes as Uint8Array);
    const taken = this.#binding.linkSend(this.#link, id, this.#waitingOffset, this.#waitingSize, this.#lane);
    if (taken < 0) this.#error = taken;
    if (taken !== 0) this.#waitingSize = 0;
  }

  /**
   * Tells the owner that it may reuse the bytes of the sends that have completed. Returns 1 if there were any, and
   * otherwise 0.
   */
  #settle(): number {
    if (this.#sent === this.#released) return 0;
    const released = this.#binding.linkReleased(this.#link);
    if (released <= this.#released) return 0;
    let size = 0;
    for (; this.#released < released; this.#released += 1) {
      size += this.#sizes[this.#released % MAILBOX_BURSTS_MAX];
    }
    this.#movedMs = this.#now();
    this.#events.onReleased(size);
    return 1;
  }

  #take(): number {
    const filled = this.#binding.linkPoll(this.#link, this.#takeId, 0, this.#bytes.length);
    if (filled < 0) {
      this.#error = filled;
      return 0;
    }
    if (filled === 0) return 0;
    this.#filled = filled;
    this.#at = 0;
    this.#taken = 0;
    this.#use();
    return 1;
  }

  /**
   * Passes the received frames to `onRecords`. If the callback takes only part of them, the channel stalls until
   * `resume` is called.
   */
  #use(): void {
    while (this.#at < this.#filled && !this.#isClosed) {
      const length = this.#words[this.#at >> 2];
      if (length < FRAME_ALIGNMENT || length % FRAME_ALIGNMENT !== 0) {
        this.close('malformed', 'a burst is not a whole number of frames');
        return;
      }
      const left = length - this.#taken;
      const offset = this.#at + ENTRY_HEADER_BYTES + this.#taken;
      const taken = this.#events.onRecords(this.#words, this.#bytes, offset, left);
      if (taken < left) {
        this.#taken += taken;
        this.isStalled = true;
        return;
      }
      this.#at += ENTRY_HEADER_BYTES + length;
      this.#taken = 0;
    }
  }

  #fail(error: number): void {
    if (error === -EBADMSG) this.close('checksum', 'the mailbox contains invalid data');
    else if (error === -EPROTO) this.close('malformed', 'the peer reported an impossible position');
    else this.close('closed', getSystemErrorName(error));
  }
}
