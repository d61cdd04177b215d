/**
 * Manages one group's snapshots: restores one at startup, takes new ones, serves them to peers and fetches them from
 * peers.
 *
 *   start:   newest usable snapshot ──▶ machine, sessions ──▶ replay of the later log
 *   running: WAL growth since the last one ──▶ writer;   SNAPSHOT_* frames ──▶ sender, receiver
 */
import { assert } from '../../base/assert.ts';
import { SynodError } from '../../base/errors.ts';
import { LOG_SEGMENT_BYTES, MEMBERS_MAX, SNAPSHOT_BLOCK_BYTES } from '../../base/limits.ts';
import type { Prng } from '../../base/prng.ts';
import type { LogPosition, MemberIndex, Sequence, Slot } from '../../base/types.ts';

import {
  M_FROM,
  M_KIND,
  M_SLOT,
  M_VALUE_CRC,
  M_VALUE_LENGTH,
  SNAPSHOT_FETCH,
  SNAPSHOT_FETCH_OFFSET,
  SNAPSHOT_OFFER,
} from '../../paxos/message.ts';
import type { BulkCopy } from '../../platform/memory/bulk-copy.ts';
import {
  SNAPSHOT_AT_MS,
  SNAPSHOT_BYTES,
  SNAPSHOT_DISK_BYTES,
  SNAPSHOT_DURATION_MS,
  SNAPSHOT_FAILURES,
  SNAPSHOT_FIGURES,
  SNAPSHOT_INSTALLED_COUNT,
  SNAPSHOT_KEPT_BYTES,
  SNAPSHOT_PUBLISHED_COUNT,
  SNAPSHOT_SENT_BYTES,
  SNAPSHOT_WATERMARK,
} from '../../rings/layout.ts';
import type { Crc } from '../../storage/snapshot/format.ts';
import type { SnapshotStore } from '../../storage/snapshot/store.ts';
import type { Transport } from '../../transport/transport.ts';
import type { GroupDriver } from '../group/driver.ts';
import { SnapshotReceiver } from './receiver.ts';
import { isDamage, readContext, readMachine, restoreSnapshot } from './restore.ts';
import { SnapshotSchedule } from './schedule.ts';
import { FETCH_FROM, SnapshotSender } from './sender.ts';
import type { SnapshotThrottle } from './throttle.ts';
import { SnapshotWriter } from './writer.ts';

/**
 * A replica that is missing the snapshot for its truncated log asks a peer for a snapshot at this interval, in ticks.
 */
const SEEK_TICKS = 10;
/** A member counts as alive for this many election timeouts after its last message. */
const ALIVE_TIMEOUTS = 2;
/**
 * Log truncation is deferred for a member that is alive but lagging. The deferral ends once the WAL has grown by
 * HELD_INTERVALS snapshot intervals or by HELD_SNAPSHOTS times the snapshot size, whichever is more.
 */
const HELD_INTERVALS = 4;
const HELD_SNAPSHOTS = 2;
/** Deleted values must leave the WAL even while the archive's store is away. */
const ARCHIVE_HOLD_MS = 3_600_000;

export interface GroupSnapshotsOptions {
  driver: GroupDriver;
  store: SnapshotStore;
  /**
   * Called when background task `id` has finished fsyncing, verifying and renaming a snapshot file. `failure` is empty
   * on success.
   */
  settle?(id: number, failure: string): void;
  clusterId: number;
  crc: Crc;
  transport: Transport;
  bulk: BulkCopy;
  /**
   * A snapshot is due once the WAL has grown by this many bytes, or `everyMs` have passed, since the last snapshot. If
   * both are 0, snapshots are taken only on request.
   */
  everyBytes: number;
  /** Returns the current number of WAL bytes between snapshots. If given, it overrides `everyBytes`. */
  interval?(): number;
  /** See `ScheduleOptions`. */
  busyInterval?(): number;
  writtenBytes?(): number;
  leastMs?(): number;
  /** True while the disk has no space for the WAL's next segment. The group then frees as much as it can. */
  isDiskFull?(): boolean;
  /** Called before a peer's snapshot replaces the log from `slot` on. */
  onGap?(slot: Slot): void;
  /** An absolute limit on the WAL bytes kept for a lagging member. */
  heldBytesMax?: number;
  /**
   * Once the WAL reaches this size, truncation no longer waits for lagging members, nor a snapshot for other workers.
   * The other limits on those waits, such as `heldBytesMax`, measure WAL growth, so a full WAL that has stopped growing
   * would never reach them.
   */
  forceTruncationBytes?: number;
  /** Called at startup with the progress of restoring the state machine from a snapshot. */
  onRestoring?(bytes: number, total: number): void;
  /** If the keys of this snapshot are already in memory, returns the function that gives them to the machine. */
  claimKeys?(watermark: Slot): (() => void) | undefined;
  /** Limits the memory of a snapshot's copies, and has one that exceeds it taken again (status/store-meter.ts). */
  meter?: { limitCopies(): void; requestSnapshot(): void };
  everyMs: number;
  /** The number of completed snapshots to keep. */
  kept: number;
  /** True with the setting `archive`. The whole log is then kept until `keepForArchive` names a slot. */
  isArchived?: boolean | undefined;
  /**
   * The snapshot throttle that all groups of a worker share. It lets only one group take a snapshot at a time, and
   * limits the rate at which snapshots are sent to peers.
   */
  turn: SnapshotThrottle;
  /** The maximum number of snapshot bytes sent to a peer in one message. The default is SNAPSHOT_BLOCK_BYTES. */
  partBytes?: number | undefined;
  prng: Prng;
  /**
   * `warn` sends a warning to the operator. `onFailure` sets the reason for the last snapshot failure in the group's
   * status; '' clears the reason.
   */
  warn(text: string): void;
  onFailure(reason: string): void;
}

export class SnapshotManager {
  readonly driver: GroupDriver;
  readonly writer: SnapshotWriter;
  readonly receiver: SnapshotReceiver;
  readonly sender: SnapshotSender;
  /**
   * The snapshot statistics for the status report, indexed by the SNAPSHOT_* constants of rings/layout.ts.
   */
  readonly figures = new Float64Array(SNAPSHOT_FIGURES);
  /** The earliest time that the group's snapshots and log can reach, or 0 if the log is complete. */
  reachMs = 0;
  /** The time and the watermark of the oldest stored snapshot. */
  oldestMs = 0;
  #oldest: Slot = Number.POSITIVE_INFINITY;
  readonly #options: GroupSnapshotsOptions;
  readonly #schedule: SnapshotSchedule;
  #isAsked = false;
  /** True while the only request is that of `requestIdle`. */
  #isAskedIdle = false;
  #isFinal = false;
  #awaitsPermit = false;
  #begunAtMs = 0;
  /**
   * Until this run has begun a snapshot, it is the position of the first value that the stored one lacks. If there is no
   * such value, it is infinite until the group first works.
   */
  #begunAtPosition: LogPosition = 0;
  /** The WAL position at which truncation was first deferred for a lagging member; -1 if it is not deferred. */
  #heldFrom: LogPosition = -1;
  /** The first slot that the archive lacks, and the time until which the log is kept for it, once that has begun. */
  #archiveFrom: Slot = 0;
  #archiveUntilMs: number | undefined;
  /** The mark that must be durable before the snapshot in progress is written. */
  #marked: Sequence | undefined;
  #reportedFailures = 0;
  #reportedReceiveFailures = 0;
  #reportedPublished = 0;
  #reportedInstalled = 0;
  #soughtTick = 0;
  #soughtMember = -1;
  /** The size of the worker's snapshots, and the WAL position, for which the interval was last computed. */
  #stateBytes = 0;
  #intervalPosition: LogPosition = 0;
  /** The WAL position at which a full disk last made this group request a snapshot. */
  #fullPosition: LogPosition = -LOG_SEGMENT_BYTES;

  constructor(options: GroupSnapshotsOptions) {
    const { driver, store, clusterId, crc, transport, bulk, turn, everyMs, prng } = options;
    this.#options = options;
    this.driver = driver;
    this.#schedule = new SnapshotSchedule({
      everyBytes: intervalOf(options),
      busyInterval: options.busyInterval,
      writtenBytes: options.writtenBytes,
      leastMs: options.leastMs,
      everyMs,
      self: driver.replica.state.configuration.self,
      prng,
    });
    this.writer = new SnapshotWriter(driver, store, clusterId, crc, options.kept);
    this.writer.onOutgrown = () => options.meter?.requestSnapshot();
    const onDamaged = (): void => {
      this.writer.withdraw();
      this.request();
    };
    const { partBytes } = options;
    this.sender = new SnapshotSender({ driver, store, transport, bulk, turn, partBytes, onDamaged });
    this.receiver = new SnapshotReceiver({
      driver,
      store,
      clusterId,
      crc,
      sendFetch: (to, watermark, offset, wish) => this.sender.sendFetch(to, watermark, offset, wish),
      onInstall: () => {
        this.writer.abandon();
        options.onGap?.(driver.replica.commitWatermark);
      },
      onDamaged: () => this.writer.withdraw(),
    });
    driver.onSnapshotFrame = (message, bytes, offset) => this.#onFrame(message, bytes, offset);
  }

  /**
   * Restores the state machine from the newest snapshot that leaves no gap before the recovered log. If the log was
   * truncated and there is no such snapshot, a snapshot is requested from the peers.
   *
   * @throws {SynodError} `ERR_SYNOD_SNAPSHOT_DAMAGED` if a snapshot is needed and there is no peer.
   */
  start(): void {
    this.#restoreNewest();
    const { index, replica } = this.driver;
    this.#begunAtPosition = index.get(replica.state.snapshotWatermark) || Number.POSITIVE_INFINITY;
  }

  /**
   * True if earlier runs have left a whole interval of WAL after the stored snapshot. Call it once all groups of the worker
   * have started. A run may be shorter than a snapshot, so it must finish this one before it closes.
   */
  isLeftUndone(position: LogPosition): boolean {
    const interval = intervalOf(this.#options);
    return interval > 0 && position - this.#begunAtPosition >= interval;
  }

  #restoreNewest(): void {
    const { driver, store, warn } = this.#options;
    const isWhole = driver.continuesFrom(0);
    const found = store.list();
    let blank: Uint8Array[] | { failure: unknown } = [];
    try {
      if (isWhole && found.length > 0) blank = copyOf(driver.applier.image());
    } catch (failure) {
      // An initial state that no snapshot accepts must not keep the stored state from loading.
      blank = { failure };
    }
    for (const watermark of found.reverse()) {
      if (!driver.continuesFrom(watermark)) continue;
      try {
        this.#restore(watermark);
        return;
      } catch (error) {
        if (!isDamage(error)) throw error;
        warn(error.message);
        store.setAside(watermark);
      }
    }
    if (isWhole) {
      // A damaged snapshot may have been partly restored, so reset the machine before the log is replayed.
      if (driver.applier.phase === 'restoring') {
        if (!Array.isArray(blank)) throw blank.failure;
        for (const _step of driver.applier.restore(blank.values()));
      }
      return;
    }
    const text = `The log of shard ${driver.groupId} was truncated, and no snapshot covers the missing slots`;
    if (driver.replica.state.configuration.peers === 0)
      throw new SynodError('ERR_SYNOD_SNAPSHOT_DAMAGED', `${text}. Restore the snapshot files, or a backup.`);
    warn(`${text}. This replica requests a snapshot from its peers. If none has one, restore the files or a backup.`);
    driver.lackImage();
  }

  #restore(watermark: Slot): void {
    const { driver, store, clusterId, crc, onRestoring } = this.#options;
    let size = 0;
    const { members, tail } = readContext(store, watermark);
    const onBytes = (bytes: number, total: number): void => {
      size = total;
      onRestoring?.(bytes, total);
    };
    const adoptKeys = this.#options.claimKeys?.(watermark);
    for (const _step of restoreSnapshot(store, clusterId, watermark, driver, crc, onBytes, adoptKeys));
    driver.startFrom(watermark, size, members, tail);
    driver.restored(watermark);
    this.#lowerSwitchEnd();
    this.#describe();
  }

  /** No switch lies between two snapshots of one machine version, so peers may fetch the log from the older one on. */
  #lowerSwitchEnd(): void {
    const { driver, store, clusterId, crc } = this.#options;
    const { state } = driver.replica;
    for (const watermark of store.list().reverse()) {
      if (watermark >= state.switchEnd) continue;
      const name = { clusterId, group: driver.groupId, watermark };
      if (readMachine(store, name, crc)?.version !== driver.applier.version.active) return;
      driver.replica.inputs.setSwitchEnd(watermark);
    }
  }

  /**
   * Requests a snapshot of this group. It starts as soon as no other snapshot is in progress.
   *
   * @param isFinal True if the replica is about to close. Its snapshots then no longer give way to commands.
   */
  request(isFinal = false): void {
    this.#isFinal ||= isFinal;
    this.#isAsked = true;
    this.#isAskedIdle = false;
  }

  /** Requests the snapshot of a shard that has fallen idle (idle-snapshots.ts). It does not affect the schedule. */
  requestIdle(): void {
    this.#isAskedIdle ||= !this.#isAsked;
    this.#isAsked = true;
  }

  settle(id: number, failure: string): void {
    this.#options.settle?.(id, failure);
  }

  /**
   * True while a snapshot is requested, is waiting for another group's snapshot to finish, or is being taken or
   * received.
   */
  get isBusy(): boolean {
    return this.#isAsked || this.#awaitsPermit || this.writer.isBusy || this.receiver.isBusy;
  }

  /** True if leaders must slow down, because a WAL of this process grows faster than its snapshots are written. */
  get needsBackpressure(): boolean {
    return this.#options.turn.isBehind;
  }

  /**
   * True if this group prevents WAL truncation and could stop doing so if its `work` method ran: either a snapshot is
   * due, or an existing snapshot already allows more of the group's log to be truncated.
   */
  isBlockingTruncation(position: LogPosition, first: LogPosition): boolean {
    const { state, isLeader } = this.driver.replica;
    if (state.truncationPoint >= this.driver.appliedWatermark) return false;
    const isFreeing = this.#freeFullDisk(position) && this.#isAsked;
    const isHeld = this.writer.releasable > state.truncationPoint;
    this.#updateInterval(position);
    return isFreeing || isHeld || this.#schedule.isDue(first, position, this.#options.turn.nowMs, isLeader);
  }

  /**
   * Stops taking and serving snapshots because the group has stopped. It also releases the permit that lets one group
   * at a time take a snapshot.
   */
  stop(): void {
    this.#options.turn.release(this.driver.groupId);
    this.sender.close();
    try {
      this.writer.abandon();
    } catch {
      // Ignore the error. A machine that has thrown once may throw again when its snapshot iterator is closed.
    }
  }

  /**
   * Does the group's snapshot work (taking, receiving and sending) for one iteration of the event loop, and returns the
   * amount of work done. The WAL spans the positions from `first` to `position`.
   */
  work(position: LogPosition, first: LogPosition = 0): number {
    const isFull = this.#freeFullDisk(position);
    this.#maybeBegin(first, position);
    if (this.driver.replica.state.lacksImage) this.#seek();
    if (this.writer.isTaking) this.#options.turn.use();
    if (this.#isOutrun(position)) this.#options.turn.reportBehind();
    const logBlocks = this.writer.isTaking ? Math.floor((position - this.#begunAtPosition) / SNAPSHOT_BLOCK_BYTES) : 0;
    // A WAL without room waits for the snapshot, so the snapshot must not wait for it.
    const waits = this.#awaitsMark() && !isFull && !this.#isNearlyFull(position, first);
    const work = (waits ? 0 : this.writer.work(logBlocks, this.#isFinal)) + this.receiver.work() + this.#send();
    if (this.writer.releasable > this.driver.replica.state.truncationPoint) this.#release(position, first, isFull);
    if (work > 0 || this.receiver.failed > this.#reportedReceiveFailures) this.#look();
    return work;
  }

  /**
   * Sends snapshot parts to peers. If a snapshot cannot be read, its transfer ends with a warning, and the group keeps
   * running.
   */
  #send(): number {
    try {
      return this.sender.work();
    } catch (error) {
      this.#refuseToServe(error);
      return 1;
    }
  }

  #refuseToServe(error: unknown): void {
    this.sender.close();
    const reason = error instanceof Error ? error.message : String(error);
    this.#options.warn(
      `A snapshot of shard ${this.driver.groupId} cannot be sent to a peer: ${reason.replace(/\.$/, '')}.`,
    );
  }

  /**
   * On a full disk, gives up the older snapshots and the log that only they need, and requests a snapshot that covers
   * the rest of the log. Returns true if the disk is full.
   */
  #freeFullDisk(position: LogPosition): boolean {
    if (this.#options.isDiskFull?.() !== true && !this.receiver.lacksSpace) return false;
    this.writer.keepOnlyNewest();
    // A replica that needs a peer's snapshot would only waste space on one of its own.
    if (this.receiver.lacksSpace) return true;
    // A full WAL still grows a little, and a failed snapshot is retried by the schedule.
    if (this.#options.everyBytes > 0 && position - this.#fullPosition >= LOG_SEGMENT_BYTES / 2) {
      this.#fullPosition = position;
      this.request();
    }
    return true;
  }

  /**
   * Recomputes the interval after any group of the worker has a new snapshot, and four times per interval, because the
   * free disk space may have changed.
   */
  #updateInterval(position: LogPosition): void {
    const { everyBytes } = this.#schedule;
    const isOld = everyBytes > 0 && position - this.#intervalPosition >= everyBytes / 4;
    if (!isOld && this.#stateBytes === this.#options.turn.stateBytes) return;
    this.#intervalPosition = position;
    this.#stateBytes = this.#options.turn.stateBytes;
    this.#schedule.everyBytes = intervalOf(this.#options);
  }

  #maybeBegin(first: LogPosition, position: LogPosition): void {
    const { turn } = this.#options;
    const { replica, groupId, appliedWatermark } = this.driver;
    this.#updateInterval(position);
    if (this.#begunAtPosition > position) this.#begunAtPosition = position;
    const isDue = this.#schedule.isDue(first, position, turn.nowMs, replica.isLeader);
    this.#awaitsPermit = false;
    if (!isDue && !this.#isAsked) return;
    const isReceiving = this.receiver.isBusy && !this.receiver.isSilent;
    if (this.writer.isBusy || isReceiving || replica.state.lacksImage || !this.driver.applier.isObservable) return;
    // Just after startup, the slots that follow the last snapshot are not applied yet, so a new snapshot would look
    // unnecessary. Wait for them to be applied instead of skipping the snapshot.
    const isBehind = appliedWatermark < replica.commitWatermark && appliedWatermark <= replica.state.snapshotWatermark;
    const canWait = !isDue && !this.#isFinal && replica.isLeader && replica.state.configuration.peers > 0;
    const isNew = appliedWatermark > replica.state.snapshotWatermark;
    const isQueued = isNew && isDue && !turn.isNext(groupId, this.#begunAtPosition);
    const isOverdue = this.#isOverdue(position) || this.#isNearlyFull(position, first);
    this.#awaitsPermit = isQueued || (isNew && !(isOverdue ? turn.takeOverdue(groupId) : turn.take(groupId, canWait)));
    if (isBehind || this.#awaitsPermit) return;
    const isIdle = this.#isAskedIdle && !isDue;
    this.#isAsked = false;
    this.#isAskedIdle = false;
    this.#begunAtMs = turn.nowMs;
    this.#begunAtPosition = position;
    if (!isIdle) this.#schedule.begun(position, turn.nowMs);
    this.#options.meter?.limitCopies();
    this.#marked = undefined;
    if (!this.writer.begin(isIdle)) turn.release(groupId);
    if (this.writer.failed > this.#reportedFailures) this.#look();
  }

  /**
   * A start gives up the log below a snapshot that is ahead of the WAL's commit watermark (`GroupDriver.startFrom`). The
   * archive may still lack that log, so a mark stores the watermark first.
   */
  #awaitsMark(): boolean {
    const { driver, isArchived } = this.#options;
    if (isArchived !== true || !this.writer.isTaking) return false;
    if (driver.canMark) this.#marked ??= driver.mark();
    return this.#marked === undefined || !driver.isDurable(this.#marked);
  }

  /** The interval without its growth with the state. The bounds on the WAL allow for the state's size separately. */
  get #baseInterval(): number {
    return Math.min(this.#schedule.everyBytes, this.#options.everyBytes);
  }

  /**
   * True if this group's snapshot must start without waiting any longer for other workers' snapshots, because its WAL
   * would otherwise outgrow the disk space that the manual tells operators to provide.
   */
  #isOverdue(position: LogPosition): boolean {
    const allowed = Math.max(this.#baseInterval / 4, LOG_SEGMENT_BYTES) + this.#options.turn.stateBytes;
    return this.#schedule.overdueBytes(position) > allowed;
  }

  #isNearlyFull(position: LogPosition, first: LogPosition): boolean {
    const { forceTruncationBytes } = this.#options;
    return forceTruncationBytes !== undefined && position - first >= forceTruncationBytes;
  }

  /**
   * True if snapshots cannot keep up with writes: while this group's snapshot was waiting or being written, the WAL
   * grew by more than the manual's disk sizing allows for.
   */
  #isOutrun(position: LogPosition): boolean {
    const schedule = this.#schedule;
    if (schedule.everyBytes === 0 || !(this.writer.isBusy || this.#awaitsPermit)) return false;
    const grown = this.writer.isBusy ? schedule.grownBytes(position) : schedule.overdueBytes(position);
    return grown > Math.max(this.#baseInterval / 2, LOG_SEGMENT_BYTES) + 2 * this.#options.turn.stateBytes;
  }

  /** Keeps the slots from `slot` on for the archive, as for a lagging member, but for at most an hour. */
  keepForArchive(slot: Slot): void {
    this.#archiveFrom = slot;
    this.#archiveUntilMs = this.#options.turn.nowMs + ARCHIVE_HOLD_MS;
  }

  /**
   * Truncates the part of the log that the retained snapshots cover. Slots are kept, up to a size limit, if a live
   * member still needs them to catch up, including a member that is receiving a snapshot. Without those slots, the
   * member would need another snapshot, perhaps repeatedly. A full disk keeps nothing for them.
   */
  #release(position: LogPosition, first: LogPosition, isDiskFull: boolean): void {
    const { replica } = this.driver;
    const { snapshotWatermark, snapshotBytes, timing, truncationPoint } = replica.state;
    if (this.#heldFrom < 0) this.#heldFrom = position;
    const { heldBytesMax = Number.POSITIVE_INFINITY } = this.#options;
    const bound = Math.max(HELD_INTERVALS * this.#baseInterval, HELD_SNAPSHOTS * snapshotBytes, LOG_SEGMENT_BYTES);
    const isHeld = position - this.#heldFrom < Math.min(bound, heldBytesMax) && !this.#isNearlyFull(position, first);
    // Do not keep slots for lagging members while the group is quiesced (idle). A leader quiesces only if no member
    // lags, and ticks barely advance afterwards, so an old report of a lagging member would wrongly look recent.
    const lacked = replica.state.isQuiesced
      ? replica.commitWatermark
      : replica.catchUp.neededBy(ALIVE_TIMEOUTS * timing.electionTimeoutTicks);
    this.#archiveUntilMs ??= this.#options.isArchived === true ? this.#options.turn.nowMs + ARCHIVE_HOLD_MS : 0;
    const isArchiving = this.#options.turn.nowMs < this.#archiveUntilMs;
    const unarchived = isArchiving ? this.#archiveFrom : lacked;
    const needed = Math.min(lacked, unarchived, this.sender.servedFrom);
    const point = isHeld && !isDiskFull ? Math.min(this.writer.releasable, needed) : this.writer.releasable;
    if (point > truncationPoint) {
      replica.snapshotPublished(snapshotWatermark, snapshotBytes, point);
      this.#measureReach();
    }
    if (point === this.writer.releasable) this.#heldFrom = -1;
  }

  /**
   * Updates the snapshot statistics and reports new failures. If this group has finished writing its snapshot, it also
   * releases the permit that lets one group at a time take a snapshot.
   */
  #look(): void {
    const { writer, receiver } = this;
    const { turn } = this.#options;
    if (!writer.isTaking) turn.release(this.driver.groupId);
    if (writer.failed > this.#reportedFailures) {
      this.#reportedFailures = writer.failed;
      this.#schedule.failed(writer.failedInRow, turn.nowMs);
      this.#reportFailure('A snapshot', writer.failure, 'The log is kept, and the snapshot will be retried');
    }
    if (receiver.failed > this.#reportedReceiveFailures) {
      this.#reportedReceiveFailures = receiver.failed;
      this.#reportFailure("Receiving a peer's snapshot", receiver.failure, receiver.sequel);
    }
    this.figures[SNAPSHOT_FAILURES] = writer.failed + receiver.failed;
    this.figures[SNAPSHOT_SENT_BYTES] = this.sender.sentBytes;
    this.figures[SNAPSHOT_KEPT_BYTES] = writer.bytesKeptMost;
    if (writer.published > this.#reportedPublished) {
      this.#reportedPublished = writer.published;
      this.figures[SNAPSHOT_DURATION_MS] = turn.nowMs - this.#begunAtMs;
      this.#options.onFailure('');
      this.#describe();
    }
    if (receiver.installed > this.#reportedInstalled) {
      this.#reportedInstalled = receiver.installed;
      this.#options.onFailure('');
      this.#describe();
    }
  }

  /**
   * Updates the snapshot statistics, and the snapshot interval, which may depend on the snapshot's size. Storage errors
   * are ignored, because the next real read or write will report them.
   */
  #describe(): void {
    const { store } = this.#options;
    const { snapshotWatermark, snapshotBytes } = this.driver.replica.state;
    this.#schedule.everyBytes = intervalOf(this.#options);
    this.figures[SNAPSHOT_WATERMARK] = snapshotWatermark;
    this.#options.turn.stateBytes += snapshotBytes - this.figures[SNAPSHOT_BYTES];
    this.figures[SNAPSHOT_BYTES] = snapshotBytes;
    this.figures[SNAPSHOT_PUBLISHED_COUNT] = this.writer.published;
    this.figures[SNAPSHOT_INSTALLED_COUNT] = this.receiver.installed;
    try {
      this.figures[SNAPSHOT_AT_MS] = store.publishedAt(snapshotWatermark);
      this.figures[SNAPSHOT_DISK_BYTES] = store.bytes();
    } catch {
      this.figures[SNAPSHOT_AT_MS] = 0;
    }
    this.#measureReach();
  }

  #measureReach(): void {
    const { store } = this.#options;
    const { index, replica } = this.driver;
    const { truncationPoint } = replica.state;
    try {
      const stored = store.list();
      const base = stored.find((watermark) => watermark >= truncationPoint);
      this.#oldest = stored[0] ?? Number.POSITIVE_INFINITY;
      this.oldestMs = stored.length === 0 ? 0 : store.publishedAt(stored[0]);
      if (base !== undefined) this.reachMs = truncationPoint === 0 && index.get(0) > 0 ? 0 : store.publishedAt(base);
    } catch {
      // reason: the next real read or write reports the error.
    }
  }

  /** Retires the snapshots from which the log no longer continues. An idle group takes none that would replace them. */
  retireUnused(): void {
    const { truncationPoint, snapshotWatermark, lacksImage } = this.driver.replica.state;
    const end = Math.min(truncationPoint, snapshotWatermark);
    if (this.#oldest >= end || lacksImage || this.isBusy) return;
    try {
      if (this.#options.store.list().includes(snapshotWatermark)) this.writer.retireBelow(end);
    } catch {
      // reason: the next call tries again.
    }
    this.#describe();
  }

  /**
   * Asks the peers in rotation for a snapshot, because this replica has no snapshot of its truncated slots. The
   * snapshot must reach at least to the first slot of the local log.
   */
  #seek(): void {
    const { tick, truncationPoint } = this.driver.replica.state;
    if ((this.receiver.isBusy && !this.receiver.isSilent) || tick - this.#soughtTick < SEEK_TICKS) return;
    this.#soughtTick = tick;
    const { peers } = this.driver.replica.state.configuration;
    if (peers === 0) return;
    do this.#soughtMember = (this.#soughtMember + 1) % MEMBERS_MAX;
    while (((peers >>> this.#soughtMember) & 1) === 0);
    this.sender.sendFetch(this.#soughtMember, 0, truncationPoint, FETCH_FROM);
  }

  /**
   * Handles a request from a peer that lacks a snapshot. Offers the newest local snapshot, or takes a new one if the
   * newest is too old for that peer.
   */
  #onSought(message: Float64Array): void {
    const { snapshotWatermark, lacksImage } = this.driver.replica.state;
    if (lacksImage) return;
    if (snapshotWatermark > 0 && snapshotWatermark >= message[SNAPSHOT_FETCH_OFFSET]) {
      this.sender.offer(message[M_FROM] as MemberIndex, false);
    } else this.request();
  }

  #reportFailure(what: string, reason: string, consequence: string): void {
    this.#options.onFailure(reason);
    this.#options.warn(`${what} of shard ${this.driver.groupId} failed: ${reason.replace(/\.$/, '')}. ${consequence}.`);
  }

  #serve(message: Float64Array): void {
    try {
      this.sender.onFetch(message);
    } catch (error) {
      this.#refuseToServe(error);
    }
  }

  #onFrame(message: Float64Array, bytes: Uint8Array, offset: number): void {
    const { bulk } = this.#options;
    const from = message[M_FROM] as MemberIndex;
    if (from === this.driver.replica.state.configuration.self) return;
    assert(from >= 0 && from < MEMBERS_MAX, 'a frame must come from a member of some epoch');
    if (message[M_KIND] === SNAPSHOT_OFFER) this.receiver.onOffer(message);
    else if (message[M_KIND] === SNAPSHOT_FETCH && message[M_SLOT] === 0) this.#onSought(message);
    else if (message[M_KIND] === SNAPSHOT_FETCH) this.#serve(message);
    else if (bulk.crc32c(bytes, offset, message[M_VALUE_LENGTH]) === message[M_VALUE_CRC])
      this.receiver.onPart(message, bytes, offset);
  }
}

function intervalOf({ interval, everyBytes }: GroupSnapshotsOptions): number {
  return interval === undefined ? everyBytes : interval();
}

function copyOf(image: Iterator<Uint8Array>): Uint8Array[] {
  const chunks: Uint8Array[] = [];
  for (let part = image.next(); part.done !== true; part = image.next()) chunks.push(part.value.slice());
  return chunks;
}
