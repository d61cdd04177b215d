/**
 * Finds out on demand whether a quorum has given the same replies as this replica, up to its present slot. Heartbeats
 * would show that only after their interval, and only to the leader. The frames are those of the divergence guard, which
 * handles any mismatch.
 * @hot
 */
import { MEMBERS_MAX } from '../../base/limits.ts';
import type { MemberIndex, Slot } from '../../base/types.ts';
import {
  HEARTBEAT_APPLIED,
  HISTORY_DIGEST_ANSWER,
  HISTORY_DIGEST_QUERY,
  M_EPOCH,
  M_FROM,
} from '../../paxos/message.ts';
import type { Replica } from '../../paxos/replica.ts';
import type { Applier } from '../apply/applier.ts';
import type { HistoryGuard } from './history-guard.ts';

/** The parts of the group driver that a confirmation uses. */
export interface Confirmed {
  readonly appliedWatermark: Slot;
  readonly applier: Pick<Applier, 'knowsDigestAt' | 'digestAt'>;
  readonly history: Pick<HistoryGuard, 'send'>;
  readonly replica: Pick<Replica, 'state'>;
}

export class Confirmation {
  readonly #group: Confirmed;
  /** The watermark of the last request. */
  #wanted: Slot = 0;
  /** The mask of the members of `#epoch` that have agreed at or above that watermark. */
  #agreeing = 0;
  #epoch = -1;
  /** The mask of the members that have asked for a watermark which this replica had not reached, and those watermarks. */
  #owed = 0;
  #owedAt: Float64Array | undefined;
  /** True if a member has answered the last request with a later watermark, because it no longer knows the earlier one. */
  isOutrun = false;

  constructor(group: Confirmed) {
    this.#group = group;
  }

  /** Asks the members about all slots that this replica has applied. It replaces an earlier request. */
  request(): void {
    this.#wanted = this.#group.appliedWatermark;
    this.#agreeing = 0;
    this.isOutrun = false;
    this.askAgain();
  }

  askAgain(): void {
    const { appliedWatermark, replica } = this.#group;
    this.#sendAll(replica.state.configuration.peers, HISTORY_DIGEST_QUERY, appliedWatermark);
  }

  get isConfirmed(): boolean {
    const { configuration, selfBit } = this.#group.replica.state;
    const agreeing = this.#epoch === configuration.epoch ? this.#agreeing : 0;
    return configuration.quorums.isPrepareQuorum(agreeing | selfBit);
  }

  /** Takes a frame whose digest equals this replica's at the same watermark. */
  onAgreement(message: Float64Array): void {
    if (this.#wanted === 0 || message[HEARTBEAT_APPLIED] < this.#wanted) return;
    // A member index may stand for another node in another epoch.
    const { epoch } = this.#group.replica.state.configuration;
    if (message[M_EPOCH] !== epoch) return;
    if (this.#epoch !== epoch) this.#agreeing = 0;
    this.#epoch = epoch;
    this.#agreeing |= 1 << message[M_FROM];
  }

  /** Takes a question about a watermark that this replica has not reached yet. */
  onEarlyQuestion(from: MemberIndex, watermark: Slot): void {
    this.#owed |= 1 << from;
    (this.#owedAt ??= new Float64Array(MEMBERS_MAX))[from] = watermark;
  }

  /** Takes an answer about a watermark that this replica has not reached yet. */
  onEarlyAnswer(): void {
    this.isOutrun = true;
  }

  /** Call it after applying slots. */
  onApplied(): void {
    for (let m = 0, left = this.#owed; left !== 0; m++, left >>>= 1) {
      const watermark = (this.#owedAt as Float64Array)[m];
      if ((left & 1) === 0 || this.#group.appliedWatermark < watermark) continue;
      this.#sendAll((1 << m) & this.#group.replica.state.configuration.peers, HISTORY_DIGEST_ANSWER, watermark);
      this.#owed &= ~(1 << m);
    }
  }

  #sendAll(members: number, purpose: number, watermark: Slot): void {
    const { applier, history } = this.#group;
    if (!applier.knowsDigestAt(watermark)) return;
    for (let m = 0, left = members; left !== 0; m++, left >>>= 1)
      if ((left & 1) === 1) history.send(m, purpose, watermark, applier.digestAt(watermark));
  }
}
