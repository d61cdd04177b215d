/**
 * The epochs of one group on one replica: who the members are now, and who they were at the watermark that is applied.
 *
 *   stop-sign chosen, everything below it learned ──▶ its value names the members ──▶ the core enters the next epoch
 *   start ──▶ records say which epoch it is; the newest stop-sign in the log, or the snapshot before it, says who its members are
 *
 * Nothing is known of an epoch whose members neither tells: then this replica is an outsider, which learns and has no voice.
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

/** The members of the group driver that an epoch transition uses. */
export interface EpochDriver {
  readonly replica: Replica;
  readonly index: SlotIndex;
  canPropose(valueBytes: number): boolean;
  propose(offset: number, length: number, isStop?: boolean): Slot;
}

/** What a set of members means to node `nodeId` at place `self`. */
export function configurationOf(set: MemberSet, self: MemberIndex, nodeId: NodeId): Configuration {
  const nodeIds = new Array<NodeId>(Math.max(self, ...set.members.map(({ place }) => place)) + 1).fill(0);
  let voters = 0;
  for (const { id, place, isVoter } of set.members) {
    nodeIds[place] = id;
    if (isVoter) voters |= 1 << place;
  }
  return new Configuration(set.epoch, nodeIds, self, new Quorums(nodeIds.length, undefined, undefined, voters), nodeId);
}

/** Kind of the records that say the hard state again. */
export function markKind({ replica }: EpochDriver): number {
  return replica.state.configuration.epoch === 1 ? KIND_MARK : KIND_EPOCH_MARK;
}

export class EpochTransition {
  readonly #driver: EpochDriver;
  readonly #onMembers: (set: MemberSet) => void;
  #log: Wal = undefined as unknown as Wal;
  /** Undefined in the first epoch, whose members stand in no log. */
  members: MemberSet | undefined;
  /** Members in the epoch of the next slot that is applied: an image taken now names them (M13). */
  applied: MemberSet | undefined;
  /** Slots of which recovery found stop-signs. */
  readonly #found: Slot[] = [];

  constructor(driver: EpochDriver, onMembers: (set: MemberSet) => void = () => {}) {
    this.#driver = driver;
    this.#onMembers = onMembers;
  }

  attachLog(log: Wal): void {
    this.#log = log;
  }

  /** Everything through a stop-sign is learned: the next epoch begins. Its mark waits in the outbox. */
  enter(): void {
    const { replica, index } = this.#driver;
    const { nextEpochSlot } = replica.state;
    const set = this.#read(nextEpochSlot - 1);
    assert(set !== undefined, 'an epoch ends with a stop-sign');
    replica.epochs.enter(this.#configurationOf(set));
    index.cut(nextEpochSlot);
    this.#adopt(set);
  }

  /** A slot is applied: behind a stop-sign the members are others. */
  onApplied(slot: Slot, length: number): void {
    if (isStopSign(length)) this.applied = this.#read(slot);
  }

  /** Recovery found a stop-sign, chosen or not. */
  note(slot: Slot): void {
    this.#found.push(slot);
  }

  /**
   * The state goes on from `from`, where an image that names `image` ends; or from what is left of the log. Whoever voted in this epoch is a member again as soon as
   * its members are known. Where the image is of a later epoch, that begins: its mark waits in the outbox.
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
    state.adopt(this.#configurationOf(present));
    this.#adopt(present);
  }

  /** A peer's snapshot takes this replica further, perhaps into a later epoch: what was voted for above it is void then (M13). */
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
      state.adopt(this.#configurationOf(image));
      this.#adopt(image);
    }
  }

  /** Proposes the members of the next epoch; false where nothing can be proposed now. */
  propose(set: Uint8Array): boolean {
    const driver = this.#driver;
    const at = driver.canPropose(set.length) ? this.#log.stage(set.length) : -1;
    if (at < 0) return false;
    this.#log.stagedBytes.set(set, at);
    driver.propose(at, set.length, true);
    return true;
  }

  #adopt(set: MemberSet): void {
    const { state } = this.#driver.replica;
    this.members = set;
    // Where records or an image led into the epoch, it may have begun before them.
    state.firstSlot = set.since ?? state.firstSlot;
    state.hasLeft = set.removed.includes(state.configuration.nodeId);
    this.#onMembers(set);
  }

  #configurationOf(set: MemberSet): Configuration {
    const { self, nodeId } = this.#driver.replica.state.configuration;
    return configurationOf(set, self, nodeId);
  }

  /** What the stop-sign in a slot names; undefined where the slot holds something else now. */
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
