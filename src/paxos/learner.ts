/**
 * The learner, which tracks chosen slots and the commit watermark. The leader learns that a slot is chosen by counting
 * votes. A follower learns it from the leader's commit watermark, provided that the follower voted for the slot in that
 * leader's ballot (rule S5), or sooner from a vote notice (rule I27). Otherwise the follower must fetch the chosen value
 * from a peer.
 * @hot
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import type { Ballot, MemberIndex, Slot } from '../base/types.ts';
import {
  HEARTBEAT_VOTED_SLOTS,
  isStopSign,
  LEARNED,
  M_BALLOT,
  M_COMMIT,
  M_FROM,
  M_KIND,
  M_SEQUENCE,
  M_SLOT,
  M_VALUE_CRC,
  M_VALUE_LENGTH,
} from './message.ts';
import { COMMIT, PERSIST_LEARNED } from './outbox.ts';
import type { ReplicaState } from './replica-state.ts';

export class Learner {
  readonly #state: ReplicaState;

  constructor(state: ReplicaState) {
    this.#state = state;
  }

  /**
   * Records the commit watermark that the leader of `ballot` has announced, and advances this replica's own watermark
   * if possible.
   *
   * ensures L1: heardBallot never decreases, and neither does the watermark within one ballot
   */
  recordLeaderCommit(ballot: Ballot, commit: Slot): void {
    const state = this.#state;
    if (ballot > state.heardBallot) {
      state.heardBallot = ballot;
      state.heardCommit = commit;
      state.heardVoted = 0;
    } else if (ballot === state.heardBallot && commit > state.heardCommit) {
      state.heardCommit = commit;
    }
    if (CONTRACTS) ensures(state.heardBallot >= ballot, 'L1: the highest ballot heard must never decrease');
    this.maybeAdvance();
  }

  /**
   * Records the leader's durable votes in a vote notice, whose commit watermark has been recorded.
   *
   * ensures L8: the notice counts only if this replica is trusted, does not distrust the leader, and is an accept quorum
   *         with it
   */
  recordLeaderVotes(notice: Float64Array): void {
    const state = this.#state;
    const from = notice[M_FROM] as MemberIndex;
    const end = notice[M_COMMIT] + notice[HEARTBEAT_VOTED_SLOTS];
    if (notice[M_BALLOT] !== state.heardBallot || end <= state.heardVoted) return;
    if (state.voting !== 'trusted' || ((state.distrusted >>> from) & 1) === 1 || !state.isQuorumWith(from)) return;
    state.heardVoted = end;
    this.maybeAdvance();
  }

  /**
   * Returns true if the value that this replica holds for the slot is known to be chosen (I11).
   *
   * ensures L9: a vote notice proves that only if this replica's own vote is durable and has the notice's ballot (I27)
   */
  isLearned(slot: Slot): boolean {
    const state = this.#state;
    const i = state.window.index(slot);
    if (state.window.learned[i] === 1) return true;
    const hasTwoVotes = slot < state.heardVoted && state.window.voteSequence[i] <= state.persistedSequence;
    return (
      (slot < state.heardCommit || hasTwoVotes) &&
      state.window.recorded[i] === 1 &&
      state.window.voteBallot[i] === state.heardBallot
    );
  }

  /**
   * Advances the commit watermark over consecutive slots that are known to be chosen, and emits one COMMIT action.
   *
   * ensures L2: the watermark never decreases and passes only learned slots (I13)
   * ensures L7: it stops after a stop-sign, which ends the epoch, so later slots are never applied (I25, M1, M4)
   */
  maybeAdvance(): void {
    const state = this.#state;
    const before = state.commitWatermark;
    let slot = before;
    const stop = state.window.nextSlot;
    while (state.nextEpochSlot === 0 && slot < stop && this.isLearned(slot)) {
      if (isStopSign(state.window.valueLength[state.window.index(slot)])) state.nextEpochSlot = slot + 1;
      slot += 1;
    }
    if (slot === before) return;
    state.window.advance(slot);
    const at = state.outbox.begin(COMMIT, 0, 0);
    state.outbox.words[at + M_COMMIT] = slot;
    if (CONTRACTS) ensures(state.commitWatermark > before, 'L2: the commit watermark must have advanced');
    if (CONTRACTS)
      ensures(
        state.nextEpochSlot === 0 || slot === state.nextEpochSlot,
        'L7: an epoch must end right after its stop-sign',
      );
  }

  /**
   * Marks a slot as chosen because an accept quorum has voted for it in this leader's ballot.
   *
   * requires L3: this replica has recorded the value
   */
  choose(slot: Slot): void {
    const window = this.#state.window;
    const i = window.index(slot);
    if (CONTRACTS) requires(window.recorded[i] === 1, 'L3: the leader must have recorded the value that it chooses');
    window.learned[i] = 1;
  }

  /**
   * Handles a chosen value that a peer has served.
   *
   * requires L4: kind is LEARNED
   * ensures  L5: the slot is learned with the message's value, which is persisted unless it was already recorded (I12)
   * ensures  L6: a learned slot never changes its value
   */
  onLearned(message: Float64Array): void {
    const state = this.#state;
    const window = state.window;
    if (CONTRACTS) requires(message[M_KIND] === LEARNED, 'L4: the message must be a LEARNED');
    const slot = message[M_SLOT] as Slot;
    if (!window.contains(slot)) return;
    const i = window.index(slot);
    const same = state.holdsValueOf(slot, message);
    if (window.learned[i] === 1) {
      assert(same, 'L6: a chosen slot must always have the same value');
      return;
    }
    if (!same) this.#record(slot, i, message);
    window.learned[i] = 1;
    this.maybeAdvance();
  }

  #record(slot: Slot, i: number, message: Float64Array): void {
    const state = this.#state;
    const window = state.window;
    window.valueLength[i] = message[M_VALUE_LENGTH];
    window.valueCrc[i] = message[M_VALUE_CRC];
    window.recorded[i] = 1;
    window.occupy(slot);
    const at = state.outbox.begin(PERSIST_LEARNED, 0, 0);
    const words = state.outbox.words;
    words[at + M_SLOT] = slot;
    words[at + M_COMMIT] = state.commitWatermark;
    words[at + M_VALUE_LENGTH] = message[M_VALUE_LENGTH];
    words[at + M_VALUE_CRC] = message[M_VALUE_CRC];
    words[at + M_SEQUENCE] = state.nextSequence();
  }
}
