/**
 * Tracks a group's members on one replica, both in the current epoch and at the applied watermark.
 *
 * When a stop-sign and all earlier slots are learned, the core enters the epoch that it names. At startup, the records
 * give the epoch's number, and the newest stop-sign or the snapshot gives its members. If neither does, this replica is
 * an outsider, which learns but does not vote.
 */
import { assert } from '../../base/assert.ts';
import type { MemberIndex, NodeId, Slot } from '../../base/types.ts';
import { Configuration } from '../../paxos/configuration.ts';
import { decodeMembers, type MemberSet } from '../../paxos/member-set.ts';
import { bytesOfValue, isStopSign } from '../../paxos/message.ts';
import { Quorums } from '../../paxos/quorum.ts';
import type { Replica } from '../../paxos/replica.ts';
import { ENTRY_HEADER_BYTES, ENTRY_VALUE_LENGTH_WORD, KIND_EPOCH_MARK, KIND_MARK } from '../../storage/wal/format.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import type { SlotIndex } from './slot-index.ts';

/** The part of the group driver's interface that an epoch transition uses. */
export interface EpochDriver {
  readonly replica: Replica;
  readonly index: SlotIndex;
  canPropose(valueBytes: number): boolean;
  propose(offset: number, length: number, isStop?: boolean): Slot;
}

/** Converts a member set into the configuration of node `nodeId`, whose member index is `self`. */
export function configurationOf(set: MemberSet, self: MemberIndex, nodeId: NodeId): Configuration {
  const nodeIds = new Array<NodeId>(Math.max(self, ...set.members.map(({ place }) => place)) + 1).fill(0);
  let voters = 0;
  for (const { id, place, isVoter } of set.members) {
    nodeIds[place] = id;
    if (isVoter) voters |= 1 << place;
  }
  return new Configuration(set.epoch, nodeIds, self, new Quorums(nodeIds.length, undefined, undefined, voters), nodeId);
}

/**
 * Returns the kind of WAL record in which this replica restates its promised ballot and truncation point: KIND_MARK
 * until the first membership change, and KIND_EPOCH_MARK afterwards.
 */
export function markKind({ replica }: EpochDriver): number {
  return replica.state.configuration.epoch === 1 ? KIND_MARK : KIND_EPOCH_MARK;
}

export class EpochTransition {
  readonly #driver: EpochDriver;
  readonly #onMembers: (set: MemberSet) => void;
  #log: Wal = undefined as unknown as Wal;
  /**
   * The members of the current epoch. This is undefined in the first epoch, whose members are not stored in the log.
   */
  members: MemberSet | undefined;
  /** The members as of the applied watermark. A snapshot taken now must record these members (rule M13). */
  applied: MemberSet | undefined;
  /** The slots in which WAL recovery found stop-signs (membership changes). */
  readonly #found: Slot[] = [];

  constructor(driver: EpochDriver, onMembers: (set: MemberSet) => void = () => {}) {
    this.#driver = driver;
    this.#onMembers = onMembers;
  }

  attachLog(log: Wal): void {
    this.#log = log;
  }

  /**
   * Switches to the next epoch's members. Call it once the stop-sign and all earlier slots are learned. The caller must
   * then execute the Paxos core's outbox, which holds the action that persists the new epoch.
   */
  enter(): void {
    const { replica, index } = this.#driver;
    const { nextEpochSlot } = replica.state;
    const set = this.#read(nextEpochSlot - 1);
    assert(set !== undefined, 'an epoch must end with a stop-sign');
    replica.epochs.enter(this.#configurationOf(set));
    index.cut(nextEpochSlot);
    this.#adopt(set);
  }

  /**
   * Called after `slot` is applied. If the slot held a membership change (a stop-sign), its members are stored in
   * `applied`.
   */
  onApplied(slot: Slot, length: number): void {
    if (isStopSign(length)) this.applied = this.#read(slot);
  }

  /** Notes that WAL recovery found a stop-sign in `slot`. The stop-sign may or may not have been chosen. */
  note(slot: Slot): void {
    this.#found.push(slot);
  }

  /**
   * Determines the group's members after recovery. `from` is the snapshot's watermark, or the first slot of the log,
   * and `image` is the member set stored in the snapshot. If that set is from a later epoch than the WAL's, the replica
   * enters that epoch, and the caller must execute the Paxos core's outbox to persist it.
   */
  goOn(from: Slot, image: MemberSet | undefined): void {
    const { replica, index } = this.#driver;
    const { state } = replica;
    this.applied = image;
    if (image !== undefined && image.epoch > state.configuration.epoch) {
      replica.epochs.skipTo(this.#configurationOf(image));
      index.cut(from);
      this.#adopt(image);
      return;
    }
    if (state.configuration.isKnown) return;
    const isHere = (slot: Slot): boolean => slot >= from && slot < state.commitWatermark;
    const known = [image, ...this.#found.filter(isHere).map((slot) => this.#read(slot))];
    const present = known.find((set) => set?.epoch === state.configuration.epoch);
    if (present === undefined) return;
    replica.epochs.adopt(this.#configurationOf(present));
    this.#adopt(present);
  }

  /**
   * Installs a peer's snapshot. If the snapshot is from a later epoch, this replica's votes above the snapshot's
   * watermark are discarded (rule M13).
   */
  install(watermark: Slot, bytes: number, image: MemberSet | undefined): void {
    const { index, replica } = this.#driver;
    const { state } = replica;
    this.applied = image;
    const isLater = image !== undefined && image.epoch > state.configuration.epoch;
    replica.install(watermark, bytes, isLater ? this.#configurationOf(image) : undefined);
    if (isLater) {
      index.cut(watermark);
      this.#adopt(image);
    } else if (!state.configuration.isKnown && image?.epoch === state.configuration.epoch) {
      replica.epochs.adopt(this.#configurationOf(image));
      this.#adopt(image);
    }
  }

  /**
   * Proposes a membership change (a stop-sign) whose value is the encoded member set `set`. Returns false if nothing
   * can be proposed now.
   */
  propose(set: Uint8Array): boolean {
    const driver = this.#driver;
    const at = driver.canPropose(set.length) ? this.#log.stage(set.length) : -1;
    if (at < 0) return false;
    this.#log.stagedBytes.set(set, at);
    driver.propose(at, set.length, true);
    return true;
  }

  #adopt(set: MemberSet): void {
    this.members = set;
    this.#driver.replica.epochs.noteMembers(set);
    this.#onMembers(set);
  }

  #configurationOf(set: MemberSet): Configuration {
    const { self, nodeId } = this.#driver.replica.state.configuration;
    return configurationOf(set, self, nodeId);
  }

  /** Returns the member set of the stop-sign in `slot`, or undefined if the slot now holds another value. */
  #read(slot: Slot): MemberSet | undefined {
    const position = this.#driver.index.get(slot);
    if (position === 0) return undefined;
    const log = this.#log;
    log.locate(position);
    const length = log.readWords[(log.readOffset >> 2) + ENTRY_VALUE_LENGTH_WORD];
    if (!isStopSign(length)) return undefined;
    const from = log.readOffset + ENTRY_HEADER_BYTES;
    return { ...decodeMembers(log.readBytes.slice(from, from + bytesOfValue(length))), since: slot + 1 };
  }
}
