/**
 * What a replica's own node tells it, apart from messages, ticks and durability. Code outside the core sees the state
 * only as a `ReplicaView`, and so reports these facts here.
 *
 *   membership ──── setEpochStatus ──────────────────────────────▶ whether the replica may vote or lead
 *   application ─── setLeaderPolicy, setPayload, setBurdened ────▶ whether it wants to lead
 *   links, guards ─ setRoundTrip, setDistrusted ─────────────────▶ whether it uses vote notices
 *   links ───────── setLink, onUnsent ───────────────────────────▶ when it repeats a request
 *   state machine ─ loseImage, beginRestore, endRestore, … ──────▶ whether it can apply, and what it serves
 *
 * No input emits an action, so the outbox need not be drained afterwards.
 * @hot
 */
import { CONTRACTS, ensures, requires } from '../base/assert.ts';
import type { MemberIndex, Slot } from '../base/types.ts';
import type { CatchUp } from './catch-up.ts';
import type { Quiescence } from './quiescence.ts';
import { recoverCommit } from './recovery.ts';
import type { EpochStatus, ReplicaState } from './replica-state.ts';

export class Inputs {
  readonly #state: ReplicaState;
  readonly #catchUp: CatchUp;
  readonly #quiescence: Quiescence;

  constructor(state: ReplicaState, catchUp: CatchUp, quiescence: Quiescence) {
    this.#state = state;
    this.#catchUp = catchUp;
    this.#quiescence = quiescence;
  }

  /**
   * Replaces what the replica knows about its node's membership. A leader that may no longer lead steps down at its
   * next tick, which must therefore not be a thousand ticks away.
   *
   * ensures N1: no part of an earlier status remains, and the replica is not quiesced
   */
  setEpochStatus(status: EpochStatus): void {
    const state = this.#state;
    state.takeEpochStatus(status);
    this.#quiescence.recordActivity();
    if (CONTRACTS) ensures(!state.isQuiesced, 'N1: a new epoch status must end quiescence');
  }

  /**
   * Sets the member that should lead, or -1, and whether this replica may.
   *
   * ensures N3: the replica is not quiesced, and starts no campaign while `mayLead` is false
   */
  setLeaderPolicy(preferred: MemberIndex, mayLead: boolean): void {
    const state = this.#state;
    state.preferred = preferred;
    state.mayLead = mayLead;
    this.#quiescence.recordActivity();
    if (CONTRACTS) ensures(!state.isQuiesced, 'N3: a new leader policy must end quiescence');
  }

  /** Sets the mask of the distant voters (preferred-leader.ts). The replica is then not quiesced. */
  setDistant(members: number): void {
    this.#state.distant = members;
    this.#quiescence.recordActivity();
  }

  /**
   * Sets the application's number for this member.
   *
   * ensures N4: every later promise and heartbeat reply carries `payload`
   */
  setPayload(payload: number): void {
    this.#state.payload = payload;
  }

  /**
   * Reports whether the replica's log is full or slow, or its node is closing.
   *
   * ensures N5: while the replica is burdened, migrating or lagging, its heartbeat replies ask not to be made leader
   */
  setBurdened(isBurdened: boolean): void {
    this.#state.isBurdened = isBurdened;
  }

  /** Reports whether the machine is migrating its state (contract N5). */
  setMigrating(isMigrating: boolean): void {
    this.#state.isMigrating = isMigrating;
  }

  /** Reports whether chosen slots wait long to be applied (contract N5). */
  setLagging(isLagging: boolean): void {
    this.#state.isLagging = isLagging;
  }

  /** Reports the state of the link to `member`, as `linkSerials` and `backlogTicks` describe it. It affects only timing. */
  setLink(member: MemberIndex, serial: number, backlogTicks: number): void {
    this.#state.linkSerials[member] = serial;
    this.#state.backlogTicks[member] = backlogTicks;
  }

  /**
   * Reports that the ACCEPT for `slot` found no room in the link to `member`.
   *
   * ensures N11: while the slot is open, the leader's next tick with that link up sends it again
   */
  onUnsent(member: MemberIndex, slot: Slot): void {
    const { window } = this.#state;
    if (window.contains(slot)) window.resendTo[window.index(slot)] |= 1 << member;
  }

  /** Reports that no applied slot from `end` on switches the machine's version (contract K12). */
  setSwitchEnd(end: Slot): void {
    this.#state.switchEnd = end;
  }

  /** Reports the least recent round trip to `member` in whole microseconds, or 0 if it is unknown. It affects only timing. */
  setRoundTrip(member: MemberIndex, microseconds: number): void {
    this.#state.roundTripsUs[member] = microseconds;
  }

  /**
   * Reports the mask of the members whose log or replies differ from this replica's. It has all bits set while this
   * replica's own replies are in doubt.
   *
   * ensures N10: after a member becomes distrusted, no slot is learned from an earlier vote notice
   */
  setDistrusted(members: number): void {
    const state = this.#state;
    if ((members & ~state.distrusted) !== 0) state.heardVoted = 0;
    state.distrusted = members;
  }

  /** Copies a reading of the monotonic clock from `ms[0]`. V8 would box the number if it were an argument. */
  setClock(ms: Float64Array): void {
    this.#state.clock[0] = ms[0];
  }

  /**
   * Reports that no snapshot covers the truncated part of the log, whose first value is in slot `first`. A restore in
   * progress is abandoned.
   *
   * ensures N6: the replica has no state and offers no snapshot
   */
  loseImage(first: Slot): void {
    const state = this.#state;
    state.lacksImage = true;
    state.isRestoring = false;
    this.#catchUp.withdrawn(0, 0);
    state.truncationPoint = first;
    if (CONTRACTS) ensures(!state.hasState && state.snapshotWatermark === 0, 'N6: a lost image must not be offered');
  }

  /**
   * Continues from a stored snapshot of the slots below `watermark`. The log has the chosen values from `first` on.
   * `Replica.install` does the same for a peer's snapshot that is ahead of the log.
   *
   * ensures N7: every slot of the snapshot counts as chosen, and the snapshot is offered
   */
  findImage(watermark: Slot, bytes: number, first: Slot): void {
    const state = this.#state;
    state.lacksImage = false;
    recoverCommit(state, watermark, first);
    this.#catchUp.published(watermark, bytes, first);
    if (CONTRACTS) ensures(state.commitWatermark >= watermark, 'N7: the slots of a snapshot must count as chosen');
  }

  /**
   * Reports that the machine has begun to load the snapshot given to `findImage` or `Replica.install`.
   *
   * requires N8: the image is not missing
   * ensures  N9: until `endRestore`, the replica votes and learns but starts no campaign
   */
  beginRestore(): void {
    if (CONTRACTS) requires(!this.#state.lacksImage, 'N8: a restore needs an image');
    this.#state.isRestoring = true;
  }

  /** Reports that the machine has loaded the snapshot. */
  endRestore(): void {
    this.#state.isRestoring = false;
  }
}
