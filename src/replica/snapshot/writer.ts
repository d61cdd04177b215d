/**
 * Takes one group's snapshots, a few blocks per iteration of the event loop, while commands continue.
 *
 *   idle ── begin ──▶ image frozen ── blocks, as the disk keeps up ──▶ written ── fsync, verify, rename ──▶ published
 */

import { assert } from '../../base/assert.ts';
import { quoteMachine } from '../../base/machine-quotes.ts';
import { printable } from '../../base/printable.ts';
import type { Slot } from '../../base/types.ts';
import { ImageAbandoned } from '../../machine/kv/image.ts';
import { type ChainTail, type Crc, SnapshotEncoder } from '../../storage/snapshot/format.ts';
import {
  SNAPSHOT_FAILED,
  SNAPSHOT_PUBLISHED,
  type SnapshotStore,
  type SnapshotTarget,
} from '../../storage/snapshot/store.ts';
import { messageOf } from '../apply/query-error.ts';
import type { GroupDriver } from '../group/driver.ts';

/**
 * Each iteration of the event loop writes one snapshot block, plus one more for each KEPT_BYTES_PER_BLOCK of
 * copy-on-write memory that the state machine holds for the snapshot, up to this maximum. A snapshot thus speeds up as
 * its memory overhead grows.
 */
const BLOCKS_PER_TURN_MAX = 64;
const KEPT_BYTES_PER_BLOCK = 1 << 20;
/** A final snapshot delays no caller of its own replica, so it saves the cost of most iterations. */
const FINAL_BLOCKS_PER_TURN = 16;
/**
 * The snapshot writer normally waits for the disk to keep up. Once the state machine holds this much copy-on-write
 * memory for the snapshot, the writer stops waiting and fills the page cache instead, which the kernel can reclaim.
 */
const KEPT_BYTES_MAX = 64 << 20;

/**
 * To keep up with incoming writes, a snapshot in progress writes at least this many bytes for each byte appended to the
 * WAL, unless BLOCKS_PER_TURN_MAX or the disk's speed prevents it.
 */
const IMAGE_BYTES_PER_LOG_BYTE = 2;

interface Taking {
  target: SnapshotTarget;
  encoder: SnapshotEncoder;
  tail: ChainTail | undefined;
  image: Iterator<Uint8Array>;
  chunk: Uint8Array | undefined;
  from: number;
  /** The number of snapshot blocks written so far. */
  blocks: number;
}

export class SnapshotWriter {
  readonly #driver: GroupDriver;
  readonly #store: SnapshotStore;
  readonly #clusterId: number;
  readonly #crc: Crc;
  readonly #snapshotsKept: number;
  #taking: Taking | undefined;
  #publishing: SnapshotTarget | undefined;
  /** True if the snapshot in progress is taken only because the shard is idle. */
  #isIdle = false;
  /** The watermark of the newest snapshot if it is of that kind, and otherwise -1. */
  #idleAt: Slot = -1;
  /**
   * `published` and `failed` count the snapshots that completed and failed since the worker started. `failedInRow`
   * counts the failures since the last success, and `failure` is the reason for the last failure.
   */
  published = 0;
  failed = 0;
  failedInRow = 0;
  failure = '';
  /** The peak number of bytes that the machine has copied on write during a snapshot. */
  bytesKeptMost = 0;
  /** All retained snapshots cover the slots below this one, so the log may be truncated there. */
  releasable: Slot = 0;
  /** The newest snapshot at the last call of `keepOnlyNewest`. */
  #soleWatermark: Slot = 0;
  /** Called if deletes have made the store give up a snapshot. That is no failure: one of the smaller state should follow. */
  onOutgrown = (): void => {};

  constructor(driver: GroupDriver, store: SnapshotStore, clusterId: number, crc: Crc, snapshotsKept: number) {
    assert(snapshotsKept >= 1, 'at least one snapshot must be kept');
    this.#driver = driver;
    this.#store = store;
    this.#clusterId = clusterId;
    this.#crc = crc;
    this.#snapshotsKept = snapshotsKept;
  }

  /** True while the machine's state is being written to a snapshot. */
  get isTaking(): boolean {
    return this.#taking !== undefined;
  }

  get isBusy(): boolean {
    return this.#taking !== undefined || this.#publishing !== undefined;
  }

  /**
   * Starts a snapshot of everything applied so far. Returns false if no snapshot was started, for example because
   * nothing has been applied since the last one.
   *
   * @param isIdle True if the next snapshot may replace this one instead of the oldest. A series of such snapshots then
   * truncates no more of the log than a single one.
   */
  begin(isIdle = false): boolean {
    const watermark = this.#driver.appliedWatermark;
    const { snapshotWatermark } = this.#driver.replica.state;
    if (this.isBusy || watermark === 0 || !this.#driver.applier.isObservable) return false;
    if (watermark <= snapshotWatermark) {
      if (isIdle) return false;
      this.#idleAt = -1;
      // Nothing was applied since the newest snapshot, so that snapshot holds the entire state. Allow the log to be
      // truncated up to it, or an idle group would block WAL truncation.
      this.releasable = snapshotWatermark;
      return false;
    }
    this.#isIdle = isIdle;
    let target: SnapshotTarget | undefined;
    try {
      target = this.#store.create(watermark);
      const append = target.append.bind(target);
      const name = { clusterId: this.#clusterId, group: this.#driver.groupId, watermark };
      const encoder = new SnapshotEncoder(name, this.#crc, append, this.#driver.border.applied);
      const tail = this.#driver.chain.tailAt(watermark);
      const image = ofMachine(() => this.#driver.applier.image());
      this.#taking = { target, encoder, tail, image, chunk: undefined, from: 0, blocks: 0 };
    } catch (error) {
      giveUp(target);
      this.#fail(error);
    }
    return this.isBusy;
  }

  /**
   * Writes the next blocks of the snapshot in progress, or checks whether the written snapshot has become durable.
   * Returns 1 if there was something to do, and 0 otherwise.
   *
   * @param logBlocks How far the WAL has grown since the snapshot began, in units of SNAPSHOT_BLOCK_BYTES.
   * @param isFinal True if the replica has no more callers, and closes after its snapshots.
   */
  work(logBlocks = 0, isFinal = false): number {
    const taking = this.#taking;
    if (taking === undefined) return this.#publishing === undefined ? 0 : this.#settle(this.#publishing);
    if (this.#driver.applier.scanner?.isBusy === true) return 0;
    const kept = this.#driver.applier.imageBytesKept();
    if (kept > this.bytesKeptMost) this.bytesKeptMost = kept;
    try {
      if (taking.target.state() === SNAPSHOT_FAILED) throw new Error(taking.target.failure);
      if (!taking.target.mayAppend && kept < KEPT_BYTES_MAX) return 0;
      const owed = IMAGE_BYTES_PER_LOG_BYTE * logBlocks - taking.blocks;
      const least = isFinal ? FINAL_BLOCKS_PER_TURN : 1;
      const blocks = Math.min(BLOCKS_PER_TURN_MAX, Math.max(owed, least + Math.floor(kept / KEPT_BYTES_PER_BLOCK)));
      const { paged } = this.#driver.applier;
      const readMs = paged?.readMs ?? 0;
      for (let i = 0; i < blocks && this.#taking !== undefined && paged?.hasWaitedSince(readMs) !== true; i++)
        this.#slice(taking);
    } catch (error) {
      this.#end(taking);
      giveUp(taking.target);
      if ((error as Error).cause instanceof ImageAbandoned) this.onOutgrown();
      else this.#fail(error);
    }
    return 1;
  }

  /**
   * Suspends log truncation after a snapshot was found damaged, until the configured number of valid snapshots exists
   * again (rule S16).
   */
  withdraw(): void {
    this.releasable = 0;
  }

  /**
   * Deletes the snapshots before the newest one, and allows the log to be truncated up to it. On a full disk, the space
   * is worth more than the fallback for a damaged snapshot.
   */
  keepOnlyNewest(): void {
    const { snapshotWatermark } = this.#driver.replica.state;
    if (snapshotWatermark === this.#soleWatermark) return;
    this.#soleWatermark = snapshotWatermark;
    try {
      const stored = this.#store.list();
      // The newest snapshot is not listed if it was found damaged.
      if (!stored.includes(snapshotWatermark)) return;
      this.releasable = snapshotWatermark;
      for (const watermark of stored) if (watermark < snapshotWatermark) this.#store.remove(watermark);
    } catch (error) {
      this.#fail(error);
    }
  }

  /** Abandons the snapshot being written, for example because a peer's snapshot replaces the state. */
  abandon(): void {
    if (this.#taking === undefined) return;
    giveUp(this.#taking.target);
    this.#end(this.#taking);
  }

  /**
   * Writes the next block of the snapshot. After the last block, it starts publishing the file (fsync, verify, rename).
   */
  #slice(taking: Taking): void {
    if (taking.chunk === undefined) {
      const { paged } = this.#driver.applier;
      const next = ofMachine(() => (paged === undefined ? taking.image.next() : paged.nextChunk(taking.image)));
      if (next === undefined) return;
      const { value, done } = next;
      if (done === true) {
        taking.encoder.end(taking.tail);
        taking.target.publish();
        this.#publishing = taking.target;
        this.#taking = undefined;
        return;
      }
      taking.chunk = value;
      taking.from = 0;
    }
    taking.blocks += 1;
    taking.from = taking.encoder.put(taking.chunk, taking.from);
    if (taking.from >= taking.chunk.length) taking.chunk = undefined;
  }

  /** Closes the snapshot encoder and the iterator over the machine's state. */
  #end(taking: Taking): void {
    this.#taking = undefined;
    taking.encoder.close();
    taking.image.return?.();
  }

  /**
   * Checks whether the written snapshot has been published (fsynced, verified and renamed), and if so deletes surplus
   * older snapshots. A storage error counts as a snapshot failure and does not stop the group.
   */
  #settle(target: SnapshotTarget): number {
    try {
      return this.#watch(target);
    } catch (error) {
      this.#publishing = undefined;
      this.#fail(error);
      return 1;
    }
  }

  #watch(target: SnapshotTarget): number {
    const state = target.state();
    if (state === SNAPSHOT_PUBLISHED) {
      this.#publishing = undefined;
      this.published += 1;
      this.failedInRow = 0;
      this.#keep(target);
    } else if (state === SNAPSHOT_FAILED) {
      this.#publishing = undefined;
      giveUp(target);
      this.#fail(new Error(target.failure));
    } else return 0;
    return 1;
  }

  /**
   * Announces a published snapshot to the Paxos core and deletes surplus older ones. The log is kept back to the oldest
   * retained snapshot, so that recovery can fall back on that snapshot if a newer one is damaged (rule S16).
   */
  #keep(target: SnapshotTarget): void {
    const { replica } = this.#driver;
    const { snapshotWatermark, truncationPoint } = replica.state;
    if (target.watermark <= snapshotWatermark) return;
    if (this.#idleAt === snapshotWatermark) this.#store.remove(snapshotWatermark);
    this.#idleAt = this.#isIdle ? target.watermark : -1;
    const kept = this.#store.list().slice(-this.#snapshotsKept);
    assert(kept.includes(target.watermark), 'a published snapshot must be listed');
    replica.snapshotPublished(target.watermark, target.size, truncationPoint);
    if (kept.length === this.#snapshotsKept) this.releasable = kept[0] as Slot;
    this.retireBelow(kept[0] as Slot);
  }

  /** Takes the snapshots before `end` out of use. */
  retireBelow(end: Slot): void {
    const store = this.#store;
    for (const watermark of store.list()) if (watermark < end) (store.retire ?? store.remove).call(store, watermark);
  }

  #fail(error: unknown): void {
    this.failed += 1;
    this.failedInRow += 1;
    // The error of a machine or its codec may quote users' text.
    this.failure = printable(error instanceof Error ? error.message : String(error));
  }
}

/** Runs a step of the machine's `snapshot`, and marks its exception, which may quote the state. */
function ofMachine<Result>(step: () => Result): Result {
  try {
    return step();
  } catch (cause) {
    throw new Error(quoteMachine(messageOf(cause)), { cause });
  }
}

/**
 * Deletes an unfinished snapshot and ignores errors. The snapshot store removes any leftover file when it is next
 * opened.
 */
export function giveUp(target: SnapshotTarget | undefined): void {
  try {
    target?.abandon();
  } catch {
    // Ignore a failure to delete the unfinished snapshot, so that it does not hide the error that ended the snapshot.
  }
}
