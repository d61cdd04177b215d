/**
 * Finds out whether this replica's machine replies as those of the other members do (rule T22). Heartbeats carry a
 * digest of all replies. After a mismatch, each of the two replicas asks all members for theirs, and judges only itself.
 *
 *   a voter differs ─▶ in doubt: answer no call, ask all members ─┬─ a quorum agrees ─▶ continue
 *                                                                 ├─ the voters that do not differ are no quorum ─▶ stop
 *                                                                 └─ neither for a while ─▶ report a dispute, keep asking
 *
 * A digest covers all earlier replies, so agreement at one watermark proves agreement at all lower ones.
 * @hot
 */
import { MEMBERS_MAX } from '../../base/limits.ts';
import type { MemberIndex, Slot } from '../../base/types.ts';
import {
  HEARTBEAT_APPLIED,
  HEARTBEAT_DIGEST,
  HISTORY,
  HISTORY_DIGEST_ANSWER,
  HISTORY_DIGEST_QUERY,
  HISTORY_PURPOSE,
  M_EPOCH,
  M_FROM,
  M_KIND,
} from '../../paxos/message.ts';
import type { Replica } from '../../paxos/replica.ts';
import type { Applier } from '../apply/applier.ts';
import type { Confirmation } from './confirmation.ts';
import type { HistoryGuard } from './history-guard.ts';
import type { GroupObserver } from './ports.ts';

/** A doubt that lasts for this many election timeouts is reported as a dispute. Most end after one round trip. */
const DISPUTE_TIMEOUTS = 2;

/** The error with which a group stops if its replies or its plain state, at or below `slot`, are not the majority's. */
export class DivergenceError extends Error {
  readonly slot: Slot;
  readonly evidence: 'replies' | 'state';

  constructor(slot: Slot, evidence: 'replies' | 'state' = 'replies') {
    super(`its ${evidence === 'state' ? 'state differs from that' : 'replies differ from those'} of most replicas`);
    this.slot = slot;
    this.evidence = evidence;
  }
}

/** The parts of the group driver that the guard uses. */
export interface Compared {
  readonly appliedWatermark: Slot;
  readonly applier: Pick<Applier, 'knowsDigestAt' | 'digestAt'>;
  readonly history: Pick<HistoryGuard, 'send'>;
  readonly confirmation?: Pick<Confirmation, 'onAgreement' | 'onEarlyQuestion' | 'onEarlyAnswer'>;
  readonly replica: Pick<Replica, 'state' | 'isLeader' | 'quiescence'>;
}

export class DivergenceGuard {
  /** True while this replica's state may be wrong, so that it must answer no call. */
  isInDoubt = false;
  readonly #group: Compared;
  readonly #observer: GroupObserver;
  /** The mask of the members whose difference no quorum has settled yet. */
  #differing = 0;
  /** The mask of the members that a quorum has contradicted, and that have not agreed since. */
  #outvoted = 0;
  /**
   * By member, the watermark at which it first differed, and the highest at which it agreed. This replica's own entry
   * in `#differsAt` is the watermark that a quorum must confirm after a restart. Most groups never need the arrays.
   */
  #differsAt: Float64Array | undefined;
  #agreesAt: Float64Array | undefined;
  #doubtTicks = 0;

  constructor(group: Compared, observer: GroupObserver) {
    this.#group = group;
    this.#observer = observer;
  }

  /** Keeps this replica in doubt until a quorum agrees with it at or after `watermark`. */
  requireConfirmation(watermark: Slot): void {
    this.#noteDifference(this.#group.replica.state.configuration.self, watermark);
    this.isInDoubt = true;
  }

  /** Handles a HISTORY frame that asks for a digest or carries one. Throws DivergenceError if this replica must stop. */
  onFrame(message: Float64Array): void {
    const { applier, appliedWatermark } = this.#group;
    const watermark = message[HEARTBEAT_APPLIED] as Slot;
    const isKnown = applier.knowsDigestAt(watermark);
    if (message[HISTORY_PURPOSE] === HISTORY_DIGEST_QUERY)
      this.#send(message[M_FROM] as MemberIndex, HISTORY_DIGEST_ANSWER, isKnown ? watermark : appliedWatermark);
    if (message[HISTORY_PURPOSE] === HISTORY_DIGEST_QUERY && watermark > appliedWatermark)
      this.#group.confirmation?.onEarlyQuestion(message[M_FROM] as MemberIndex, watermark);
    else if (watermark > appliedWatermark) this.#group.confirmation?.onEarlyAnswer();
    if (isKnown && watermark > 0) this.onCompared(message, applier.digestAt(watermark) === message[HEARTBEAT_DIGEST]);
  }

  /** Takes the result of comparing the digest in `message`. Throws DivergenceError if this replica must stop. */
  onCompared(message: Float64Array, isEqual: boolean): void {
    if (isEqual) this.#group.confirmation?.onAgreement(message);
    if (isEqual && (this.#differing | this.#outvoted) === 0) return;
    const { state, isLeader } = this.#group.replica;
    // A member index may stand for another node in another epoch.
    if (message[M_EPOCH] !== state.configuration.epoch) return;
    const from = message[M_FROM] as MemberIndex;
    const watermark = message[HEARTBEAT_APPLIED] as Slot;
    if (isEqual) this.#noteAgreement(from, watermark);
    else {
      // A follower that lags cannot compare the leader's digest, so it needs the one for its own watermark.
      if (message[M_KIND] !== HISTORY) this.#send(from, HISTORY_DIGEST_ANSWER, watermark);
      // An outvoted member that has not stopped must not interrupt the leader with every heartbeat.
      if (isLeader && ((this.#outvoted >>> from) & 1) === 1) return;
      this.#noteDifference(from, watermark);
    }
    this.#judge();
  }

  onTick(): void {
    if (!this.isInDoubt) return;
    this.#judge();
    if (!this.isInDoubt) return;
    const { state, quiescence } = this.#group.replica;
    quiescence.recordActivity();
    if (this.#doubtTicks % state.timing.heartbeatTicks === 0) this.#askAll();
    this.#doubtTicks += 1;
    if (this.#doubtTicks === DISPUTE_TIMEOUTS * state.timing.electionTimeoutTicks)
      this.#observer.onDispute?.(this.#firstDifference());
  }

  #noteDifference(member: MemberIndex, watermark: Slot): void {
    this.#differsAt ??= new Float64Array(MEMBERS_MAX);
    this.#agreesAt ??= new Float64Array(MEMBERS_MAX);
    if (((this.#differing >>> member) & 1) === 0) this.#differsAt[member] = watermark;
    this.#differing |= 1 << member;
    this.#group.replica.quiescence.recordActivity();
  }

  #noteAgreement(member: MemberIndex, watermark: Slot): void {
    const agreesAt = this.#agreesAt as Float64Array;
    if (watermark > agreesAt[member]) agreesAt[member] = watermark;
    if (watermark < (this.#differsAt as Float64Array)[member]) return;
    this.#differing &= ~(1 << member);
    this.#outvoted &= ~(1 << member);
  }

  #judge(): void {
    const { configuration, selfBit } = this.#group.replica.state;
    const { quorums } = configuration;
    this.#differing &= configuration.peers | selfBit;
    for (let m = 0, left = this.#differing; left !== 0; m++, left >>>= 1) if ((left & 1) === 1) this.#settle(m);
    const against = this.#differing & quorums.voters & ~selfBit;
    if (against !== 0 && !quorums.isPrepareQuorum(quorums.voters & ~against)) {
      // A stopped replica is silent, so this is the last chance for the others to learn of the difference.
      this.#askAll();
      throw new DivergenceError(this.#firstDifference());
    }
    const wasInDoubt = this.isInDoubt;
    this.isInDoubt = (this.#differing & (quorums.voters | selfBit)) !== 0;
    if (this.isInDoubt === wasInDoubt) return;
    this.#doubtTicks = 0;
    if (this.isInDoubt) this.#askAll();
    else this.#observer.onConfirmed?.();
  }

  /** Ends the difference with `member` if a quorum agrees with this replica at the slot in question. */
  #settle(member: MemberIndex): void {
    const { configuration, selfBit } = this.#group.replica.state;
    const slot = (this.#differsAt as Float64Array)[member];
    let agreeing = selfBit;
    for (let m = 0; m < MEMBERS_MAX; m++) if ((this.#agreesAt as Float64Array)[m] >= slot) agreeing |= 1 << m;
    if (!configuration.quorums.isPrepareQuorum(agreeing)) return;
    this.#differing &= ~(1 << member);
    if (member === configuration.self || ((this.#outvoted >>> member) & 1) === 1) return;
    this.#outvoted |= 1 << member;
    this.#observer.onOutvoted?.(member, slot);
  }

  #firstDifference(): Slot {
    let first = Number.POSITIVE_INFINITY;
    for (let m = 0, left = this.#differing; left !== 0; m++, left >>>= 1)
      if ((left & 1) === 1) first = Math.min(first, (this.#differsAt as Float64Array)[m]);
    return first;
  }

  #askAll(): void {
    const { appliedWatermark, replica } = this.#group;
    for (let m = 0, left = replica.state.configuration.peers; left !== 0; m++, left >>>= 1)
      if ((left & 1) === 1) this.#send(m, HISTORY_DIGEST_QUERY, appliedWatermark);
  }

  #send(to: MemberIndex, purpose: number, watermark: Slot): void {
    const { applier, history } = this.#group;
    if (applier.knowsDigestAt(watermark)) history.send(to, purpose, watermark, applier.digestAt(watermark));
  }
}
