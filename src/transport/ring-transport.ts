/**
 * The transport of a group worker, which consists of ring buffers in shared memory. Within one process, a worker's
 * outbound ring is its peer's inbound ring. For a peer on another node, the other end of the rings is this node's
 * transport worker.
 *
 *   this worker ─ outboundBulk, outboundControl ─▶ peer's worker, or transport worker ══ socket ══ …
 *               ◀─ inboundBulk, inboundControl ───
 *
 * While a link is down, frames for it are dropped, so that no stale frames are sent when it reconnects
 * (rule S24). Each direction has a bulk and a control stream, so that heartbeats never queue behind values. Receivers
 * are woken once per flush, not once per frame. Frames that may wait (replica/group/quorum-wakeup) go to another node
 * together with its next urgent frame, or at the next tick.
 * @hot
 */

import { assert } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { MemberIndex } from '../base/types.ts';
import { Doorbell, type Waker } from '../rings/doorbell.ts';
import {
  LINE_WORDS,
  LINK_BACKLOG_WORD,
  LINK_CONNECTS_WORD,
  LINK_LEAST_RTT_WORD,
  LINK_STATE_WORD,
  LINK_UP,
  TYPE_FRAME,
  WORKER_DOORBELL_WORD,
} from '../rings/layout.ts';
import { RingConsumer, RingProducer } from '../rings/ring.ts';
import type { FrameHandler, Transport, WakeKind } from './transport.ts';

const FRAME_ALIGNMENT = 64;
/**
 * A stand-in for the shared link status memory that always reads as "up". It is used for links whose status is not
 * tracked.
 */
const ALWAYS_UP = new Int32Array([LINK_UP]);

/**
 * The shared memory of one link: its four ring buffers (bulk and control, in each direction), and the control memory
 * through which the thread at the other end is woken. `PeerLinkData` has the same shape.
 */
export interface MemoryLink {
  memberIndex: MemberIndex;
  outboundBulk: SharedArrayBuffer;
  outboundControl: SharedArrayBuffer;
  inboundBulk: SharedArrayBuffer;
  inboundControl: SharedArrayBuffer;
  peerBlock: SharedArrayBuffer;
  wakeKind?: WakeKind;
  linkStatus?: SharedArrayBuffer;
}

/** Returns the mechanism that wakes the thread whose shared control memory is `block`. */
export type WakerOf = (block: SharedArrayBuffer, kind: WakeKind) => Waker;

/** The inbound and outbound rings for one member. */
class LinkEnds {
  readonly outBulk: RingProducer;
  readonly outControl: RingProducer;
  readonly inBulk: RingConsumer;
  readonly inControl: RingConsumer;
  readonly doorbell: Doorbell;
  /**
   * True if the other end of the rings is a group worker in this process, and false if it is the transport worker. A
   * group worker polls its rings at every timer tick, so it need not be woken for frames that can wait. The transport
   * worker sends whatever it sees, so such frames are hidden from it.
   */
  readonly isLocal: boolean;
  /** True if frames were published since the last flush, so the next flush must wake the receiving thread. */
  isRingDue = false;
  /** True while frames that may wait are hidden in the outbound rings. */
  hasHeld = false;
  /** The number of inbound control frames delivered in the current poll. */
  controlCount = 0;
  private readonly status: Int32Array;
  private readonly stateWord: number;

  constructor(link: MemoryLink, waker: Waker) {
    this.outBulk = new RingProducer(link.outboundBulk, FRAME_ALIGNMENT);
    this.outControl = new RingProducer(link.outboundControl, FRAME_ALIGNMENT);
    this.inBulk = new RingConsumer(link.inboundBulk, FRAME_ALIGNMENT);
    this.inControl = new RingConsumer(link.inboundControl, FRAME_ALIGNMENT);
    this.doorbell = new Doorbell(link.peerBlock, WORKER_DOORBELL_WORD, waker);
    this.isLocal = link.wakeKind !== 'eventLoop';
    this.status = link.linkStatus === undefined ? ALWAYS_UP : new Int32Array(link.linkStatus);
    this.stateWord = link.linkStatus === undefined ? 0 : link.memberIndex * LINE_WORDS + LINK_STATE_WORD;
    assert(this.stateWord < this.status.length, 'the link must have an entry in the status block');
  }

  isUp(): boolean {
    return Atomics.load(this.status, this.stateWord) === LINK_UP;
  }

  /** Returns a word of the link's status, or 0 if that is not tracked. */
  load(word: number): number {
    if (this.status === ALWAYS_UP) return 0;
    return Atomics.load(this.status, this.stateWord - LINK_STATE_WORD + word);
  }
}

export class RingTransport implements Transport {
  outBytes: Uint8Array = new Uint8Array(0);
  outWords: Int32Array = new Int32Array(0);
  private readonly links: LinkEnds[] = [];
  private readonly linkOfMember = new Array<LinkEnds | undefined>(MEMBERS_MAX).fill(undefined);
  private readonly wakerOf: WakerOf;
  /**
   * The link and the ring buffer in which `claim` has reserved space for frames that are not yet published or
   * abandoned.
   */
  private claimedLink: LinkEnds | undefined = undefined;
  private claimedRing: RingProducer | undefined = undefined;

  constructor(links: readonly MemoryLink[], wakerOf: WakerOf) {
    this.wakerOf = wakerOf;
    for (let i = 0; i < links.length; i++) this.add(links[i] as MemoryLink);
  }

  knows(member: MemberIndex): boolean {
    return this.linkOfMember[member] !== undefined;
  }

  /** Adds the link to a new member. There must be no link for that member index yet. */
  add(link: MemoryLink): void {
    assert(link.memberIndex >= 0 && link.memberIndex < MEMBERS_MAX, 'the member index must be valid');
    assert(this.linkOfMember[link.memberIndex] === undefined, 'a member must have only one link');
    const ends = new LinkEnds(link, this.wakerOf(link.peerBlock, link.wakeKind ?? 'thread'));
    this.links.push(ends);
    this.linkOfMember[link.memberIndex] = ends;
  }

  claim(member: MemberIndex, size: number, bulk: boolean): number {
    assert(member >= 0 && member < MEMBERS_MAX, 'the member index must be valid');
    const link = this.linkOfMember[member];
    if (link === undefined || !link.isUp()) return -1;
    const ring = bulk ? link.outBulk : link.outControl;
    assert(
      this.claimedRing === undefined || this.claimedRing === ring,
      'a claim must be published before claiming on another stream',
    );
    const offset = ring.claim(size, TYPE_FRAME);
    if (offset < 0) return -1;
    this.claimedLink = link;
    this.claimedRing = ring;
    this.outBytes = ring.bytes;
    this.outWords = ring.words;
    return offset;
  }

  publish(mayWait = false): void {
    assert(
      this.claimedRing !== undefined && this.claimedLink !== undefined,
      'a frame must be claimed before it is published',
    );
    const link = this.claimedLink;
    if (mayWait && !link.isLocal) {
      this.claimedRing.hold();
      link.hasHeld = true;
    } else {
      this.claimedRing.publish();
      if (!mayWait || !link.isLocal) link.isRingDue = true;
    }
    this.claimedRing = undefined;
  }

  abandon(): void {
    if (this.claimedRing === undefined) return;
    this.claimedRing.abandon();
    this.claimedRing = undefined;
  }

  hasRoom(member: MemberIndex, size: number): boolean {
    assert(member >= 0 && member < MEMBERS_MAX, 'the member index must be valid');
    const link = this.linkOfMember[member];
    return link?.isUp() === true && link.outBulk.hasRoom(size);
  }

  poll(handler: FrameHandler, limit: number): number {
    assert(limit > 0, 'a poll must have a positive limit');
    let count = 0;
    for (let index = 0; index < this.links.length; index += 1) {
      const link = this.links[index];
      link.controlCount = link.inControl.poll(handler, limit);
      count += link.controlCount;
    }
    for (let index = 0; index < this.links.length; index += 1) {
      const link = this.links[index];
      count += link.inBulk.poll(handler, limit - link.controlCount);
    }
    return count;
  }

  flush(): void {
    for (let index = 0; index < this.links.length; index += 1) {
      const link = this.links[index];
      if (!link.isRingDue) continue;
      link.isRingDue = false;
      if (link.hasHeld) {
        link.hasHeld = false;
        link.outBulk.release();
        link.outControl.release();
      }
      link.doorbell.ring();
    }
  }

  tick(): void {
    for (let index = 0; index < this.links.length; index += 1) {
      const link = this.links[index];
      if (link.hasHeld) link.isRingDue = true;
    }
  }

  roundTripUs(member: MemberIndex): number {
    return this.linkOfMember[member]?.load(LINK_LEAST_RTT_WORD) ?? 0;
  }

  linkSerial(member: MemberIndex): number {
    const link = this.linkOfMember[member];
    return link?.isUp() === true ? Math.max(1, link.load(LINK_CONNECTS_WORD)) : 0;
  }

  backlogMs(member: MemberIndex): number {
    return this.linkOfMember[member]?.load(LINK_BACKLOG_WORD) ?? 0;
  }
}
