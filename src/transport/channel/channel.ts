/**
 * A channel is one stream of an established link to another node. It carries frames (protocol messages) in order, from
 * this node's outbound ring buffers to the peer's inbound ring buffers.
 *
 *   outbound rings ─ StreamSender ─ send(range) ─▶ Channel ─▶ … ─▶ Channel ─ onRecords(range) ─▶ inbound rings
 *                             ◀─ onReleased(bytes) ─┘
 *
 * A link has a bulk and a control channel, whose frames may overtake each other (rule S24). Each byte range that is
 * sent consists of whole frames, each aligned to 64 bytes. It contains no padding records and does not wrap around the
 * end of the ring.
 *
 * Channels use sockets (tcp, tls), shared memory (shm) or libfabric (rdma). A link's sockets always stay open. They
 * carry the handshake, the messages that negotiate a faster pair of channels, and the frames if that pair fails.
 *
 * All of this runs on the transport worker's event loop, and no call blocks.
 */

import type { Reason } from '../../api/status/link-reasons.ts';
import type { ChannelKind } from '../../api/status/status.ts';

/** The callbacks by which a channel reports to its owner. They are never called from within `Channel.send`. */
export interface ChannelEvents {
  /**
   * Delivers whole, checksummed records at [offset, offset + size), and returns how many of those bytes the owner took.
   * If the owner takes fewer than `size`, the channel stops reading and delivers the remaining bytes again after
   * `resume`. The memory is valid only during the call.
   */
  onRecords(words: Int32Array, bytes: Uint8Array, offset: number, size: number): number;
  /**
   * Reports that the channel has finished with the oldest `size` bytes that were passed to `send` and not yet released.
   * The owner may now overwrite them.
   */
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
  /** Returns how many bytes `send` can accept now. The result is 0 while too much sent data is still in flight. */
  room(): number;
  /**
   * Sends the bytes [offset, offset + size) of an outbound ring buffer. `bytes` must be the same object in every call
   * for that ring, and must cover the ring's whole SharedArrayBuffer. `size` must not exceed `room()`, and the bytes
   * must not change until `onReleased` reports them.
   */
  send(bytes: Uint8Array, offset: number, size: number): void;
  /** Transmits all data that was passed to `send` since the last flush, batching it into one system call. */
  flush(): void;
  /**
   * Resumes the delivery of received records. The owner calls this when it has space again, after `onRecords` took only
   * part of the data.
   */
  resume(): void;
  /** Closes the channel, and sends the reason to the peer if that is still possible. Idempotent. */
  close(reason: Reason, detail: string): void;
}

/** The two channels of a link, bulk and control, indexed by STREAM_BULK and STREAM_CONTROL. */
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
  /** Returns the memory of the outbound rings of the stream `lane`: every array that `Channel.send` can be given. */
  sourcesOf(lane: number): readonly Uint8Array[];
  /** Returns a link number that no connection has used. */
  nextLinkNumber(): number;
  /**
   * Sends a message of up to NOTE_BYTES_MAX bytes over the control socket. Two nodes use such notes to agree on moving
   * their link to shared memory or RDMA. Notes arrive in order.
   */
  sendNote(bytes: Uint8Array): void;
  /**
   * Returns the callbacks for a new shared-memory or RDMA channel. `lane` is the channel's stream, bulk or control.
   * `channelOf` is a getter for that channel, which is created only after its callbacks.
   */
  eventsOf(lane: number, channelOf: () => Channel): ChannelEvents;
  /** Asks the transport worker to poll soon. */
  wake(): void;
  /**
   * Makes the link send over this pair of faster channels instead of its sockets. Receiving on the new channels works
   * even before this call. Frames that are still in a socket may be overtaken, which the protocol treats like any other
   * delay. If either channel closes, frames go over the sockets again and `onDowngraded` is called.
   */
  adopt(pair: ChannelPair): void;
}

/**
 * Negotiates channels that are faster than sockets for established links. Each transport worker has one upgrader for
 * shared memory and one for RDMA.
 */
export interface ChannelUpgrader {
  readonly kind: ChannelKind;
  /**
   * Starts negotiating faster channels for a link; both nodes call it when the link comes up. Returns undefined if this
   * upgrader's mechanism (shared memory or RDMA) cannot be used with the peer.
   */
  begin(link: UpgradeLink): UpgradeSession | undefined;
  close(): void;
}

export interface UpgradeSession {
  /** Receives a negotiation message from the peer's upgrader for the same mechanism (shared memory or RDMA). */
  onNote(bytes: Uint8Array): void;
  /**
   * Called in every iteration of the transport worker's event loop, to poll the channels for received data and
   * completed sends. Returns the amount of work done.
   */
  poll(): number;
  /**
   * Reports that the fast channels in use have failed, and that frames go over the sockets again. The session may offer
   * new channels later.
   */
  onDowngraded(reason: Reason, detail: string): void;
  /** Called every HOUSEKEEPING_MS to handle retries and deadlines. */
  onTick(nowMs: number): void;
  /**
   * Called when the link's sockets have closed. The session must then close the shared-memory or RDMA channels that it
   * created for the link.
   */
  close(): void;
}
