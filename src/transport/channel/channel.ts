/**
 * A channel is one stream of an established link to another node. It carries ranges of ring bytes in order.
 *
 *   outbound rings ─ StreamSender ─ send(range) ─▶ Channel ─▶ … ─▶ Channel ─ onRecords(range) ─▶ inbound rings
 *                             ◀─ onReleased(bytes) ─┘
 *
 * A link has a bulk and a control channel, which may overtake each other (S24). A range consists of whole frames, each
 * aligned to 64 bytes. It contains no padding records and does not wrap around the ring.
 *
 * Channels use sockets (tcp, tls), shared memory (shm) or libfabric (rdma). A link's sockets always stay open. They
 * carry the handshake, the notes that negotiate a faster pair of channels, and the frames if that pair fails.
 *
 * All of this runs on the transport worker's event loop, and no call blocks.
 */

import type { Reason } from '../../api/link-reasons.ts';
import type { ChannelKind } from '../../api/status.ts';

/** The callbacks of a channel's owner. None is called from within `send`. */
export interface ChannelEvents {
  /**
   * Delivers whole, checksummed records at [offset, offset + size), and returns how many of those bytes the owner took.
   * If the owner takes fewer than `size`, the channel stops reading and delivers the remaining bytes again after
   * `resume`. The memory is valid only during the call.
   */
  onRecords(words: Int32Array, bytes: Uint8Array, offset: number, size: number): number;
  /** Reports that the next `size` bytes that were passed to `send` may be overwritten. */
  onReleased(size: number): void;
  /**
   * Called once when the channel ends, for any reason. After this call, all sent bytes that were still in flight may be
   * overwritten.
   */
  onClosed(reason: Reason, detail: string): void;
}

export interface Channel {
  readonly kind: ChannelKind;
  /** The libfabric provider, if the channel uses one. */
  readonly provider?: string;
  /**
   * A number that is unique to this connection, so that data from another connection is recognized and rejected (rule
   * S24).
   */
  readonly linkNumber: number;
  /** Returns how many bytes `send` accepts now. It is 0 while too much is in flight. */
  room(): number;
  /**
   * Sends the bytes [offset, offset + size) of an outbound ring. `bytes` must be the same object in every call for that
   * ring, and must cover the ring's whole SharedArrayBuffer. `size` must not exceed `room()`, and the bytes must not
   * change until `onReleased` reports them.
   */
  send(bytes: Uint8Array, offset: number, size: number): void;
  /** Transmits everything sent since the last flush, with one system call for many ranges. */
  flush(): void;
  /** Makes a stalled channel deliver records again, because its owner has space for them. */
  resume(): void;
  /** Closes the channel, and sends the reason to the peer if that is still possible. Idempotent. */
  close(reason: Reason, detail: string): void;
}

/** Both channels of a link, indexed by stream. */
export type ChannelPair = readonly [bulk: Channel, control: Channel];

/** What a `ChannelUpgrader` needs from an established socket link in order to negotiate faster channels for it. */
export interface UpgradeLink {
  readonly memberIndex: number;
  /** The number that identifies the link's current socket connection. */
  readonly linkNumber: number;
  /** True on the node that opened the connection. That node offers the upgrade to faster channels. */
  readonly isDialer: boolean;
  /** True if the peer has authenticated with a certificate. */
  readonly isAuthenticated: boolean;
  readonly remoteAddress: string;
  /** Returns a link number that no connection has used. */
  nextLinkNumber(): number;
  /**
   * Sends a note, which is a negotiation message of up to NOTE_BYTES_MAX bytes, to the peer's upgrader over the control
   * socket. Notes arrive in order.
   */
  sendNote(bytes: Uint8Array): void;
  /**
   * Returns the callbacks for a new fast channel. `lane` is the channel's stream, bulk or control. `channelOf` must
   * return the channel once it exists.
   */
  eventsOf(lane: number, channelOf: () => Channel): ChannelEvents;
  /** Asks the transport worker to poll soon. */
  wake(): void;
  /**
   * Switches sending from the sockets to this pair of faster channels. Receiving on them works earlier, as soon as
   * `eventsOf` has supplied their callbacks. If either channel closes, frames go over the sockets again and
   * `onDowngraded` is called.
   */
  adopt(pair: ChannelPair): void;
}

/** Creates faster channels for established links. Each transport worker has one upgrader per mechanism. */
export interface ChannelUpgrader {
  readonly kind: ChannelKind;
  /** Called at both ends when a link comes up. Returns undefined if this mechanism cannot serve the link. */
  begin(link: UpgradeLink): UpgradeSession | undefined;
  close(): void;
}

export interface UpgradeSession {
  /** Receives a negotiation message from the peer's upgrader for the same mechanism (shared memory or RDMA). */
  onNote(bytes: Uint8Array): void;
  /** Called on every iteration to poll the channels for arrivals and completions. Returns the amount of work done. */
  poll(): number;
  /**
   * Reports that the fast channels in use have failed, and that frames go over the sockets again. The session may offer
   * new channels later.
   */
  onDowngraded(reason: Reason, detail: string): void;
  /** Called every HOUSEKEEPING_MS to handle retries and deadlines. */
  onTick(nowMs: number): void;
  /** Called when the sockets have closed. It must close the channels that were created for this link. */
  close(): void;
}
