/**
 * The one place with effects: feeds the core of one group and executes its outbox, in order:
 * persist → send (once durable) → commit → apply → complete. Runs unchanged in production and in the simulator.
 *
 *   frames ─▶ stage value ─▶ replica.step ─┐            ┌─ PERSIST_* ─▶ log.append, persist ledger
 *   ticks  ─▶ replica.tick ────────────────┼▶ outbox ─▶ ├─ SEND ──────▶ held until durable ─▶ transport
 *   lanes  ─▶ batch ─▶ replica.propose ────┤            ├─ COMMIT ────▶ applier, in slot order
 *   durable ─▶ replica.persisted ──────────┘            └─ ROLE ──────▶ status block
 *
 * @hot
 */
import { assert } from '../../base/assert.ts';
import { HELD_SENDS_MAX, OUTBOX_ACTIONS_MAX } from '../../base/limits.ts';
import type { GroupId, LogPosition, MemberIndex, Sequence, Slot } from '../../base/types.ts';
import type { MemberSet } from '../../paxos/member-set.ts';
import {
  bytesOfValue,
  CHANGE,
  commandBytes,
  FORWARD,
  hasValue,
  M_COMMIT,
  M_KIND,
  M_SEQUENCE,
  M_SLOT,
  M_VALUE_LENGTH,
  MESSAGE_FIELDS,
  READ_INDEX,
  SNAPSHOT_OFFER,
} from '../../paxos/message.ts';
import {
  A_FLAGS,
  A_OP,
  COMMIT,
  PERSIST_EPOCH,
  PERSIST_LEARNED,
  PERSIST_MARK,
  PERSIST_PROMISE,
  PERSIST_VOTE,
  ROLE,
  ROLE_NOW,
  ROLE_SERIAL,
  SEND,
  VALUE_RECORDED,
  VALUE_STAGED,
} from '../../paxos/outbox.ts';
import { recoverCommit } from '../../paxos/recovery.ts';
import { Replica } from '../../paxos/replica.ts';
import type { ReplicaOptions } from '../../paxos/replica-state.ts';
import type { BulkCopy } from '../../platform/memory/bulk-copy.ts';
import {
  ENTRY_HEADER_BYTES,
  ENTRY_VALUE_LENGTH_WORD,
  KIND_LEARNED,
  KIND_PROMISE,
  KIND_VOTE,
  KIND_VOTE_AGAIN,
} from '../../storage/wal/format.ts';
import { HEADER_FIELDS, HEADER_GROUP, type Wal } from '../../storage/wal/wal.ts';
import { decodeFrame, FRAME_HEADER_BYTES } from '../../transport/frame.ts';
import type { Transport } from '../../transport/transport.ts';
import type { Applier } from '../apply/applier.ts';
import { EpochTransition, markKind } from './epoch-transition.ts';
import { FrameSender } from './frame-sender.ts';
import { PendingSends } from './pending-sends.ts';
import { PersistTracker } from './persist-tracker.ts';
import { type DriverClock, type GroupObserver, isTimed, type SideFrameHandler, STILL_CLOCK } from './ports.ts';
import { SlotIndex } from './slot-index.ts';
import { StagedValue } from './staged-value.ts';

/** Records of one group that may be appended and not yet durable; a core call appends at most OUTBOX_ACTIONS_MAX. */
const LEDGER_CAPACITY = 4 * OUTBOX_ACTIONS_MAX;

export interface GroupDriverOptions extends Omit<ReplicaOptions, 'sameValue'> {
  groupId: GroupId;
  transport: Transport;
  bulk: BulkCopy;
  applier: Applier;
  observer: GroupObserver;
  /** Stands still where nothing is said. */
  clock?: DriverClock | undefined;
}

export class GroupDriver {
  readonly groupId: GroupId;
  readonly replica: Replica;
  readonly applier: Applier;
  readonly border: EpochTransition;
  #log: Wal = undefined as unknown as Wal;
  readonly #observer: GroupObserver;
  readonly #self: MemberIndex;
  readonly index = new SlotIndex();
  /** The reply checkpoints that recovery found, until the replay has been verified (replica/worker/replay-check). */
  readonly checkpoints: { watermark: Slot; digest: number }[] = [];
  readonly #held = new PendingSends(HELD_SENDS_MAX);
  readonly #sender: FrameSender;
  #ledger = new PersistTracker(LEDGER_CAPACITY, 0);
  readonly #inbound = new Float64Array(MESSAGE_FIELDS);
  readonly #header = new Float64Array(HEADER_FIELDS);
  readonly #staged: StagedValue;
  readonly #clock: DriverClock;
  #appliedWatermark: Slot = 0;
  /** Inbound frames dropped: no room in log, ledger or tail, or a value that does not match its checksum. */
  dropped = 0;

  constructor(options: GroupDriverOptions) {
    this.groupId = options.groupId;
    this.applier = options.applier;
    this.#observer = options.observer;
    this.#self = options.configuration.self;
    this.#sender = new FrameSender(options.groupId, options.transport, options.bulk, this.index, this);
    this.#staged = new StagedValue(options.bulk);
    this.#clock = options.clock ?? STILL_CLOCK;
    this.replica = new Replica({ ...options, sameValue: (slot) => this.#staged.equalsRecord(this.index.get(slot)) });
    this.border = new EpochTransition(this, (set) => options.observer.onMembers?.(set));
  }

  get appliedWatermark(): Slot {
    return this.#appliedWatermark;
  }

  /** The log that recovery opened; before it nothing is proposed, voted or applied. */
  attachLog(log: Wal): void {
    this.#log = log;
    this.#sender.attachLog(log);
    this.#staged.attachLog(log);
    this.border.attachLog(log);
  }

  /** The record at `position` holds the value of `slot` (recovery, in log order). */
  recoverIndex(slot: Slot, position: LogPosition): void {
    this.index.set(slot, position);
  }

  /** Recovery is over: what was found is durable, and slots below the commit watermark may be applied. */
  finishRecovery(leadershipSerial: number): void {
    const { state } = this.replica;
    state.persistedSequence = state.lastSequence;
    state.leadershipSerial = leadershipSerial;
    this.#ledger = new PersistTracker(LEDGER_CAPACITY, state.lastSequence);
    this.readClock();
    this.border.goOn(state.truncationPoint, undefined);
    this.replica.leasePromise.restart();
    this.#observer.onCommit(state.commitWatermark, state.promisedBallot);
  }

  /** One inbound frame; its header stands at byte `offset`. */
  onFrame(words: Int32Array, bytes: Uint8Array, offset: number): void {
    const message = this.#inbound;
    decodeFrame(words, offset >> 2, this.#self, message);
    const kind = message[M_KIND];
    if ((kind >= SNAPSHOT_OFFER && kind < READ_INDEX) || kind === CHANGE) {
      this.replica.rest.recordActivity();
      if (kind === FORWARD) this.onForward(message, bytes, offset + FRAME_HEADER_BYTES);
      else if (kind === CHANGE) this.onChange(message, bytes, offset + FRAME_HEADER_BYTES);
      else this.onSnapshotFrame(message, bytes, offset + FRAME_HEADER_BYTES);
      return;
    }
    if (!this.#ledger.hasRoom(OUTBOX_ACTIONS_MAX)) {
      this.dropped += 1;
      return;
    }
    if (isTimed(kind) || this.replica.state.isQuiesced) this.readClock();
    if (this.replica.isLeader) this.#sender.hear(message, this.#observer);
    if (hasValue(kind) && !this.#staged.copyIn(bytes, offset + FRAME_HEADER_BYTES, message)) {
      this.dropped += 1;
      return;
    }
    this.replica.step(message);
    this.#drain();
    this.#staged.clear();
  }

  /** A process may have been stopped since its clock was read: what counts from now on needs a reading of now (S21). */
  readClock(): void {
    this.#clock.read();
    this.replica.state.clock[0] = this.#clock.ms[0];
  }

  onTick(): void {
    if (!this.#ledger.hasRoom(OUTBOX_ACTIONS_MAX)) return;
    this.readClock();
    this.replica.tick();
    this.#drain();
  }

  transfer(member: MemberIndex, isAppointed = false): void {
    this.replica.transfer(member, isAppointed);
    this.#drain();
  }

  /** For reads that wait here: asks the leader for their index; returns the serial of the question. */
  askReadIndex(mode: number): number {
    const serial = this.replica.askReadIndex(mode);
    this.#drain();
    return serial;
  }

  /** True where what was read is good: this replica leads, and held its lease when the clock was read just now (S21). */
  checkLease(): boolean {
    this.readClock();
    return this.replica.holdsLease;
  }

  /** Begins a read round; returns its serial. Leader only. */
  beginReadRound(): number {
    const round = this.replica.beginReadRound();
    this.#drain();
    return round;
  }

  /** The log's durable position moved: votes count, held sends leave. Returns sends made. */
  onDurable(): number {
    if (this.#ledger.advance(this.#log.durablePosition)) {
      this.replica.persisted(this.#ledger.durable);
      this.#drain();
    }
    return this.#held.release(this.#sender, this.#ledger.durable);
  }

  /** True when a value of `valueBytes` may be proposed now: leader, window, log and enough peers have room. */
  canPropose(valueBytes: number): boolean {
    if (!this.replica.canPropose || !this.#ledger.hasRoom(OUTBOX_ACTIONS_MAX)) return false;
    const { configuration, selfBit } = this.replica.state;
    const ready = this.#sender.roomFor(FRAME_HEADER_BYTES + valueBytes, configuration.peers);
    return configuration.quorums.isAcceptQuorum(ready | selfBit);
  }

  /** Proposes `length` bytes that stand at `offset` of the log's staged chunk; as a stop-sign, nothing follows them in this epoch. Returns the slot. */
  propose(offset: number, length: number, isStop = false): Slot {
    const crc = this.#staged.set(offset, length);
    const slot = isStop ? this.replica.epochs.proposeStop(length, crc) : this.replica.propose(length, crc);
    this.#drain();
    this.#staged.clear();
    return slot;
  }

  /** Applies up to `limit` chosen slots, in order; returns how many. */
  applyChosen(limit: number): number {
    const stop = this.replica.state.hasState ? this.replica.commitWatermark : 0;
    let applied = 0;
    while (applied < limit && this.#appliedWatermark < stop) {
      this.#applySlot(this.#appliedWatermark);
      this.#appliedWatermark += 1;
      applied += 1;
    }
    if (applied > 0) this.#observer.onApplied(this.#appliedWatermark, this.applier.digest, this.applier.commands);
    return applied;
  }

  #applySlot(slot: Slot): void {
    const log = this.#log;
    const position = this.index.get(slot);
    assert(position > 0, 'a chosen slot has a value record here');
    log.locate(position);
    const length = log.readWords[(log.readOffset >> 2) + ENTRY_VALUE_LENGTH_WORD];
    const from = log.readOffset + ENTRY_HEADER_BYTES;
    this.applier.applyValue(log.readBytes, log.readWords, from, commandBytes(length), slot);
    this.border.onApplied(slot, length);
  }

  /** Gets frames of snapshots: offers, questions, parts. */
  onSnapshotFrame: SideFrameHandler = () => {};
  /** Gets runs of commands that another node forwards. */
  onForward: SideFrameHandler = () => {};
  /** Gets changes of members that another node asks for. */
  onChange: SideFrameHandler = () => {};

  /** True where the values of all slots from `watermark` up to what the log knows to be chosen are here. */
  continuesFrom(watermark: Slot): boolean {
    const { state } = this.replica;
    return watermark >= state.truncationPoint && this.index.holds(watermark, state.commitWatermark);
  }

  /** No snapshot stands before the log: it votes, serves what it has, and waits for a peer's (S16). */
  lackImage(): void {
    const { state, commitWatermark, catchUp } = this.replica;
    state.lacksImage = true;
    state.isRestoring = false;
    catchUp.withdrawn(0, 0);
    state.truncationPoint = this.index.startOf(state.truncationPoint, commitWatermark);
  }

  /** Recovery found a snapshot; `restored` follows. Below what the log itself knew to be chosen its records are good to serve; above they may be void. */
  startFrom(watermark: Slot, bytes: number, members?: MemberSet): void {
    const { state, commitWatermark } = this.replica;
    const first = commitWatermark < watermark ? watermark : this.index.startOf(state.truncationPoint, watermark);
    state.lacksImage = false;
    recoverCommit(state, watermark, first);
    this.replica.snapshotPublished(watermark, bytes, first);
    this.border.goOn(watermark, members);
    this.#drain();
    if (first === watermark) this.mark();
    state.isRestoring = true;
    this.#observer.onCommit(state.commitWatermark, state.promisedBallot);
  }

  /** A peer's snapshot is published here. Votes below it may be void: a mark comes before any record of its watermark (S16). `restored` follows. */
  install(watermark: Slot, bytes: number, members?: MemberSet): void {
    if (watermark > this.replica.commitWatermark) {
      this.replica.state.lacksImage = false;
      this.border.install(watermark, bytes, members);
      this.#held.clear();
      this.#drain();
      this.mark();
      this.replica.state.isRestoring = true;
    } else this.startFrom(watermark, bytes, members);
  }

  /** The machine is what the snapshot says that `startFrom` or `install` told of. */
  restored(watermark: Slot): void {
    assert(watermark > this.#appliedWatermark, 'a snapshot brings the machine further');
    assert(!this.applier.isRestoring, 'the image was put in place to its end');
    this.replica.state.isRestoring = false;
    this.#appliedWatermark = watermark;
    this.#observer.onApplied(watermark, this.applier.digest, this.applier.commands);
  }

  get canMark(): boolean {
    return this.#ledger.hasRoom(OUTBOX_ACTIONS_MAX);
  }

  isDurable(sequence: Sequence): boolean {
    return sequence <= this.#ledger.durable;
  }

  /** Appends the hard state anew, while `canMark`; it is durable once `isDurable` of the sequence returned. */
  mark(): Sequence {
    assert(this.canMark, 'a mark needs room in the ledger');
    this.replica.catchUp.mark();
    this.#drain();
    return this.replica.state.lastSequence;
  }

  /** Position of the oldest value record that must stay: of the slots from the truncation point on; Infinity where there is none. */
  oldestNeeded(): LogPosition {
    const { truncationPoint, window } = this.replica.state;
    return this.index.oldest(truncationPoint, window.nextSlot);
  }

  #drain(): void {
    const outbox = this.replica.outbox;
    for (let index = 0; index < outbox.count; index++) this.#execute(outbox.words, outbox.at(index));
    outbox.clear();
    if (this.replica.state.nextEpochSlot === 0 || !this.canMark) return;
    this.border.enter();
    this.#held.clear();
    this.#drain();
  }

  #execute(words: Float64Array, at: number): void {
    switch (words[at + A_OP]) {
      case PERSIST_VOTE:
        this.#persist(words, at, words[at + A_FLAGS] === VALUE_RECORDED ? KIND_VOTE_AGAIN : KIND_VOTE);
        break;
      case PERSIST_PROMISE:
        this.#persist(words, at, KIND_PROMISE);
        break;
      case PERSIST_LEARNED:
        this.#persist(words, at, KIND_LEARNED);
        break;
      case PERSIST_MARK:
      case PERSIST_EPOCH:
        words[at + M_SLOT] = this.replica.state.truncationPoint;
        this.#persist(words, at, markKind(this));
        break;
      case SEND:
        this.#send(words, at);
        break;
      case COMMIT:
        this.#observer.onCommit(words[at + M_COMMIT] as Slot, this.replica.state.promisedBallot);
        break;
      case ROLE:
        this.#observer.onRole(words[at + ROLE_NOW], words[at + ROLE_SERIAL], this.replica.state.leaderHint);
        break;
      default:
        assert(false, 'the driver knows every action');
    }
  }

  /** Appends one record; its sequence is durable once the log is durable behind it. */
  #persist(words: Float64Array, at: number, kind: number): void {
    const header = this.#header;
    const length = bytesOfValue(words[at + M_VALUE_LENGTH]);
    const isStaged = words[at + A_FLAGS] === VALUE_STAGED || (kind === KIND_LEARNED && length > 0);
    if (isStaged) assert(this.#staged.has(length), 'the value of the record is staged');
    for (let field = 0; field < HEADER_FIELDS; field++) header[field] = words[at + field];
    header[M_KIND] = kind;
    header[HEADER_GROUP] = this.groupId;
    const position = this.#log.append(header);
    this.#ledger.record(words[at + M_SEQUENCE], this.#log.appendedPosition);
    if (kind === KIND_VOTE || kind === KIND_LEARNED) this.index.set(words[at + M_SLOT] as Slot, position);
  }

  /** P: a send leaves only when its sequence is durable (S1). */
  #send(words: Float64Array, at: number): void {
    if (words[at + M_SEQUENCE] <= this.#ledger.durable) this.#sender.transmit(words, at, this.#ledger.durable);
    else this.#held.push(words, at);
  }
}
