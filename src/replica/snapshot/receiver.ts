/**
 * Fetches a snapshot, part by part and in order, from a peer that has truncated slots this replica lacks.
 *
 *   SNAPSHOT_OFFER ──▶ SNAPSHOT_FETCH offset ──▶ SNAPSHOT_PART… ──▶ published ──▶ installed in the core ──▶ restored in steps
 *                              ▲                       │
 *                              └── next, or on timeout ┘
 *
 * An interrupted transfer resumes, with the same peer or any other whose snapshot has the same slot and size. Block
 * checksums are chained, so verification detects parts of two different images. Once the snapshot is installed, the
 * replica votes and learns later slots; only applying and answering wait for the restore.
 *
 * A snapshot that does not fit the disk is not fetched. Peers repeat their offers, so it is once there is space.
 */

import { CONTRACTS, ensures } from '../../base/assert.ts';
import { formatBytes } from '../../base/format-bytes.ts';
import { RetryTimeout } from '../../base/retry-timeout.ts';
import type { MemberIndex, Slot, Tick } from '../../base/types.ts';
import {
  M_FROM,
  M_SLOT,
  M_VALUE_LENGTH,
  SNAPSHOT_OFFER_BYTES,
  SNAPSHOT_OFFER_WHY,
  SNAPSHOT_PART_OFFSET,
  SNAPSHOT_PART_TOTAL,
} from '../../paxos/message.ts';
import type { Crc } from '../../storage/snapshot/format.ts';
import {
  SNAPSHOT_FAILED,
  SNAPSHOT_PUBLISHED,
  type SnapshotStore,
  type SnapshotTarget,
} from '../../storage/snapshot/store.ts';
import type { GroupDriver } from '../group/driver.ts';
import { isDamage, readContext, readMachine, restoreSnapshot, type SnapshotContext } from './restore.ts';
import { FETCH_DOUBTED, FETCH_FROM, FETCH_ON, OFFER_INSTEAD, SNAPSHOT_REPORT_PARTS } from './sender.ts';
import { giveUp } from './writer.ts';

/**
 * The bounds of the timeout after which snapshot parts are requested again. The timeout adapts to the round-trip time.
 * After SILENT_TICKS without data, another peer's snapshot offer is accepted, and after GIVE_UP_TICKS the partial
 * snapshot is discarded.
 */
const RETRY_TICKS_MIN = 10;
const RETRY_TICKS_MAX = 160;
/**
 * The round-trip time that is assumed until it has been measured. It is generous, so that a premature retry does not
 * make a distant peer send snapshot parts twice.
 */
const INITIAL_ROUND_TRIP_TICKS = 32;
const SILENT_TICKS = 100;
const GIVE_UP_TICKS = 30_000;
/**
 * The wait before the free space is measured again. It doubles with each transfer that runs out of space all the same,
 * up to GIVE_UP_TICKS, because a quota may not show in the free space.
 */
const SPACE_TICKS = 50;
const NO_SPACE = /ENOSPC|EDQUOT/;
const AWAITS_SPACE = 'Free some disk space, and the transfer will start by itself';

/** Sends a SNAPSHOT_FETCH request to member `from`, for the bytes of its snapshot from `offset` on. */
export type SendFetch = (from: MemberIndex, watermark: Slot, offset: number, wish: number) => void;

interface Receiving {
  from: MemberIndex;
  target: SnapshotTarget;
  size: number;
  isPublishing: boolean;
  /** True if the parts come from several peers, whose images of the same state may differ. */
  isMixed: boolean;
  /** The number of snapshot parts received since the last request to the sender. */
  parts: number;
  heardTick: Tick;
  askedTick: Tick;
  /**
   * The snapshot part at byte `timedOffset` was first requested at `timedTick`. Its arrival gives the round-trip time.
   */
  timedOffset: number;
  timedTick: Tick;
}

/**
 * A received snapshot that the Paxos core has already adopted and that is still being loaded into the state machine. If
 * `steps` is undefined, loading starts from the beginning.
 */
interface Restoring {
  readonly watermark: Slot;
  steps: Iterator<void> | undefined;
  /**
   * The tick at which restoring the snapshot last failed with an operating system error, or -1 if it has not failed.
   */
  refusedTick: Tick;
}

export interface SnapshotReceiverOptions {
  driver: GroupDriver;
  store: SnapshotStore;
  clusterId: number;
  crc: Crc;
  sendFetch: SendFetch;
  /** Called before a peer's snapshot is installed. Any local snapshot that is being written is then obsolete. */
  onInstall(): void;
  /**
   * Called if a snapshot received from a peer turns out to be damaged or missing after it was installed. No snapshot
   * then covers the truncated part of the log.
   */
  onDamaged(): void;
}

export class SnapshotReceiver {
  readonly #options: SnapshotReceiverOptions;
  #receiving: Receiving | undefined;
  #restoring: Restoring | undefined;
  readonly #wait = new RetryTimeout(RETRY_TICKS_MIN, RETRY_TICKS_MAX);
  /**
   * The watermark of the last received snapshot that failed verification or could not be stored. If it is fetched
   * again, the sender is asked to verify its own copy.
   */
  #doubted: Slot = -1;
  /** The watermark of the earliest snapshot whose machine this process cannot run. Later ones are not fetched. */
  #lacksCodeFrom: Slot = Number.POSITIVE_INFINITY;
  /** The last snapshot of each peer that was discarded for its machine. Peers keep offering it to a replica that lags. */
  readonly #discarded = new Map<MemberIndex, { watermark: Slot; size: number }>();
  /** The commit watermark when a peer last offered a later snapshot. While it stays there, no log has helped. */
  #offeredAt: Slot = -1;
  /** The tick until which offers are ignored for lack of space, or -1 if the last one found space. */
  #spaceTick: Tick = -1;
  #spaceWaitTicks = SPACE_TICKS;
  installed = 0;
  /** The number of transfers that resumed after an interruption. */
  resumed = 0;
  /** The number of failed attempts to receive or restore a snapshot, and the reason for the last failure. */
  failed = 0;
  failure = '';
  /** What follows from the last failure, as a sentence for the log. */
  sequel = '';

  constructor(options: SnapshotReceiverOptions) {
    this.#options = options;
    this.#wait.answered(INITIAL_ROUND_TRIP_TICKS);
  }

  get isBusy(): boolean {
    return this.#receiving !== undefined || this.isRestoring;
  }

  get isRestoring(): boolean {
    return this.#restoring !== undefined;
  }

  /** True while this replica can apply nothing until it has received and restored a peer's snapshot. */
  get isNeeded(): boolean {
    const { hasState, commitWatermark } = this.#options.driver.replica.state;
    return !hasState || commitWatermark === this.#offeredAt;
  }

  /** True while the disk has no space for the snapshot that this replica needs. */
  get lacksSpace(): boolean {
    return this.#spaceTick >= 0 && this.isNeeded;
  }

  /**
   * True if the current snapshot transfer has received nothing for SILENT_TICKS. Another snapshot offer may then
   * replace or resume the transfer.
   */
  get isSilent(): boolean {
    const receiving = this.#receiving;
    if (receiving === undefined || receiving.isPublishing) return false;
    return this.#ticksSince(receiving.heardTick, receiving.from) >= SILENT_TICKS;
  }

  /** Returns the ticks since `tick`, less those for which a part may have waited in the link to `member`. */
  #ticksSince(tick: Tick, member: MemberIndex): number {
    return this.#tick - tick - this.#options.driver.replica.state.backlogTicks[member];
  }

  /** The bytes received and the total size of the current transfer; both 0 if there is none. */
  get progress(): { bytes: number; size: number } {
    const receiving = this.#receiving;
    return receiving === undefined ? { bytes: 0, size: 0 } : { bytes: receiving.target.size, size: receiving.size };
  }

  get #tick(): Tick {
    return this.#options.driver.replica.state.tick;
  }

  /**
   * True if this replica would benefit from a peer's snapshot at `watermark`. Normally the snapshot must be ahead of
   * the commit watermark. If the replica has no snapshot of its truncated slots, the snapshot need only reach the start
   * of the local log.
   */
  #isUseful(watermark: Slot): boolean {
    const { driver } = this.#options;
    if (watermark >= this.#lacksCodeFrom) return false;
    if (driver.replica.state.lacksImage) return driver.continuesFrom(watermark);
    return watermark > driver.replica.commitWatermark;
  }

  /**
   * Handles a peer's offer of a snapshot.
   *
   * ensures V1: a transfer begins only if it advances this replica, and only one runs at a time
   */
  onOffer(message: Float64Array): void {
    const watermark = message[M_SLOT] as Slot;
    const size = message[SNAPSHOT_OFFER_BYTES];
    const from = message[M_FROM] as MemberIndex;
    const { commitWatermark } = this.#options.driver.replica;
    if (watermark > commitWatermark) this.#offeredAt = commitWatermark;
    if (this.isRestoring || !this.#isUseful(watermark) || !Number.isSafeInteger(size) || size <= 0) return;
    const discarded = this.#discarded.get(from);
    if (discarded?.watermark === watermark && discarded.size === size) return;
    const receiving = this.#receiving;
    if (receiving !== undefined) {
      // A snapshot that is taken again at the same slot replaces the earlier one, and may have another size.
      const isReplaced = receiving.target.watermark === watermark && receiving.size !== size;
      const isGone = from === receiving.from && (isReplaced || message[SNAPSHOT_OFFER_WHY] === OFFER_INSTEAD);
      if (receiving.isPublishing || !(isGone || this.isSilent)) return;
      const isSame = receiving.target.watermark === watermark && receiving.size === size;
      if (!isGone && (isSame || from === receiving.from)) {
        this.#resume(receiving, from);
        return;
      }
      this.#abandon();
    }
    this.#begin(from, watermark, size);
    if (CONTRACTS)
      ensures(
        this.#receiving === undefined || this.#receiving.target.watermark === watermark,
        'V1: only one snapshot may be received at a time',
      );
  }

  #begin(from: MemberIndex, watermark: Slot, size: number): void {
    const tick = this.#tick;
    if (tick < this.#spaceTick || !this.#checkSpace(size)) return;
    try {
      const target = this.#options.store.create(watermark);
      const asked = { heardTick: tick, askedTick: tick, timedOffset: 0, timedTick: tick };
      this.#receiving = { from, target, size, isPublishing: false, isMixed: false, parts: 0, ...asked };
    } catch (error) {
      this.#fail(error);
      return;
    }
    this.#options.sendFetch(from, watermark, 0, this.#doubted === watermark ? FETCH_DOUBTED : FETCH_FROM);
    this.#doubted = -1;
  }

  /** Returns true if `size` bytes fit the disk. A lasting shortage is reported once. */
  #checkSpace(size: number): boolean {
    const free = this.#options.store.freeBytes?.(size) ?? Number.POSITIVE_INFINITY;
    if (size > free && this.#spaceTick < 0)
      this.#reportError(
        `the disk has no space for its ${formatBytes(size)}, with ${formatBytes(free)} free`,
        AWAITS_SPACE,
      );
    this.#spaceTick = size > free ? this.#tick + SPACE_TICKS : -1;
    return size <= free;
  }

  /** Resumes the transfer at its current offset with the peer `from`. */
  #resume(receiving: Receiving, from: MemberIndex): void {
    this.resumed += 1;
    receiving.isMixed ||= from !== receiving.from;
    receiving.from = from;
    receiving.heardTick = this.#tick;
    this.#requestNext(receiving, FETCH_FROM);
  }

  /**
   * Appends a received snapshot part if it is the next in order, and ignores it otherwise. The part's data is at
   * `offset` of `bytes`.
   *
   * ensures V2: the stored bytes are a prefix of the sender's snapshot, without duplicates, gaps or excess
   */
  onPart(message: Float64Array, bytes: Uint8Array, offset: number): void {
    const receiving = this.#receiving;
    if (receiving === undefined || receiving.isPublishing || message[M_FROM] !== receiving.from) return;
    const { target, size } = receiving;
    if (message[M_SLOT] !== target.watermark || message[SNAPSHOT_PART_TOTAL] !== size) return;
    const length = message[M_VALUE_LENGTH];
    if (message[SNAPSHOT_PART_OFFSET] !== target.size || target.size + length > size) return;
    receiving.heardTick = this.#tick;
    if (receiving.timedOffset === target.size) this.#wait.answered(this.#tick - receiving.timedTick);
    try {
      target.append(bytes.subarray(offset, offset + length));
      receiving.parts += 1;
      if (target.size < size) return;
      receiving.isPublishing = true;
      target.publish();
    } catch (error) {
      this.#fail(error);
    }
  }

  /**
   * Requests more parts, retries after a timeout, and installs a complete snapshot. Returns the amount of work done.
   */
  work(): number {
    if (this.#restoring !== undefined) return this.#restore(this.#restoring);
    const receiving = this.#receiving;
    if (receiving === undefined) return 0;
    if (receiving.target.state() === SNAPSHOT_FAILED) {
      const { watermark, failure } = receiving.target;
      if (!NO_SPACE.test(failure)) this.#doubted = watermark;
      // Parts of two intact images fail the verification too. The next transfer shows whether there is damage.
      if (receiving.isMixed && failure.includes('damaged')) this.#abandon();
      else this.#fail(failure);
      return 1;
    }
    if (receiving.isPublishing) return this.#watch(receiving);
    if (this.#tick - receiving.heardTick >= GIVE_UP_TICKS || !this.#isUseful(receiving.target.watermark)) {
      this.#abandon();
      return 1;
    }
    if (!receiving.target.mayAppend) {
      // The transfer is paused because the local disk cannot keep up, which must not count as a timeout of the peer.
      receiving.heardTick = this.#tick;
      return 0;
    }
    if (receiving.parts >= SNAPSHOT_REPORT_PARTS) this.#requestNext(receiving, FETCH_ON);
    else if (this.#ticksSince(Math.max(receiving.heardTick, receiving.askedTick), receiving.from) >= this.#wait.time) {
      this.#wait.lost();
      this.#requestNext(receiving, FETCH_FROM);
    } else return 0;
    return 1;
  }

  /**
   * Asks the sender for the snapshot bytes after those received so far. `wish` is the kind of request, one of FETCH_*.
   */
  #requestNext(receiving: Receiving, wish: number): void {
    receiving.askedTick = this.#tick;
    receiving.parts = 0;
    if (wish === FETCH_FROM && receiving.timedOffset !== receiving.target.size) {
      receiving.timedOffset = receiving.target.size;
      receiving.timedTick = this.#tick;
    }
    this.#options.sendFetch(receiving.from, receiving.target.watermark, receiving.target.size, wish);
  }

  #watch(receiving: Receiving): number {
    const { driver, store } = this.#options;
    if (receiving.target.state() !== SNAPSHOT_PUBLISHED || !driver.canMark) return 0;
    let context: SnapshotContext;
    try {
      context = readContext(store, receiving.target.watermark);
    } catch (error) {
      if (isLost(error)) {
        this.#receiving = undefined;
        this.#setAside(receiving.target.watermark, error);
        return 1;
      }
      // An operating system error may be transient, so read the snapshot's header again in the next iteration of the
      // event loop.
      if (isRefusal(error)) return 0;
      throw error;
    }
    this.#receiving = undefined;
    if (!this.#discardIfCodeLacks(receiving)) this.#install(receiving.target, context);
    return 1;
  }

  /**
   * Deletes a received snapshot if this process cannot run its machine, and returns true in that case. A link can
   * outlast a version switch, which does not wait for a removed node.
   */
  #discardIfCodeLacks({ from, size, target: { watermark } }: Receiving): boolean {
    const { driver, store, clusterId, crc } = this.#options;
    const machine = readMachine(store, { clusterId, group: driver.groupId, watermark }, crc);
    if (machine === undefined) return false;
    const { version } = driver.applier;
    const refusal = version.refusalOf(machine);
    if (refusal === undefined) return false;
    this.#discarded.set(from, { watermark, size });
    // If only this peer's state is ahead of the shard's version, another peer's snapshot may still be usable.
    if (version.refusalOf({ ...machine, convertedTo: machine.version }) !== undefined) this.#lacksCodeFrom = watermark;
    this.#reportError(refusal, 'The snapshot was discarded');
    try {
      store.remove(watermark);
    } catch {
      // If the file stays, the next start with this code is refused for the same reason.
    }
    return true;
  }

  /**
   * Installs the snapshot in the consensus core at once, and schedules the machine's restore.
   *
   * ensures  V3: a snapshot is restored only if it was verified after being written
   */
  #install(target: SnapshotTarget, { members, tail }: SnapshotContext): void {
    const { watermark, size } = target;
    if (CONTRACTS) ensures(target.state() === SNAPSHOT_PUBLISHED, 'V3: only a published snapshot may be installed');
    const { driver, onInstall } = this.#options;
    if (!this.#isUseful(watermark)) return;
    onInstall();
    driver.install(watermark, size, members, tail);
    this.#restoring = { watermark, steps: undefined, refusedTick: -1 };
  }

  /**
   * Starts restoring the machine from the snapshot at `watermark`. Older snapshots are deleted first. They are useless,
   * because the log lacks the slots between them and this snapshot.
   */
  #open(watermark: Slot): Iterator<void> {
    const { store, driver, clusterId, crc } = this.#options;
    for (const older of store.list()) if (older < watermark) (store.retire ?? store.remove).call(store, older);
    return restoreSnapshot(store, clusterId, watermark, driver, crc);
  }

  /**
   * Runs one step of restoring the state machine from a received snapshot. The restore is split into steps so that
   * votes, heartbeats and other groups proceed in between. An operating system error, such as running out of file
   * descriptors, does not mean that the snapshot is damaged, so the restore starts over at the next tick.
   *
   * ensures  V4: the machine reaches the snapshot's watermark at the last step, and not before
   */
  #restore(restoring: Restoring): number {
    const { watermark, refusedTick } = restoring;
    const { driver } = this.#options;
    if (refusedTick === this.#tick) return 0;
    let isOver = false;
    try {
      restoring.steps ??= this.#open(watermark);
      isOver = restoring.steps.next().done === true;
    } catch (error) {
      if (isLost(error)) this.#lose(watermark, error);
      else if (!isRefusal(error)) throw error;
      else if (refusedTick < 0) this.#reportError(error);
      restoring.steps = undefined;
      restoring.refusedTick = this.#tick;
    }
    if (isOver) {
      this.#restoring = undefined;
      driver.restored(watermark);
      this.installed += 1;
      this.#spaceWaitTicks = SPACE_TICKS;
    }
    if (CONTRACTS)
      ensures(
        (driver.appliedWatermark === watermark) === isOver,
        "V4: the restored machine must be at the snapshot's watermark",
      );
    return 1;
  }

  /**
   * Handles an installed snapshot that turns out to be damaged or missing. The replica keeps voting and asks its peers
   * for another snapshot, as it does when it starts without one (rule S16).
   */
  #lose(watermark: Slot, error: unknown): void {
    const { driver, onDamaged } = this.#options;
    if (driver.replica.state.configuration.peers === 0) throw error;
    this.#restoring = undefined;
    driver.lackImage();
    onDamaged();
    this.#setAside(watermark, error);
  }

  #setAside(watermark: Slot, error: unknown): void {
    this.#reportError(error);
    try {
      this.#options.store.setAside(watermark);
    } catch {
      // Ignore a failure to quarantine the damaged file. The next snapshot replaces or removes the file, and a restart
      // before then detects the damage again.
    }
  }

  /**
   * Records the error and discards the partly received snapshot. The transfer starts over when a peer next offers a
   * snapshot.
   */
  #fail(error: unknown): void {
    this.#reportError(error);
    this.#abandon();
    if (!NO_SPACE.test(this.failure)) return;
    this.sequel = AWAITS_SPACE;
    this.#spaceWaitTicks = Math.min(2 * this.#spaceWaitTicks, GIVE_UP_TICKS);
    this.#spaceTick = this.#tick + this.#spaceWaitTicks;
  }

  #reportError(error: unknown, sequel = 'The transfer will be restarted'): void {
    this.failed += 1;
    this.sequel = sequel;
    this.failure = error instanceof Error ? error.message : String(error);
  }

  #abandon(): void {
    giveUp(this.#receiving?.target);
    this.#receiving = undefined;
  }
}

/**
 * True if `error` means that the snapshot file is damaged or missing. The file can be missing because this replica's
 * SnapshotSender quarantined it after a peer reported damage.
 */
function isLost(error: unknown): boolean {
  return isDamage(error) || (error as NodeJS.ErrnoException | undefined)?.code === 'ENOENT';
}

/** True for an operating system error, which may be transient. */
function isRefusal(error: unknown): boolean {
  return error instanceof Error && typeof (error as NodeJS.ErrnoException).errno === 'number';
}
