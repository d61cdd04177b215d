/**
 * Transport port: moves frames between the workers of different replicas. One implementation per worker.
 *
 * A frame is a 64-byte header (transport/frame) and, for some kinds, the bytes of a value right behind it. Frames of one lane
 * towards one member arrive in order or not at all; the two lanes overtake each other (S24).
 */
import type { MemberIndex } from '../base/types.ts';

/** Receives one inbound frame: header at byte `offset` of `bytes` (word offset / 4 of `words`), `size` bytes in all. */
export type FrameHandler = (words: Int32Array, bytes: Uint8Array, offset: number, size: number) => void;

export interface Transport {
  /**
   * Reserves a frame of `size` bytes towards `member`; returns the byte offset of its header in `outBytes`, or -1 when
   * the link is down or its ring is full (counted; the core treats it as loss and sends again).
   * The ring owns words 0 and 1 of the header (size and record type); the caller fills the rest, then publishes.
   */
  claim(member: MemberIndex, size: number, bulk: boolean): number;
  readonly outBytes: Uint8Array;
  readonly outWords: Int32Array;
  /** `mayWait`: a worker of this process need not be woken for it. */
  publish(mayWait?: boolean): void;
  abandon(): void;
  /** True when a frame of `size` bytes towards `member` would find room on the bulk lane now. */
  hasRoom(member: MemberIndex, size: number): boolean;
  /** Hands over at most `limit` inbound frames per link, control lanes first; returns how many. */
  poll(handler: FrameHandler, limit: number): number;
  /** True when an inbound frame waits. */
  hasInbound(): boolean;
  /** Rings the doorbells of the members that got frames since the last call. */
  flush(): void;
}

/** Index of a lane, also on the wire. */
export const STREAM_BULK = 0;
export const STREAM_CONTROL = 1;
export const STREAMS = 2;

/**
 * A link of this worker. Its rings end at the worker of another replica that hosts the same groups (replicas in one process), or at
 * the transport worker of this node, which carries frames to and from the peer's node.
 */
export interface PeerLinkData {
  memberIndex: number;
  outboundBulk: SharedArrayBuffer;
  outboundControl: SharedArrayBuffer;
  inboundBulk: SharedArrayBuffer;
  inboundControl: SharedArrayBuffer;
  /** Worker block of whoever reads the outbound rings: its doorbell is rung after a burst. */
  peerBlock: SharedArrayBuffer;
  /** How that doorbell wakes: the transport worker has an event loop. Default 'thread'. */
  wakeKind?: WakeKind;
  /** The node's link status block; frames are taken only while its line for `memberIndex` says LINK_UP. Absent: always up. */
  linkStatus?: SharedArrayBuffer;
}

/** 'thread': parks natively where the addon is loaded. 'eventLoop': waits with `Atomics.waitAsync`. The kinds do not wake each other. */
export type WakeKind = 'thread' | 'eventLoop';
