/**
 * Rebuilds a replica's state from its WAL records, in order, before its first step. The records are a prefix of what
 * was appended, and include everything that was durable (I20).
 *
 * The last record of a slot wins. Below the recovered commit watermark that is the chosen value, because a replica
 * votes for no other value once it knows the chosen one (A13), and its watermark passes only values that it holds (L2).
 */

import { assert, CONTRACTS, ensures } from '../base/assert.ts';
import { ACCEPTOR_WINDOW_SLOTS } from '../base/limits.ts';
import type { Ballot, Sequence, Slot } from '../base/types.ts';
import { BALLOT_CHOSEN } from './ballot.ts';
import type { Configuration } from './configuration.ts';
import { isStopSign } from './message.ts';
import { ANSWERED_BEFORE_RESTART, type ReplicaState } from './replica-state.ts';

/**
 * Restores the commit watermark from a WAL record. Values below `truncationPoint` are not checked for a stop-sign,
 * because an installed snapshot replaced them and they may never have been chosen (rule S16).
 *
 * ensures Y4: if the last slot below the watermark holds a stop-sign, the epoch is known to have ended (M4)
 */
export function recoverCommit(state: ReplicaState, commit: Slot, truncationPoint = state.truncationPoint): void {
  const { window } = state;
  if (commit <= window.base) return;
  const last = commit - 1;
  const isOver = last >= truncationPoint && window.contains(last) && isStopSign(window.valueLength[window.index(last)]);
  window.advance(commit);
  if (isOver) state.nextEpochSlot = commit;
  if (CONTRACTS)
    ensures(
      state.nextEpochSlot === 0 || state.nextEpochSlot === commit,
      'Y4: no slot of an epoch may be learned after its stop-sign',
    );
}

/**
 * Ends recovery by advancing the commit watermark over the fetched values that follow it. Their records carry an earlier
 * watermark, and a member that reported that one would hide chosen values from a replica that relies on it (rule T21).
 */
export function recoverLearned(state: ReplicaState): void {
  const { window } = state;
  while (state.nextEpochSlot === 0 && window.base < window.nextSlot && window.learned[window.index(window.base)] === 1)
    recoverCommit(state, window.base + 1);
}

/**
 * Replays the WAL record that starts an epoch. `ballot` stays promised. If the replica lost its state earlier, it still
 * may not vote until it has rejoined (rule M16).
 *
 * ensures Y5: no vote of an earlier epoch remains, and the new epoch starts at `first` (M5, M13)
 */
export function recoverEpoch(
  state: ReplicaState,
  configuration: Configuration,
  first: Slot,
  ballot: Ballot,
  sequence: Sequence,
): void {
  assert(configuration.epoch > state.configuration.epoch, 'epochs follow one another');
  recoverCommit(state, first);
  recoverMark(state, ballot, 0, sequence);
  state.beginEpoch(configuration);
  if (sequence > state.promiseSequence) state.promiseSequence = sequence;
  if (CONTRACTS)
    ensures(
      state.window.base === first && state.window.nextSlot === first,
      'Y5: an epoch must begin with an empty slot window',
    );
}

/**
 * Restores the promise of `ballot` from a promise or vote record.
 *
 * ensures Y1: the promise is at least the ballot of every promise and vote recovered so far, and no
 *         PREPARE for the promised ballot is answered again (I1, I9)
 */
export function recoverPromise(state: ReplicaState, ballot: Ballot, sequence: Sequence): void {
  restorePromise(state, ballot, sequence);
  state.onVotingEvent('promise');
}

function restorePromise(state: ReplicaState, ballot: Ballot, sequence: Sequence): void {
  assert(ballot > 0 && ballot < BALLOT_CHOSEN, 'a recovered promise must have a valid ballot');
  if (ballot > state.promisedBallot) {
    state.promisedBallot = ballot;
    state.promiseSequence = sequence;
    state.answeredBallot = ballot;
    state.answeredAttempt = ANSWERED_BEFORE_RESTART;
  }
  state.see(ballot);
  recoverSequence(state, sequence);
  if (CONTRACTS) {
    const isClosed = state.answeredBallot === state.promisedBallot && state.answeredAttempt > 0;
    ensures(
      state.promisedBallot >= ballot && isClosed,
      'Y1: the highest recovered promise must be kept and marked as answered',
    );
  }
}

/**
 * Replays a PERSIST_MARK record, which repeats the promise and truncation point so that older WAL records can be
 * deleted. Unlike a real promise record, it does not prove that a replica that lost its state has finished rejoining.
 */
export function recoverMark(state: ReplicaState, ballot: Ballot, truncationPoint: Slot, sequence: Sequence): void {
  if (ballot > 0) restorePromise(state, ballot, sequence);
  if (truncationPoint > state.truncationPoint) state.truncationPoint = truncationPoint;
  recoverSequence(state, sequence);
}

/**
 * Records that WAL records are missing at this point of recovery, so the replica must rejoin before it votes again.
 * Learned values are kept and votes are dropped. If a promise record follows in the WAL, the rejoin had completed,
 * because a replica makes no promise while it rejoins.
 *
 * ensures Y2: no vote remains, and only learned values stay recorded (I21)
 */
export function recoverLostState(state: ReplicaState): void {
  const window = state.window;
  for (let slot = window.base; slot < window.nextSlot; slot++) {
    const i = window.index(slot);
    window.voteBallot[i] = 0;
    window.recorded[i] = window.learned[i];
    if (CONTRACTS) ensures(window.voteBallot[i] === 0, 'Y2: a member that lost its state must have no votes');
  }
  state.onVotingEvent('loss');
}

/**
 * Marks the replica as unverified: its data directory may be an old copy, so the recovered records are correct but may
 * be incomplete. The recovered votes are kept. This has no effect on a replica that is already known to have lost
 * state.
 *
 * `isRolledBack` means that a peer has proven the directory to be outdated.
 */
export function recoverUnverified(state: ReplicaState, isRolledBack = false): void {
  state.onVotingEvent(isRolledBack ? 'rollback' : 'copy');
  state.reviewVoters();
}

/**
 * Replays a WAL record that holds a vote at `ballot`, or a chosen value fetched from a peer if `ballot` is 0.
 *
 * ensures Y3: the slot's in-memory state reflects the record, and a vote's ballot is at most the promise (I2, I20)
 */
export function recoverValue(
  state: ReplicaState,
  slot: Slot,
  ballot: Ballot,
  sequence: Sequence,
  length: number,
  crc: number,
): void {
  recoverSequence(state, sequence);
  if (ballot > 0) recoverPromise(state, ballot, sequence);
  const window = state.window;
  if (slot < window.base) return;
  assert(slot < window.base + ACCEPTOR_WINDOW_SLOTS, 'a recorded slot must be inside the slot window at that point');
  const i = window.index(slot);
  window.valueLength[i] = length;
  window.valueCrc[i] = crc;
  window.recorded[i] = 1;
  window.occupy(slot);
  if (ballot > 0) {
    window.voteBallot[i] = ballot;
    window.voteSequence[i] = sequence;
  } else {
    window.learned[i] = 1;
  }
  if (CONTRACTS) {
    const isHeld = window.recorded[i] === 1 && window.nextSlot > slot;
    ensures(
      isHeld && (window.voteBallot[i] as Ballot) <= state.promisedBallot,
      'Y3: a recovered vote must be stored and must not exceed the promise',
    );
  }
}

/**
 * Raises the replica's WAL record counter to the `sequence` of a recovered record, and marks all records up to it as
 * durable.
 */
export function recoverSequence(state: ReplicaState, sequence: Sequence): void {
  if (sequence > state.lastSequence) state.lastSequence = sequence;
  state.persistedSequence = state.lastSequence;
}

/** The steps of recovery for callers outside the core, which have no writable state to pass to the functions above. */
export class Recovery {
  readonly #state: ReplicaState;

  constructor(state: ReplicaState) {
    this.#state = state;
  }

  commit(commit: Slot): void {
    recoverCommit(this.#state, commit);
  }

  epoch(configuration: Configuration, first: Slot, ballot: Ballot, sequence: Sequence): void {
    recoverEpoch(this.#state, configuration, first, ballot, sequence);
  }

  promise(ballot: Ballot, sequence: Sequence): void {
    recoverPromise(this.#state, ballot, sequence);
  }

  mark(ballot: Ballot, truncationPoint: Slot, sequence: Sequence): void {
    recoverMark(this.#state, ballot, truncationPoint, sequence);
  }

  value(slot: Slot, ballot: Ballot, sequence: Sequence, length: number, crc: number): void {
    recoverValue(this.#state, slot, ballot, sequence, length, crc);
  }

  sequence(sequence: Sequence): void {
    recoverSequence(this.#state, sequence);
  }

  lostState(): void {
    recoverLostState(this.#state);
  }

  unverified(isRolledBack = false): void {
    recoverUnverified(this.#state, isRolledBack);
  }

  /**
   * Ends recovery. `leadershipSerial` is the last one that this member published before its worker restarted.
   *
   * ensures Y6: every recovered record counts as durable, and the next leadership has a higher serial number
   */
  finish(leadershipSerial: number): void {
    const state = this.#state;
    recoverLearned(state);
    state.persistedSequence = state.lastSequence;
    state.leadershipSerial = leadershipSerial;
  }
}
