/**
 * The interface through which a group worker exchanges frames with other replicas.
 *
 * A frame is a 64-byte header (transport/frame), followed by a value for some kinds. Within one stream to one member,
 * frames arrive in order or not at all. The bulk and control streams may overtake each other (S24).
 */
import type { MemberIndex } from '../base/types.ts';

/** Handles one inbound frame of `size` bytes at byte `offset`. `words` and `bytes` are views of the same memory. */
export type FrameHandler = (words: Int32Array, bytes: Uint8Array, offset: number, size: number) => void;

export interface Transport {
  /**
   * Reserves space for a frame of `size` bytes to `member`, and returns its offset in `outBytes`. Returns -1 if the
   * link is down or its ring buffer is full, which the Paxos layer treats like any lost message. This call writes the
   * frame's size and record type. The caller writes the other header fields and the value, and then calls `publish`.
   */
  claim(member: MemberIndex, size: number, bulk: boolean): number;
  readonly outBytes: Uint8Array;
  readonly outWords: Int32Array;
  /**
   * Makes the frames that were reserved with `claim` visible to the receiver. If `mayWait` is true and the receiver is
   * a worker in this process, it is not woken, and finds the frames when it next polls.
   */
  publish(mayWait?: boolean): void;
  abandon(): void;
  /** Returns true if the bulk stream to `member` has space for a frame of `size` bytes. */
  hasRoom(member: MemberIndex, size: number): boolean;
  /** Delivers at most `limit` inbound frames per link, control frames first, and returns their number. */
  poll(handler: FrameHandler, limit: number): number;
  /** Wakes the threads that receive the frames that were published since the last call. */
  flush(): void;
  /** Makes the next flush send the frames that have been waiting. */
  tick?(): void;
  /** Returns the least recent round trip to `member` in microseconds, or 0 if it is unknown or in this process. */
  roundTripUs?(member: MemberIndex): number;
  /** Returns a number that changes whenever the link to `member` reconnects, or 0 while it is down. */
  linkSerial?(member: MemberIndex): number;
  /** Returns how long values have recently waited in the link to `member` (link/backlog-meter.ts). */
  backlogMs?(member: MemberIndex): number;
}

/**
 * The indices of a link's two streams: the bulk stream for values, and the control stream for small messages such as
 * heartbeats. These numbers also appear on the wire.
 */
export const STREAM_BULK = 0;
export const STREAM_CONTROL = 1;
export const STREAMS = 2;

/**
 * The ring buffers through which a group worker exchanges frames with one other replica. At their other end is that
 * replica's worker if it runs in the same process, and otherwise this node's transport worker.
 */
export interface PeerLinkData {
  memberIndex: number;
  outboundBulk: SharedArrayBuffer;
  outboundControl: SharedArrayBuffer;
  inboundBulk: SharedArrayBuffer;
  inboundControl: SharedArrayBuffer;
  /**
   * The shared control memory of the thread that reads the outbound rings. It contains the doorbell that wakes that
   * thread.
   */
  peerBlock: SharedArrayBuffer;
  /**
   * How the thread that reads the outbound rings waits for work. The default is 'thread'; the transport worker uses
   * 'eventLoop'.
   */
  wakeKind?: WakeKind;
  /**
   * The shared memory in which the transport worker publishes link states. Outbound frames are accepted only while it
   * shows this link as up. If this field is absent, the link is always up.
   */
  linkStatus?: SharedArrayBuffer;
}

/**
 * How a worker waits for work, which determines how it must be woken. A 'thread' worker blocks, inside the native addon
 * if that is loaded. An 'eventLoop' worker waits with `Atomics.waitAsync`.
 */
export type WakeKind = 'thread' | 'eventLoop';
