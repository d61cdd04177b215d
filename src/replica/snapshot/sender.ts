/**
 * Serves published snapshots to peers: a question says how far the peer is, and a turn sends one part while few enough are under way, and there is
 * room and rate. How many are enough grows with each question, until they fill the link.
 *
 *   SNAPSHOT_FETCH offset ──▶ serving { next byte, credit } per member ── a part per turn ──▶ SNAPSHOT_PART…
 *
 * Each snapshot that is being served stays open, so that one which is replaced meanwhile is served to its end.
 */
import { assert } from '../../base/assert.ts';
import { MEMBERS_MAX, SNAPSHOT_BLOCK_BYTES, VALUE_BYTES_MAX } from '../../base/limits.ts';
import type { MemberIndex, Slot, Tick } from '../../base/types.ts';
import { FetchWindow } from '../../paxos/fetch-window.ts';
import {
  M_BALLOT,
  M_COMMIT,
  M_EPOCH,
  M_FROM,
  M_KIND,
  M_SLOT,
  M_VALUE_CRC,
  M_VALUE_LENGTH,
  MESSAGE_FIELDS,
  SNAPSHOT_FETCH,
  SNAPSHOT_FETCH_OFFSET,
  SNAPSHOT_FETCH_WISH,
  SNAPSHOT_OFFER,
  SNAPSHOT_OFFER_WHY,
  SNAPSHOT_PART,
  SNAPSHOT_PART_TOTAL,
} from '../../paxos/message.ts';
import type { BulkCopy } from '../../platform/memory/bulk-copy.ts';
import {
  type OpenSnapshot,
  SNAPSHOT_FAILED,
  SNAPSHOT_PUBLISHED,
  SNAPSHOT_PUBLISHING,
  type SnapshotStore,
} from '../../storage/snapshot/store.ts';
import { encodeFrame, FRAME_HEADER_BYTES } from '../../transport/frame.ts';
import type { Transport } from '../../transport/transport.ts';
import type { GroupDriver } from '../group/driver.ts';
import type { SnapshotThrottle } from './throttle.ts';

/** Parts after which a receiver says how far it is. */
export const SNAPSHOT_REPORT_PARTS = 4;
/** What a question wants: the bytes behind those sent; those from its offset on, again; the same, because the copy was found damaged. */
export const FETCH_ON = 0;
export const FETCH_FROM = 1;
export const FETCH_DOUBTED = 2;
/** An offer is made because the snapshot that was asked for is gone. */
export const OFFER_INSTEAD = 1;
/** Room left in a peer's ring behind a part: what is proposed comes first. */
const ROOM_BYTES = FRAME_HEADER_BYTES + SNAPSHOT_BLOCK_BYTES + VALUE_BYTES_MAX;
/** Ticks after which a snapshot that nobody asks for any more is closed. */
const IDLE_TICKS = 500;

interface Serving {
  readonly watermark: Slot;
  readonly pace: FetchWindow;
  next: number;
  /** Bytes below it are there, and below it may be sent. */
  arrived: number;
  credit: number;
  /** When the byte at `timedOffset` was sent: the question behind it tells how long the way is. */
  timedOffset: number;
  timedTick: Tick;
}

interface Opened {
  readonly source: OpenSnapshot;
  usedTick: Tick;
}

export interface SnapshotSenderOptions {
  driver: GroupDriver;
  medium: SnapshotStore;
  transport: Transport;
  bulk: BulkCopy;
  turn: SnapshotThrottle;
  /** Bytes of a part at most; SNAPSHOT_BLOCK_BYTES where absent. */
  partBytes?: number | undefined;
  /** A snapshot was found damaged and set aside: another is needed. */
  onDamaged(): void;
}

/** The senders of a thread share it: a part is read and sent in one step. */
const PART = new Uint8Array(new SharedArrayBuffer(SNAPSHOT_BLOCK_BYTES));

export class SnapshotSender {
  readonly #options: SnapshotSenderOptions;
  readonly #message = new Float64Array(MESSAGE_FIELDS);
  readonly #part: Uint8Array;
  readonly #open = new Map<Slot, Opened>();
  readonly #checks = new Map<Slot, () => number>();
  readonly #serving: (Serving | undefined)[] = [];
  #nextMember: MemberIndex = 0;
  sentParts = 0;
  sentBytes = 0;

  constructor(options: SnapshotSenderOptions) {
    this.#options = options;
    this.#part = options.partBytes === undefined ? PART : PART.subarray(0, options.partBytes);
  }

  get #tick(): Tick {
    return this.#options.driver.replica.state.tick;
  }

  /** Asks a peer for the bytes of its snapshot from `offset` on; `wish` is one of FETCH_*. */
  ask(to: MemberIndex, watermark: Slot, offset: number, wish: number): void {
    this.#fill(SNAPSHOT_FETCH, watermark, offset)[SNAPSHOT_FETCH_WISH] = wish;
    this.#send(to, 0);
  }

  /** Tells a peer which snapshot it may ask for. */
  offer(to: MemberIndex, isInstead: boolean): void {
    const { snapshotWatermark, snapshotBytes } = this.#options.driver.replica.state;
    if (snapshotWatermark === 0) return;
    this.#fill(SNAPSHOT_OFFER, snapshotWatermark, snapshotBytes)[SNAPSHOT_OFFER_WHY] = isInstead ? OFFER_INSTEAD : 0;
    this.#send(to, 0);
  }

  /**
   * A peer asks for bytes of a snapshot, from an offset on.
   *
   * ensures V5: it has credit for what may be under way from there on and no more, or an offer of another one where that is gone
   */
  onFetch(message: Float64Array): void {
    const from = message[M_FROM] as MemberIndex;
    const watermark = message[M_SLOT] as Slot;
    const offset = message[SNAPSHOT_FETCH_OFFSET];
    if (message[SNAPSHOT_FETCH_WISH] === FETCH_DOUBTED) this.#check(watermark);
    if (this.#checks.has(watermark)) return;
    const opened = this.#source(watermark);
    if (opened === undefined) {
      this.#serving[from] = undefined;
      this.offer(from, true);
      return;
    }
    opened.usedTick = this.#tick;
    const known = this.#serving[from];
    const goesOn = message[SNAPSHOT_FETCH_WISH] === FETCH_ON && known?.watermark === watermark && known.next >= offset;
    const serving = goesOn ? known : this.#begin(watermark, offset);
    if (offset > serving.arrived) this.#goOn(serving, offset);
    serving.credit = Math.min(offset + serving.pace.window * this.#part.length, opened.source.size);
    this.#serving[from] = serving;
  }

  #begin(watermark: Slot, offset: number): Serving {
    const pace = new FetchWindow();
    pace.measure(this.#part.length);
    return { watermark, pace, next: offset, arrived: offset, credit: 0, timedOffset: offset, timedTick: this.#tick };
  }

  /** The peer has everything below `offset`. */
  #goOn(serving: Serving, offset: number): void {
    serving.pace.progress((offset - serving.arrived) / this.#part.length);
    serving.arrived = offset;
    if (offset <= serving.timedOffset) return;
    serving.pace.answered(this.#tick - serving.timedTick);
    serving.timedOffset = serving.next;
    serving.timedTick = this.#tick;
  }

  /** Sends a part to one of those who have credit; returns the work done. */
  work(): number {
    let work = this.#checks.size > 0 ? this.#watchChecks() : 0;
    for (let i = 0; i < MEMBERS_MAX && work === 0; i++) {
      const member = (this.#nextMember + i) % MEMBERS_MAX;
      if (!this.#serve(member)) continue;
      this.#nextMember = (member + 1) % MEMBERS_MAX;
      work = 1;
    }
    if (this.#open.size > 0 && work === 0) this.#closeIdle();
    return work;
  }

  /** True where a part left. */
  #serve(to: MemberIndex): boolean {
    const serving = this.#serving[to];
    if (serving === undefined || serving.next >= serving.credit) return false;
    const opened = this.#open.get(serving.watermark);
    if (opened === undefined || !this.#options.transport.hasRoom(to, ROOM_BYTES)) return false;
    const { source } = opened;
    const length = Math.min(this.#part.length, source.size - serving.next);
    if (!this.#options.turn.spend(length)) return false;
    source.read(serving.next, this.#part, length);
    const words = this.#fill(SNAPSHOT_PART, serving.watermark, serving.next);
    words[SNAPSHOT_PART_TOTAL] = source.size;
    words[M_VALUE_LENGTH] = length;
    words[M_VALUE_CRC] = this.#options.bulk.crc32c(this.#part, 0, length);
    if (!this.#send(to, length)) return false;
    opened.usedTick = this.#tick;
    serving.next += length;
    this.sentParts += 1;
    this.sentBytes += length;
    return true;
  }

  /** First slot that the log must keep for those who are being served: they go on from there. */
  get servedFrom(): Slot {
    let first = Number.MAX_SAFE_INTEGER;
    for (const watermark of this.#open.keys()) if (watermark < first) first = watermark;
    return first;
  }

  /** A peer found its copy damaged: ours is looked at, by somebody who may block, and served no more if that is why. */
  #check(watermark: Slot): void {
    const { medium } = this.#options;
    if (this.#checks.has(watermark) || !medium.list().includes(watermark)) return;
    this.#checks.set(watermark, medium.verify(watermark));
  }

  #watchChecks(): number {
    for (const [watermark, state] of this.#checks) {
      const answer = state();
      if (answer === SNAPSHOT_PUBLISHING) continue;
      assert(answer === SNAPSHOT_PUBLISHED || answer === SNAPSHOT_FAILED, 'a check ends one way or the other');
      this.#checks.delete(watermark);
      if (answer === SNAPSHOT_FAILED) this.#setAside(watermark);
      return 1;
    }
    return 0;
  }

  #setAside(watermark: Slot): void {
    const { medium, driver, onDamaged } = this.#options;
    this.#close(watermark);
    if (medium.list().includes(watermark)) medium.setAside(watermark);
    const { catchUp, state } = driver.replica;
    // One that is listed, but not yet taken note of, is newer: it announces itself.
    const newest = medium.list().findLast((one) => one <= state.snapshotWatermark) ?? 0;
    catchUp.withdrawn(newest, 0);
    onDamaged();
    if (newest > 0) catchUp.withdrawn(newest, this.#sizeOf(newest));
  }

  #sizeOf(watermark: Slot): number {
    const source = this.#options.medium.open(watermark);
    const { size } = source;
    source.close();
    return size;
  }

  #source(watermark: Slot): Opened | undefined {
    const known = this.#open.get(watermark);
    if (known !== undefined) return known;
    const { medium } = this.#options;
    if (!medium.list().includes(watermark)) return undefined;
    const opened = { source: medium.open(watermark), usedTick: this.#tick };
    this.#open.set(watermark, opened);
    return opened;
  }

  #closeIdle(): void {
    for (const [watermark, { usedTick }] of this.#open) if (this.#tick - usedTick > IDLE_TICKS) this.#close(watermark);
  }

  #close(watermark: Slot): void {
    const opened = this.#open.get(watermark);
    this.#open.delete(watermark);
    opened?.source.close();
    this.#serving.forEach((serving, member) => {
      if (serving?.watermark === watermark) this.#serving[member] = undefined;
    });
  }

  #fill(kind: number, watermark: Slot, offset: number): Float64Array {
    const { driver } = this.#options;
    const { configuration } = driver.replica.state;
    const words = this.#message;
    words.fill(0);
    words[M_KIND] = kind;
    words[M_FROM] = configuration.self;
    words[M_EPOCH] = configuration.epoch;
    words[M_BALLOT] = driver.replica.state.promisedBallot;
    words[M_SLOT] = watermark;
    words[M_COMMIT] = driver.replica.commitWatermark;
    words[SNAPSHOT_FETCH_OFFSET] = offset;
    return words;
  }

  #send(to: MemberIndex, length: number): boolean {
    const { transport, driver, bulk } = this.#options;
    const at = transport.claim(to, FRAME_HEADER_BYTES + length, length > 0);
    if (at < 0) return false;
    encodeFrame(transport.outWords, at >> 2, driver.groupId, this.#message);
    if (length > 0) bulk.copy(this.#part, 0, transport.outBytes, at + FRAME_HEADER_BYTES, length);
    transport.publish();
    return true;
  }

  close(): void {
    for (const watermark of [...this.#open.keys()]) this.#close(watermark);
  }
}
