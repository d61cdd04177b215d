/**
 * Fetching chosen values that this replica missed, and serving them to others: only below the own commit watermark (I14),
 * recorded as learned, never as a vote (S5).
 *
 *   own watermark            asked for up to here            what the member told
 *   ┄┄┄┄┄┄┼─────────── under way ──────────┼────── not yet ────────────┼┄┄┄▶ slots
 *
 * Several questions are under way, as many as `fetch-pace` allows; each answer makes room for the next question.
 * @hot
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { Ballot, MemberIndex, Sequence, Slot, Tick } from '../base/types.ts';
import { FETCH_SLOTS_MAX, FetchWindow, STUCK_TICKS } from './fetch-window.ts';
import {
  bytesOfValue,
  FETCH,
  FETCH_END,
  FETCH_VOTE_BALLOT,
  LEARNED,
  M_BALLOT,
  M_COMMIT,
  M_FROM,
  M_SEQUENCE,
  M_SLOT,
  M_VALUE_CRC,
  M_VALUE_LENGTH,
  SNAPSHOT_OFFER,
  SNAPSHOT_OFFER_BYTES,
  VOTE_VALUE,
  VOTE_VALUE_BALLOT,
} from './message.ts';
import { PERSIST_MARK } from './outbox.ts';
import { LEADER, type ReplicaState } from './replica-state.ts';

export class CatchUp {
  readonly #state: ReplicaState;
  readonly #peerCommit = new Float64Array(MEMBERS_MAX);
  readonly #heardTick = new Float64Array(MEMBERS_MAX).fill(-1);
  #progressTick: Tick = 0;
  #progressCommit: Slot = 0;
  /** Who was asked last, and when the asking began; -1: nothing is asked for. */
  #asked: MemberIndex = 0;
  #askTick: Tick = -1;
  /** Slots below it were asked for since the asking began, below it ever, and below it all are settled. */
  #askedEnd: Slot = 0;
  #askedMost: Slot = 0;
  #settledEnd: Slot = 0;
  /** A slot, and when it was asked for first: its value tells how long the way is at most; -1: none. */
  #timedSlot: Slot = -1;
  #timedTick: Tick = 0;
  readonly #pace = new FetchWindow();

  constructor(state: ReplicaState) {
    this.#state = state;
  }

  /** Other members may stand in the places of before: what was heard from them counts no more. */
  beginEpoch(): void {
    this.#peerCommit.fill(0);
    this.#heardTick.fill(-1);
    this.#askTick = -1;
  }

  /** Commit watermark last heard from a member. */
  commitOf(member: MemberIndex): Slot {
    assert(member >= 0 && member < MEMBERS_MAX, 'a member index');
    return this.#peerCommit[member] as Slot;
  }

  /** A candidate that must catch up with this replica first, and cannot: what it needs is missing here. Others may elect it. */
  cannotHelp(message: Float64Array): boolean {
    return this.#state.lacksImage && (message[M_SLOT] as Slot) < this.#state.truncationPoint;
  }

  note(from: MemberIndex, commit: Slot): void {
    this.#heardTick[from] = this.#state.tick;
    assert(from !== this.#state.configuration.self, 'a replica notes the watermarks of others');
    if (commit > (this.#peerCommit[from] as Slot)) this.#peerCommit[from] = commit;
  }

  /** True for a member that was heard lately. */
  isAlive(member: MemberIndex): boolean {
    const { tick, timing } = this.#state;
    return this.#heardTick[member] !== -1 && tick - this.#heardTick[member] <= timing.electionTimeoutTicks;
  }

  /**
   * First slot that a member lacks which was heard within `ticks` and can still be served from the log; the own next one where nobody does. Who is
   * below the truncation point needs a snapshot, and who is not heard must not hold the log for ever.
   */
  neededBy(ticks: number): Slot {
    const state = this.#state;
    let needed = state.commitWatermark;
    for (let m = 0; m < MEMBERS_MAX; m++) {
      const commit = this.#peerCommit[m] as Slot;
      const isAlive = this.#heardTick[m] !== -1 && state.tick - this.#heardTick[m] <= ticks;
      if (isAlive && commit >= state.truncationPoint && commit < needed) needed = commit;
    }
    return needed;
  }

  /**
   * The member that is furthest ahead of this replica, the leader where several are; -1 when none is. It may be gone for good: where a question was
   * not answered the next member that is ahead gets the next one.
   */
  #source(isRetry: boolean): MemberIndex {
    const state = this.#state;
    let best = -1;
    let bestCommit = state.commitWatermark;
    // Members of later epochs have what this one lacks too.
    for (let n = 1; n <= MEMBERS_MAX; n++) {
      const m = (this.#asked + n) % MEMBERS_MAX;
      const commit = this.#peerCommit[m] as Slot;
      if (isRetry && commit > state.commitWatermark) return m;
      if (commit > bestCommit || (best >= 0 && commit === bestCommit && m === state.wayToLeader)) {
        best = m;
        bestCommit = commit;
      }
    }
    return best;
  }

  /**
   * Asks for what is missing where nothing has come for a while: for longer than the way there and back, where something is under way.
   *
   * ensures K8: asked is only for slots between the own watermark and one that the member told, and for so many at once
   * ensures K9: no member is asked again before every other one that is ahead was
   */
  onTick(): void {
    const state = this.#state;
    if (state.hasLeft) return;
    if (state.commitWatermark !== this.#progressCommit) {
      this.#progressCommit = state.commitWatermark;
      this.#progressTick = state.tick;
      // What a leader proposes now may have settled all that was asked for.
      if (state.commitWatermark >= this.#askedEnd) this.#askTick = -1;
      return;
    }
    const isAsking = this.#askTick >= 0;
    const since = isAsking && this.#askTick > this.#progressTick ? this.#askTick : this.#progressTick;
    if (state.tick - since < (isAsking ? this.#pace.patience : STUCK_TICKS)) return;
    if (isAsking) this.#pace.lost();
    this.#begin(isAsking);
  }

  /** A candidacy waits for what is missing here: it is asked for at once. */
  hurry(): void {
    if (this.#askTick < 0) this.#begin(false);
  }

  /** A chosen value came, and was taken: more may be asked for. */
  onLearned(message: Float64Array): void {
    const state = this.#state;
    const pace = this.#pace;
    if (this.#askTick < 0) return;
    if (message[M_SLOT] === this.#timedSlot) {
      this.#timedSlot = -1;
      pace.answered(state.tick - this.#timedTick);
    }
    pace.measure(bytesOfValue(message[M_VALUE_LENGTH]));
    const commit = state.commitWatermark;
    if (commit === this.#settledEnd) return;
    pace.progress(commit - this.#settledEnd);
    this.#settledEnd = commit;
    if (this.#askedEnd < commit) this.#askedEnd = commit;
    if (commit < (this.#peerCommit[this.#asked] as Slot)) this.#ask();
    else this.#begin(false);
  }

  /** Asks the member that is furthest ahead, from the own watermark on; nobody where none is. */
  #begin(isRetry: boolean): void {
    const state = this.#state;
    const source = this.#source(isRetry);
    if (!isRetry) this.#pace.begin();
    this.#askTick = source < 0 ? -1 : state.tick;
    if (source < 0) return;
    assert(source !== state.configuration.self, 'no replica is ahead of itself');
    this.#asked = source;
    if (this.#timedSlot < state.commitWatermark) this.#timedSlot = -1;
    this.#askedEnd = state.commitWatermark;
    this.#settledEnd = state.commitWatermark;
    this.#ask();
  }

  /** Asks for as much as may be under way, in whole questions; for less only where nothing is. */
  #ask(): void {
    const { window, commitWatermark } = this.#state;
    const told = this.#peerCommit[this.#asked] as Slot;
    const allowed = commitWatermark + this.#pace.window;
    const limit = allowed < told ? allowed : told;
    const size = this.#pace.question;
    for (;;) {
      while (window.contains(this.#askedEnd) && window.learned[window.index(this.#askedEnd)] === 1) this.#askedEnd += 1;
      const first = this.#askedEnd;
      const end = first + size < limit ? first + size : limit;
      if (end <= first || (end - first < size && first > commitWatermark)) return;
      this.#sendFetch(first, end);
      this.#askedEnd = end;
    }
  }

  #sendFetch(first: Slot, end: Slot): void {
    const state = this.#state;
    const at = state.send(FETCH, 1 << this.#asked, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = state.promisedBallot;
    words[at + M_SLOT] = first;
    words[at + FETCH_END] = end;
    words[at + M_COMMIT] = state.commitWatermark;
    if (this.#timedSlot < 0 && first >= this.#askedMost) {
      this.#timedSlot = first;
      this.#timedTick = state.tick;
    }
    if (end > this.#askedMost) this.#askedMost = end;
    if (CONTRACTS) {
      const isTold = first >= state.commitWatermark && end <= (this.#peerCommit[this.#asked] as Slot);
      ensures(isTold && end <= first + FETCH_SLOTS_MAX, 'K8: a bounded question');
    }
  }

  /**
   * Serves chosen values.
   *
   * ensures K1: only slots in [truncationPoint, commitWatermark) leave (I14)
   * ensures K3: where the first is truncated, the newest snapshot is offered instead
   */
  onFetch(message: Float64Array): void {
    const state = this.#state;
    this.note(message[M_FROM] as MemberIndex, message[M_COMMIT] as Slot);
    const first = message[M_SLOT] as Slot;
    if (first < state.truncationPoint) {
      this.#offer(message[M_FROM] as MemberIndex);
      return;
    }
    let end = message[FETCH_END] as Slot;
    if (end > first + FETCH_SLOTS_MAX) end = first + FETCH_SLOTS_MAX;
    if (end > state.commitWatermark) end = state.commitWatermark;
    assert(end - first <= FETCH_SLOTS_MAX, 'one answer is bounded');
    for (let slot = first; slot < end; slot++) this.#serve(slot, message[M_FROM] as MemberIndex);
  }

  #offer(to: MemberIndex): void {
    const state = this.#state;
    // The newest may have been found damaged: until there is another there is nothing to offer.
    if (state.snapshotWatermark < state.truncationPoint) return;
    const at = state.send(SNAPSHOT_OFFER, 1 << to, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = state.promisedBallot;
    words[at + M_SLOT] = state.snapshotWatermark;
    words[at + M_COMMIT] = state.commitWatermark;
    words[at + SNAPSHOT_OFFER_BYTES] = state.snapshotBytes;
  }

  #serve(slot: Slot, to: MemberIndex): void {
    const state = this.#state;
    if (CONTRACTS) requires(slot < state.commitWatermark, 'K1: only chosen slots are served');
    const at = state.send(LEARNED, 1 << to, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = state.promisedBallot;
    words[at + M_SLOT] = slot;
    words[at + M_COMMIT] = state.commitWatermark;
    words[at + M_VALUE_LENGTH] = -1;
  }

  /**
   * Serves the value of a vote to the leader whose phase 1 demands it.
   *
   * ensures K2: the value is that of the named vote, or a chosen one served as LEARNED
   */
  onFetchVote(message: Float64Array): void {
    const state = this.#state;
    const window = state.window;
    const slot = message[M_SLOT] as Slot;
    const to = message[M_FROM] as MemberIndex;
    if (slot < window.base) {
      if (slot >= state.truncationPoint) this.#serve(slot, to);
      return;
    }
    if (!window.contains(slot) || message[M_BALLOT] !== state.promisedBallot) return;
    const i = window.index(slot);
    if (window.recorded[i] === 0) return;
    if (window.learned[i] === 0 && window.voteBallot[i] !== message[FETCH_VOTE_BALLOT]) return;
    const at = state.send(VOTE_VALUE, 1 << to, state.lastSequence);
    const words = state.outbox.words;
    words[at + M_BALLOT] = state.promisedBallot;
    words[at + M_SLOT] = slot;
    words[at + VOTE_VALUE_BALLOT] = message[FETCH_VOTE_BALLOT] as Ballot;
    words[at + M_COMMIT] = state.commitWatermark;
    words[at + M_VALUE_LENGTH] = window.valueLength[i];
    words[at + M_VALUE_CRC] = window.valueCrc[i];
  }

  /**
   * A snapshot of everything below `watermark` is published here; slots below `truncationPoint` are given up.
   *
   * ensures K4: nothing is truncated that no snapshot holds, or that is not chosen (S16)
   */
  published(watermark: Slot, bytes: number, truncationPoint: Slot): void {
    const state = this.#state;
    assert(watermark >= state.snapshotWatermark && watermark <= state.commitWatermark, 'snapshots follow one another');
    assert(truncationPoint <= watermark, 'K4: a truncated slot is in a snapshot');
    state.snapshotWatermark = watermark;
    state.snapshotBytes = bytes;
    if (truncationPoint > state.truncationPoint) state.truncationPoint = truncationPoint;
    if (CONTRACTS) ensures(state.truncationPoint <= state.commitWatermark, 'K4: only what is chosen is truncated');
  }

  /**
   * The newest snapshot here was found damaged and set aside: the one below `watermark` is the newest now; 0 where none is left.
   *
   * ensures K7: nothing but what is offered to others changes: what was truncated stays so, and nothing more is
   */
  withdrawn(watermark: Slot, bytes: number): void {
    const state = this.#state;
    assert(watermark <= state.snapshotWatermark, 'K7: what is left is older');
    state.snapshotWatermark = watermark;
    state.snapshotBytes = bytes;
  }

  /** Appends promise, truncation point and watermark anew, so that older records may go (S14). Returns the persist sequence. */
  mark(): Sequence {
    const state = this.#state;
    const at = state.outbox.begin(PERSIST_MARK, 0, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = state.promisedBallot;
    words[at + M_SLOT] = state.truncationPoint;
    words[at + M_COMMIT] = state.commitWatermark;
    words[at + M_SEQUENCE] = state.nextSequence();
    return state.lastSequence;
  }

  /**
   * A peer's snapshot of everything below `watermark` was published here and restored.
   *
   * requires K5: it brings this replica further
   * ensures  K6: the promise and all votes at or above the watermark stay (S16)
   */
  install(watermark: Slot, bytes: number): void {
    const state = this.#state;
    assert(state.role !== LEADER, 'who leads lags behind nobody');
    if (CONTRACTS) requires(watermark > state.commitWatermark, 'K5: a snapshot is installed to get further');
    const promised = state.promisedBallot;
    state.window.advance(watermark);
    this.published(watermark, bytes, watermark);
    this.#pace.begin();
    this.#askTick = -1;
    if (CONTRACTS) ensures(state.promisedBallot === promised, 'K6: the promise stays');
  }
}
