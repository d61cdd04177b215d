/**
 * Serves published snapshots to peers. Each request reports the peer's progress and grants credit. An iteration sends
 * one part if the credit, the link's capacity and the rate limit allow it. The window grows with each request until it
 * fills the link.
 *
 *   SNAPSHOT_FETCH offset ──▶ serving { next byte, credit } per member ── a part per iteration ──▶ SNAPSHOT_PART…
 *
 * A snapshot stays open while it is served, so a transfer completes even if a newer snapshot replaces it.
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

/**
 * The receiver of a snapshot reports its progress to the sender each time that it has received this many parts
 * (messages).
 */
export const SNAPSHOT_REPORT_PARTS = 4;
/**
 * The kinds of SNAPSHOT_FETCH request. FETCH_ON continues after the bytes already sent. FETCH_FROM sends from the given
 * offset. FETCH_DOUBTED asks the sender to verify its snapshot, because the received copy was damaged.
 */
export const FETCH_ON = 0;
export const FETCH_FROM = 1;
export const FETCH_DOUBTED = 2;
/** Marks a snapshot offer that is sent because the snapshot that the peer requested no longer exists. */
export const OFFER_INSTEAD = 1;
/**
 * A snapshot part is sent only if the send buffer to the peer has this many bytes free. The extra space is left for a
 * Paxos proposal, which has priority.
 */
const ROOM_BYTES = FRAME_HEADER_BYTES + SNAPSHOT_BLOCK_BYTES + VALUE_BYTES_MAX;
/** A snapshot that was opened for sending to peers is closed after this many ticks without use. */
const IDLE_TICKS = 500;

interface Serving {
  readonly watermark: Slot;
  readonly pace: FetchWindow;
  next: number;
  /**
   * Flow control of a snapshot transfer: the peer has confirmed all bytes below offset `arrived`, and the sender may
   * send the bytes below offset `credit`.
   */
  arrived: number;
  credit: number;
  /**
   * The snapshot byte at `timedOffset` was sent at `timedTick`. The round-trip time is measured when the peer first
   * confirms that byte.
   */
  timedOffset: number;
  timedTick: Tick;
}

interface Opened {
  readonly source: OpenSnapshot;
  usedTick: Tick;
}

export interface SnapshotSenderOptions {
  driver: GroupDriver;
  store: SnapshotStore;
  transport: Transport;
  bulk: BulkCopy;
  turn: SnapshotThrottle;
  /** The maximum number of snapshot bytes sent in one message. The default is SNAPSHOT_BLOCK_BYTES. */
  partBytes?: number | undefined;
  /** Called after a damaged local snapshot has been quarantined. The callee must arrange for a new snapshot. */
  onDamaged(): void;
}

/**
 * The buffer for the snapshot part that is being sent. All senders of a thread can share it, because each part is read
 * and sent in one synchronous step.
 */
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

  /** Asks member `to` for the bytes of its snapshot from `offset` on. `wish` is the kind of request, one of FETCH_*. */
  sendFetch(to: MemberIndex, watermark: Slot, offset: number, wish: number): void {
    this.#fill(SNAPSHOT_FETCH, watermark, offset)[SNAPSHOT_FETCH_WISH] = wish;
    this.#send(to, 0);
  }

  /**
   * Offers the newest local snapshot to member `to`. `isInstead` is true if the snapshot that this member requested no
   * longer exists.
   */
  offer(to: MemberIndex, isInstead: boolean): void {
    const { snapshotWatermark, snapshotBytes } = this.#options.driver.replica.state;
    if (snapshotWatermark === 0) return;
    this.#fill(SNAPSHOT_OFFER, snapshotWatermark, snapshotBytes)[SNAPSHOT_OFFER_WHY] = isInstead ? OFFER_INSTEAD : 0;
    this.#send(to, 0);
  }

  /**
   * Handles a peer's request for a snapshot from an offset on.
   *
   * ensures V5: at most one flow-control window beyond that offset may be sent; if the requested snapshot is gone, the
   * peer is offered another one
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
      // Someone has deleted the newest snapshot. Offering it again would repeat this request forever.
      if (watermark === this.#options.driver.replica.state.snapshotWatermark) this.#setAside(watermark);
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

  /**
   * Records that the peer has received all snapshot bytes below `offset`, and updates the flow-control window and the
   * round-trip time.
   */
  #goOn(serving: Serving, offset: number): void {
    serving.pace.progress((offset - serving.arrived) / this.#part.length);
    serving.arrived = offset;
    if (offset <= serving.timedOffset) return;
    serving.pace.answered(this.#tick - serving.timedTick);
    serving.timedOffset = serving.next;
    serving.timedTick = this.#tick;
  }

  /** True while a snapshot is being sent or checked. */
  get isBusy(): boolean {
    return this.#open.size > 0 || this.#checks.size > 0;
  }

  /**
   * Sends at most one snapshot part, choosing in rotation among the peers whose flow-control window has space. Returns
   * the amount of work done.
   */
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

  /**
   * Sends the next snapshot part to member `to` if flow control and the rate limit allow it. Returns true if a part was
   * sent.
   */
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

  /**
   * The lowest watermark of the snapshots being sent. The log must be kept from this slot on, because the receiving
   * peer catches up from there after the transfer.
   */
  get servedFrom(): Slot {
    let first = Number.MAX_SAFE_INTEGER;
    for (const watermark of this.#open.keys()) if (watermark < first) first = watermark;
    return first;
  }

  /**
   * Verifies the local snapshot in the background after a peer found its copy damaged. The snapshot is not served
   * during the check, nor afterwards if the check fails.
   */
  #check(watermark: Slot): void {
    const { store } = this.#options;
    if (this.#checks.has(watermark) || !store.list().includes(watermark)) return;
    this.#checks.set(watermark, store.verify(watermark));
  }

  #watchChecks(): number {
    for (const [watermark, state] of this.#checks) {
      const answer = state();
      if (answer === SNAPSHOT_PUBLISHING) continue;
      assert(
        answer === SNAPSHOT_PUBLISHED || answer === SNAPSHOT_FAILED,
        'a finished check must report an intact or a damaged snapshot',
      );
      this.#checks.delete(watermark);
      if (answer === SNAPSHOT_FAILED) this.#setAside(watermark);
      return 1;
    }
    return 0;
  }

  #setAside(watermark: Slot): void {
    const { store, driver, onDamaged } = this.#options;
    this.#close(watermark);
    if (store.list().includes(watermark)) store.setAside(watermark);
    const { catchUp, state } = driver.replica;
    // Fall back on the newest remaining snapshot that the Paxos core already knows. If a newer one is on disk, the
    // SnapshotWriter has just completed it and will announce it to the core itself.
    const newest = store.list().findLast((one) => one <= state.snapshotWatermark) ?? 0;
    catchUp.withdrawn(newest, 0);
    onDamaged();
    if (newest > 0) catchUp.withdrawn(newest, this.#sizeOf(newest));
  }

  #sizeOf(watermark: Slot): number {
    const source = this.#options.store.open(watermark);
    const { size } = source;
    source.close();
    return size;
  }

  #source(watermark: Slot): Opened | undefined {
    const known = this.#open.get(watermark);
    if (known !== undefined) return known;
    const { store } = this.#options;
    if (!store.list().includes(watermark)) return undefined;
    const opened = { source: store.open(watermark), usedTick: this.#tick };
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
