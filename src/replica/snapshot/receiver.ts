/**
 * Gets a snapshot from a peer that truncated what this replica lacks: asks part by part, in order, from where it stands.
 *
 *   SNAPSHOT_OFFER ──▶ SNAPSHOT_FETCH offset ──▶ SNAPSHOT_PART… ──▶ whole: published ──▶ the core goes on from it ──▶ restored, in steps
 *                              ▲                       │
 *                              └── next, or after silence ──┘
 *
 * What is there is kept over silence: the same peer goes on where it stopped, and so does any other that has a snapshot of the same slot and size.
 * The checksums of blocks are a chain, so that pieces of two different images are found out when the whole is verified.
 * From the moment it is published this replica votes and learns behind it; only applying and answering wait until the machine is restored.
 */

import { CONTRACTS, ensures } from '../../base/assert.ts';
import { RetryTimeout } from '../../base/retry-timeout.ts';
import type { MemberIndex, Slot, Tick } from '../../base/types.ts';
import type { MemberSet } from '../../paxos/member-set.ts';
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
import { FETCH_DOUBTED, FETCH_FROM, FETCH_ON, OFFER_INSTEAD, SNAPSHOT_REPORT_PARTS } from './sender.ts';
import { giveUp, isDamage, membersBehind, restoreSnapshot } from './writer.ts';

/** Ticks of silence after which the same part is asked for again, as the way is, after which another offer counts, and after which nothing is kept. */
const RETRY_TICKS_MIN = 10;
const RETRY_TICKS_MAX = 160;
/** An answer is taken to need so long until one came: parts of a far peer are not sent twice for nothing. */
const WAY_TICKS = 32;
const SILENT_TICKS = 100;
const GIVE_UP_TICKS = 30_000;

/** Sends SNAPSHOT_FETCH. */
export type Ask = (from: MemberIndex, watermark: Slot, offset: number, wish: number) => void;

interface Receiving {
  from: MemberIndex;
  target: SnapshotTarget;
  size: number;
  isPublishing: boolean;
  /** Parts taken since the last question. */
  parts: number;
  heardTick: Tick;
  askedTick: Tick;
  /** The part at `timedOffset` was asked for first at `timedTick`. */
  timedOffset: number;
  timedTick: Tick;
}

/** What was installed and is being put in the machine's place; without steps it is begun, anew perhaps. */
interface Restoring {
  readonly watermark: Slot;
  steps: Iterator<void> | undefined;
  /** When a step was refused last. */
  refusedTick: Tick;
}

export interface SnapshotReceiverOptions {
  driver: GroupDriver;
  medium: SnapshotStore;
  clusterId: number;
  crc: Crc;
  ask: Ask;
  /** One is about to be installed: what is being taken of the old state is of no use. */
  onInstall(): void;
  /** The one that was installed is lost: no snapshot stands before the log. */
  onDamaged(): void;
}

export class SnapshotReceiver {
  readonly #options: SnapshotReceiverOptions;
  #receiving: Receiving | undefined;
  #restoring: Restoring | undefined;
  readonly #wait = new RetryTimeout(RETRY_TICKS_MIN, RETRY_TICKS_MAX);
  /** The last one that could not be published: its sender is asked to look at its own copy. */
  #doubted: Slot = -1;
  installed = 0;
  /** Transfers that went on after a silence. */
  resumed = 0;
  /** Failed, and the last reason. */
  failed = 0;
  failure = '';

  constructor(options: SnapshotReceiverOptions) {
    this.#options = options;
    this.#wait.answered(WAY_TICKS);
  }

  get isBusy(): boolean {
    return this.#receiving !== undefined || this.isRestoring;
  }

  get isRestoring(): boolean {
    return this.#restoring !== undefined;
  }

  /** Nobody has sent anything for long: what is there waits for an offer. */
  get isSilent(): boolean {
    const receiving = this.#receiving;
    return receiving !== undefined && !receiving.isPublishing && this.#tick - receiving.heardTick >= SILENT_TICKS;
  }

  /** Bytes received of the one under way, and its size; 0 where there is none. */
  get progress(): { bytes: number; size: number } {
    const receiving = this.#receiving;
    return receiving === undefined ? { bytes: 0, size: 0 } : { bytes: receiving.target.size, size: receiving.size };
  }

  get #tick(): Tick {
    return this.#options.driver.replica.state.tick;
  }

  /** It brings the replica further, or is what it lacks to begin. */
  #isUseful(watermark: Slot): boolean {
    const { driver } = this.#options;
    if (driver.replica.state.lacksImage) return driver.continuesFrom(watermark);
    return watermark > driver.replica.commitWatermark;
  }

  /**
   * A peer has a snapshot.
   *
   * ensures V1: one is begun only where it brings this replica further, and one at a time
   */
  onOffer(message: Float64Array): void {
    const watermark = message[M_SLOT] as Slot;
    const size = message[SNAPSHOT_OFFER_BYTES];
    const from = message[M_FROM] as MemberIndex;
    if (this.isRestoring || !this.#isUseful(watermark) || !Number.isSafeInteger(size) || size <= 0) return;
    const receiving = this.#receiving;
    if (receiving !== undefined) {
      const isGone = from === receiving.from && message[SNAPSHOT_OFFER_WHY] === OFFER_INSTEAD;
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
      ensures(this.#receiving === undefined || this.#receiving.target.watermark === watermark, 'V1: one at a time');
  }

  #begin(from: MemberIndex, watermark: Slot, size: number): void {
    const tick = this.#tick;
    try {
      const target = this.#options.medium.create(watermark);
      const asked = { heardTick: tick, askedTick: tick, timedOffset: 0, timedTick: tick };
      this.#receiving = { from, target, size, isPublishing: false, parts: 0, ...asked };
    } catch (error) {
      this.#fail(error);
      return;
    }
    this.#options.ask(from, watermark, 0, this.#doubted === watermark ? FETCH_DOUBTED : FETCH_FROM);
    this.#doubted = -1;
  }

  /** Goes on where the transfer stopped, with whoever offers the same. */
  #resume(receiving: Receiving, from: MemberIndex): void {
    this.resumed += 1;
    receiving.from = from;
    receiving.heardTick = this.#tick;
    this.#askNext(receiving, FETCH_FROM);
  }

  /**
   * Takes the part that comes next; everything else is asked for again. `offset` is that of the bytes in `bytes`.
   *
   * ensures V2: what is kept is the beginning of what the sender has: nothing twice, nothing left out, nothing beyond its size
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

  /** Asks for more, or again after silence; installs what is whole. Returns the work done. */
  work(): number {
    if (this.#restoring !== undefined) return this.#restore(this.#restoring);
    const receiving = this.#receiving;
    if (receiving === undefined) return 0;
    if (receiving.target.state() === SNAPSHOT_FAILED) {
      this.#doubted = receiving.target.watermark;
      this.#fail(new Error(receiving.target.failure));
      return 1;
    }
    if (receiving.isPublishing) return this.#watch(receiving);
    if (this.#tick - receiving.heardTick >= GIVE_UP_TICKS || !this.#isUseful(receiving.target.watermark)) {
      this.#abandon();
      return 1;
    }
    if (!receiving.target.mayAppend) {
      // The silence is ours: it is no reason to ask again.
      receiving.heardTick = this.#tick;
      return 0;
    }
    if (receiving.parts >= SNAPSHOT_REPORT_PARTS) this.#askNext(receiving, FETCH_ON);
    else if (this.#tick - Math.max(receiving.heardTick, receiving.askedTick) >= this.#wait.time) {
      this.#wait.lost();
      this.#askNext(receiving, FETCH_FROM);
    } else return 0;
    return 1;
  }

  /** Asks for what comes next. */
  #askNext(receiving: Receiving, wish: number): void {
    receiving.askedTick = this.#tick;
    receiving.parts = 0;
    if (wish === FETCH_FROM && receiving.timedOffset !== receiving.target.size) {
      receiving.timedOffset = receiving.target.size;
      receiving.timedTick = this.#tick;
    }
    this.#options.ask(receiving.from, receiving.target.watermark, receiving.target.size, wish);
  }

  #watch(receiving: Receiving): number {
    const { driver, medium } = this.#options;
    if (receiving.target.state() !== SNAPSHOT_PUBLISHED || !driver.canMark) return 0;
    let members: MemberSet | undefined;
    try {
      members = membersBehind(medium, receiving.target.watermark);
    } catch (error) {
      if (isLost(error)) {
        this.#receiving = undefined;
        this.#setAside(receiving.target.watermark, error);
        return 1;
      }
      // It is asked again in the next turn.
      if (isRefusal(error)) return 0;
      throw error;
    }
    this.#receiving = undefined;
    this.#install(receiving.target, members);
    return 1;
  }

  /**
   * The core goes on from it at once.
   *
   * ensures  V3: only what was verified after it was written is restored
   */
  #install(target: SnapshotTarget, members: MemberSet | undefined): void {
    const { watermark, size } = target;
    if (CONTRACTS) ensures(target.state() === SNAPSHOT_PUBLISHED, 'V3: only what is published is installed');
    const { driver, onInstall } = this.#options;
    if (!this.#isUseful(watermark)) return;
    onInstall();
    driver.install(watermark, size, members);
    this.#restoring = { watermark, steps: undefined, refusedTick: -1 };
  }

  /** Older snapshots go: between them and this one the log has a gap (S16). */
  #open(watermark: Slot): Iterator<void> {
    const { medium, driver, clusterId, crc } = this.#options;
    for (const older of medium.list()) if (older < watermark) medium.remove(older);
    return restoreSnapshot(medium, clusterId, watermark, driver, crc);
  }

  /**
   * One step: other groups of the worker, votes and heartbeats go on in between. Where the system refuses one, for want of a descriptor perhaps, the
   * snapshot is not to blame: it is begun anew with the next tick.
   *
   * ensures  V4: at the end the machine stands at its watermark, and not before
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
      else if (refusedTick < 0) this.#tell(error);
      restoring.steps = undefined;
      restoring.refusedTick = this.#tick;
    }
    if (isOver) {
      this.#restoring = undefined;
      driver.restored(watermark);
      this.installed += 1;
    }
    if (CONTRACTS) ensures((driver.appliedWatermark === watermark) === isOver, 'V4: the machine is at the watermark');
    return 1;
  }

  /** The core has gone on from a snapshot that the medium lost since. As at a start without one, the replica votes and asks its peers (S16). */
  #lose(watermark: Slot, error: unknown): void {
    const { driver, onDamaged } = this.#options;
    if (driver.replica.state.configuration.peers === 0) throw error;
    this.#restoring = undefined;
    driver.lackImage();
    onDamaged();
    this.#setAside(watermark, error);
  }

  #setAside(watermark: Slot, error: unknown): void {
    this.#tell(error);
    try {
      this.#options.medium.setAside(watermark);
    } catch {
      // The next snapshot takes its place or removes it, and a start before that finds the damage again.
    }
  }

  /** What was received cannot be kept: it is begun anew with the next offer. */
  #fail(error: unknown): void {
    this.#tell(error);
    this.#abandon();
  }

  #tell(error: unknown): void {
    this.failed += 1;
    this.failure = error instanceof Error ? error.message : String(error);
  }

  #abandon(): void {
    giveUp(this.#receiving?.target);
    this.#receiving = undefined;
  }
}

/** A file that is gone was removed by somebody, or set aside by the sender when a peer doubted it. */
function isLost(error: unknown): boolean {
  return isDamage(error) || (error as NodeJS.ErrnoException | undefined)?.code === 'ENOENT';
}

/** An error of the operating system, which may be over in a moment. */
function isRefusal(error: unknown): boolean {
  return error instanceof Error && typeof (error as NodeJS.ErrnoException).errno === 'number';
}
