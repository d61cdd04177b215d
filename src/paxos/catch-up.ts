/**
 * Fetches chosen values that this replica has missed, and serves them to others. A replica serves only slots below its
 * commit watermark (I14). A fetched value is recorded as learned, never as a vote (S5).
 *
 *   own watermark            requested up to here           the peer's watermark
 *   ┄┄┄┄┄┄┼─────────── in flight ──────────┼──── not yet requested ────┼┄┄┄▶ slots
 *
 * `FetchWindow` limits the requests in flight, and each response makes space for another request. A replica that is far
 * behind fetches from a follower, so that the leader keeps its time for commands. Followers do not know each other's
 * watermarks, so it first probes them with an empty FETCH. `FetchPace` limits its speed.
 * @hot
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import { ACCEPTOR_WINDOW_SLOTS, MEMBERS_MAX, TICK_MS } from '../base/limits.ts';
import type { Ballot, MemberIndex, Sequence, Slot, Tick } from '../base/types.ts';
import { FetchPace } from './fetch-pace.ts';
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

/** A replica that lacks more slots than this cannot vote, and looks for a cheaper source than the leader's log. */
export const FAR_SLOTS = ACCEPTOR_WINDOW_SLOTS;
/** Fetching, storing and applying one small slot takes about as long as transferring this many bytes of a snapshot. */
export const SNAPSHOT_BYTES_PER_SLOT = 512;
/** A snapshot is offered beside the log only if it saves at least this many slots, which pays for syncing its file. */
export const SKIPPED_SLOTS_MIN = 4 * FAR_SLOTS;

export class CatchUp {
  readonly #state: ReplicaState;
  readonly #peerCommit = new Float64Array(MEMBERS_MAX);
  readonly #heardTick = new Float64Array(MEMBERS_MAX).fill(-1);
  #progressTick: Tick = 0;
  #progressCommit: Slot = 0;
  /** The last tick at which this replica's watermark moved, or no member was known to be ahead. */
  #levelTick: Tick = 0;
  /**
   * `#asked` is the member that the last FETCH was sent to. `#askTick` is the tick at which fetching began, or -1 while
   * nothing is being fetched.
   */
  #asked: MemberIndex = 0;
  #askTick: Tick = -1;
  /**
   * `#askedEnd` is one past the last slot requested in the current fetch, `#everAskedEnd` is one past the highest slot
   * ever requested, and `#settledEnd` is the commit watermark when the fetch last made progress.
   */
  #askedEnd: Slot = 0;
  #everAskedEnd: Slot = 0;
  #settledEnd: Slot = 0;
  /**
   * The slot whose fetch is being timed (-1 if none), and the tick at which it was first requested. The time until its
   * value arrives is an upper bound on the round-trip time.
   */
  #timedSlot: Slot = -1;
  #timedTick: Tick = 0;
  readonly #fetchWindow = new FetchWindow();
  readonly #pace: FetchPace;

  constructor(state: ReplicaState, pace = new FetchPace()) {
    this.#pace = pace;
    this.#state = state;
  }

  /** Forgets what is known about peers, because a member index may belong to another node in the new epoch. */
  beginEpoch(): void {
    this.#peerCommit.fill(0);
    this.#heardTick.fill(-1);
    this.#askTick = -1;
  }

  /** Returns the highest commit watermark that a member has reported. */
  commitOf(member: MemberIndex): Slot {
    assert(member >= 0 && member < MEMBERS_MAX, 'the member index must be valid');
    return this.#peerCommit[member] as Slot;
  }

  /** Returns true if the member can catch up from this replica only through a snapshot. */
  needsSnapshot(member: MemberIndex): boolean {
    return this.commitOf(member) < this.#firstServed;
  }

  /** The first slot that a FETCH can get from the log (K3, K12). */
  get #firstServed(): Slot {
    const { truncationPoint, switchEnd, snapshotWatermark } = this.#state;
    return Math.max(truncationPoint, Math.min(switchEnd, snapshotWatermark));
  }

  /**
   * Returns true if the candidate that sent this PREPARE lacks slots that this replica cannot supply, because this
   * replica has truncated them and has no snapshot. Other members may still elect the candidate.
   */
  cannotHelp(message: Float64Array): boolean {
    return this.#state.lacksImage && (message[M_SLOT] as Slot) < this.#state.truncationPoint;
  }

  note(from: MemberIndex, commit: Slot): void {
    this.#heardTick[from] = this.#state.tick;
    assert(from !== this.#state.configuration.self, 'a watermark must be reported by another member');
    if (commit > (this.#peerCommit[from] as Slot)) this.#peerCommit[from] = commit;
  }

  /** Notes the size of a value that the leader proposes, by which the speed of fetching is set. */
  onAccept(message: Float64Array): void {
    this.#pace.onProposal(bytesOfValue(message[M_VALUE_LENGTH]));
  }

  /** Returns true if the member was heard within the last election timeout. */
  isAlive(member: MemberIndex): boolean {
    const { tick, timing } = this.#state;
    return this.#heardTick[member] !== -1 && tick - this.#heardTick[member] <= timing.electionTimeoutTicks;
  }

  /**
   * Returns the first slot that a lagging member still needs from the log, or this replica's commit watermark if no
   * member lags. Members whose next slot is already truncated are ignored, because they need a snapshot anyway. So are
   * members that were not heard within `ticks`, because a dead member must not block log truncation.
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

  /** True if no member is known to be ahead, and no fetch is in flight. */
  get isLevel(): boolean {
    return this.#askTick < 0 && this.#source(false) < 0;
  }

  /**
   * Returns the member to fetch from, or -1 if no member has a higher commit watermark than this replica. A first
   * request goes to the member that is furthest ahead, or to the leader in a tie. That member may be dead, so a retry
   * goes to the next member, in index order, that is ahead.
   */
  #source(isRetry: boolean): MemberIndex {
    const state = this.#state;
    let best = -1;
    let bestCommit = state.commitWatermark;
    // Check every member index, because members that are already in a later epoch can also serve the missing slots.
    for (let n = 1; n <= MEMBERS_MAX; n++) {
      const m = (this.#asked + n) % MEMBERS_MAX;
      const commit = this.#peerCommit[m] as Slot;
      if (isRetry && commit > state.commitWatermark) return m;
      if (commit > bestCommit || (best >= 0 && commit === bestCommit && m === state.nextHopToLeader)) {
        best = m;
        bestCommit = commit;
      }
    }
    return best;
  }

  /**
   * Requests missing slots if this replica's commit watermark has not moved for STUCK_TICKS. If requests are already in
   * flight, they are repeated only after the retry timeout.
   *
   * ensures K8: a request covers a bounded number of slots between this replica's watermark and the peer's
   * ensures K9: no member is asked again before every other member that is ahead has been asked
   * ensures K13: a first request waits for the backlog of the leader's link, and a repeated one for that of its source
   */
  onTick(): void {
    const state = this.#state;
    if (state.hasLeft) return;
    if (this.#askTick >= 0) this.#continueAtPace();
    if (state.commitWatermark !== this.#progressCommit) {
      this.#progressCommit = state.commitWatermark;
      this.#progressTick = state.tick;
      this.#levelTick = state.tick;
      // Stop fetching if all requested slots have meanwhile been learned, for example through the leader's ACCEPT
      // messages.
      if (state.commitWatermark >= this.#askedEnd && this.#pace.allowance > 0) this.#askTick = -1;
      return;
    }
    const isAsking = this.#askTick >= 0;
    const since = isAsking && this.#askTick > this.#progressTick ? this.#askTick : this.#progressTick;
    if (!isAsking && this.#awaitsAccept()) return;
    if (state.tick - since < (isAsking ? this.#patience : STUCK_TICKS)) return;
    if (isAsking) this.#fetchWindow.lost();
    this.#begin(isAsking);
  }

  /**
   * The retry timeout. A large value begins to arrive after one round trip, and its backlog shows after another. The
   * backlog counts twice, because it grows no faster than the wait and is reported late.
   */
  get #patience(): number {
    const least = STUCK_TICKS + 2 * this.#roundTripTicks(this.#asked);
    return Math.max(least, this.#fetchWindow.patience) + 2 * this.#state.backlogTicks[this.#asked];
  }

  #roundTripTicks(member: MemberIndex): number {
    const { roundTripsUs, timing } = this.#state;
    return Math.round(roundTripsUs[member] / (1000 * (timing.tickMs ?? TICK_MS)));
  }

  /** True if the missing values may still be in the leader's link, where a heartbeat with their commit overtakes them. */
  #awaitsAccept(): boolean {
    const { tick, leaderHint, backlogTicks } = this.#state;
    if (this.#source(false) < 0) this.#levelTick = tick;
    if (leaderHint < 0 || backlogTicks[leaderHint] === 0) return false;
    return tick - this.#levelTick < STUCK_TICKS + 2 * backlogTicks[leaderHint] + this.#roundTripTicks(leaderHint);
  }

  /** Renews the allowance of a replica that is far behind, and sends the requests that were waiting for it. */
  #continueAtPace(): void {
    const { commitWatermark, tick } = this.#state;
    const wasWaiting = this.#pace.allowance < this.#fetchWindow.slotsPerRequest;
    let head = 0;
    for (let m = 0; m < MEMBERS_MAX; m++) if (this.#peerCommit[m] > head) head = this.#peerCommit[m];
    if (head - commitWatermark > FAR_SLOTS) this.#pace.onTick(head);
    else this.#pace.end();
    if (!wasWaiting) return;
    // Time without a request in flight does not count toward the retry timeout.
    if (this.#askedEnd <= commitWatermark) {
      this.#askTick = tick;
      this.#askedEnd = commitWatermark;
    }
    this.#sendFetches();
  }

  /**
   * Requests the chosen values that this replica lacks without waiting for a tick, because a campaign or a read
   * needs them.
   */
  fetchNow(): void {
    if (this.#askTick < 0) this.#begin(false);
  }

  /** Handles the arrival of a fetched value: adjusts the limit on slots in flight, and requests more slots. */
  onLearned(message: Float64Array): void {
    const state = this.#state;
    const flow = this.#fetchWindow;
    if (this.#askTick < 0) return;
    if (message[M_SLOT] === this.#timedSlot) {
      this.#timedSlot = -1;
      flow.answered(state.tick - this.#timedTick);
    }
    flow.measure(bytesOfValue(message[M_VALUE_LENGTH]));
    this.#pace.onValue(bytesOfValue(message[M_VALUE_LENGTH]));
    const commit = state.commitWatermark;
    if (this.#asked === state.nextHopToLeader && message[M_COMMIT] - commit > FAR_SLOTS)
      this.#asked = message[M_FROM] as MemberIndex;
    if (commit === this.#settledEnd) return;
    flow.progress(commit - this.#settledEnd);
    this.#settledEnd = commit;
    if (this.#askedEnd < commit) this.#askedEnd = commit;
    if (commit < (this.#peerCommit[this.#asked] as Slot)) this.#sendFetches();
    else this.#begin(false);
  }

  /** Starts fetching chosen values from this replica's commit watermark on, if any member has a higher watermark. */
  #begin(isRetry: boolean): void {
    const state = this.#state;
    const source = this.#source(isRetry);
    if (!isRetry) this.#fetchWindow.begin();
    this.#pace.end();
    this.#askTick = source < 0 ? -1 : state.tick;
    if (source < 0) return;
    assert(source !== state.configuration.self, 'a replica must catch up from another member');
    this.#asked = source;
    if (this.#timedSlot < state.commitWatermark) this.#timedSlot = -1;
    this.#askedEnd = state.commitWatermark;
    this.#settledEnd = state.commitWatermark;
    this.#sendFetches();
    if (source === state.nextHopToLeader && this.#peerCommit[source] - state.commitWatermark > FAR_SLOTS) this.#probe();
  }

  /** Asks the followers whether they have the first missing slot. The first one that answers becomes the source. */
  #probe(): void {
    const state = this.#state;
    const followers = state.configuration.peers & ~(1 << this.#asked);
    if (followers !== 0) this.#emitFetch(followers, state.commitWatermark, state.commitWatermark);
  }

  /**
   * Sends FETCH requests of `slotsPerRequest` slots each until the limit on slots in flight is reached. A request for
   * fewer slots is sent only if no other request is in flight.
   */
  #sendFetches(): void {
    const { window, commitWatermark } = this.#state;
    const peerCommit = this.#peerCommit[this.#asked] as Slot;
    const allowed = commitWatermark + this.#fetchWindow.window;
    const limit = allowed < peerCommit ? allowed : peerCommit;
    const size = this.#fetchWindow.slotsPerRequest;
    for (;;) {
      while (window.contains(this.#askedEnd) && window.learned[window.index(this.#askedEnd)] === 1) this.#askedEnd += 1;
      const first = this.#askedEnd;
      const end = Math.min(first + size, limit, first + this.#pace.allowance);
      if (end <= first || (end - first < size && first > commitWatermark)) return;
      this.#sendFetch(first, end);
      this.#pace.onRequest(end - first);
      this.#askedEnd = end;
    }
  }

  #emitFetch(to: number, first: Slot, end: Slot): void {
    const state = this.#state;
    const at = state.send(FETCH, to, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = state.promisedBallot;
    words[at + M_SLOT] = first;
    words[at + FETCH_END] = end;
    words[at + M_COMMIT] = state.commitWatermark;
  }

  #sendFetch(first: Slot, end: Slot): void {
    const state = this.#state;
    this.#emitFetch(1 << this.#asked, first, end);
    if (this.#timedSlot < 0 && first >= this.#everAskedEnd) {
      this.#timedSlot = first;
      this.#timedTick = state.tick;
    }
    if (end > this.#everAskedEnd) this.#everAskedEnd = end;
    if (CONTRACTS) {
      const isInRange = first >= state.commitWatermark && end <= (this.#peerCommit[this.#asked] as Slot);
      ensures(isInRange && end <= first + FETCH_SLOTS_MAX, 'K8: a fetch must be bounded');
    }
  }

  /**
   * Answers a lagging member's FETCH with the chosen values that it requested.
   *
   * ensures K1: only slots in [truncationPoint, commitWatermark) are sent (I14)
   * ensures K3: if the first requested slot is truncated, the newest snapshot is offered instead
   * ensures K10: an empty request is a probe; it is answered with its first slot, or not at all
   * ensures K11: a snapshot that is cheaper than the slots it covers is offered too, once per FAR_SLOTS slots
   * ensures K12: a slot below both the last version switch and the newest snapshot is not served, because the member may
   * run later code, whose migration can give another result; the snapshot is offered instead. A `defineMachine` machine
   * without a version may have been edited, so the oldest snapshot that it keeps at a start, and each one that it
   * installs, counts as a switch.
   */
  onFetch(message: Float64Array): void {
    const state = this.#state;
    this.note(message[M_FROM] as MemberIndex, message[M_COMMIT] as Slot);
    const first = message[M_SLOT] as Slot;
    const isProbe = message[FETCH_END] === first;
    if (first < this.#firstServed) {
      if (!isProbe) this.#offer(message[M_FROM] as MemberIndex);
      return;
    }
    let end = isProbe ? first + 1 : (message[FETCH_END] as Slot);
    if (end > first + FETCH_SLOTS_MAX) end = first + FETCH_SLOTS_MAX;
    if (end > state.commitWatermark) end = state.commitWatermark;
    assert(end - first <= FETCH_SLOTS_MAX, 'a fetch response must be bounded');
    for (let slot = first; slot < end; slot++) this.#serve(slot, message[M_FROM] as MemberIndex);
    // The log is served as well, so that the member catches up even if the transfer fails.
    const isDue = Math.floor(end / FAR_SLOTS) > Math.floor(first / FAR_SLOTS);
    if (isDue && !isProbe && this.#isSnapshotCheaper(first)) this.#offer(message[M_FROM] as MemberIndex);
  }

  #isSnapshotCheaper(first: Slot): boolean {
    const skipped = this.#state.snapshotWatermark - first;
    return skipped >= SKIPPED_SLOTS_MIN && this.#state.snapshotBytes <= skipped * SNAPSHOT_BYTES_PER_SLOT;
  }

  #offer(to: MemberIndex): void {
    const state = this.#state;
    // If the newest snapshot was found to be damaged, there is nothing to offer until a new one is taken.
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
    if (CONTRACTS) requires(slot < state.commitWatermark, 'K1: only chosen slots may be served');
    const at = state.send(LEARNED, 1 << to, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = state.promisedBallot;
    words[at + M_SLOT] = slot;
    words[at + M_COMMIT] = state.commitWatermark;
    words[at + M_VALUE_LENGTH] = -1;
  }

  /**
   * Serves the value of a vote to a leader that must propose it again after phase 1.
   *
   * ensures K2: the value is that of the requested vote, or else a chosen value, which is sent as LEARNED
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
   * Records that a snapshot of all slots below `watermark` is durably stored, and that slots below `truncationPoint`
   * may be deleted from the log.
   *
   * ensures K4: only slots that are chosen and covered by a snapshot are truncated (S16)
   */
  published(watermark: Slot, bytes: number, truncationPoint: Slot): void {
    const state = this.#state;
    assert(
      watermark >= state.snapshotWatermark && watermark <= state.commitWatermark,
      'a new snapshot must lie between the last one and the commit watermark',
    );
    assert(truncationPoint <= watermark, 'K4: a truncated slot must be in a snapshot');
    state.snapshotWatermark = watermark;
    state.snapshotBytes = bytes;
    if (truncationPoint > state.truncationPoint) state.truncationPoint = truncationPoint;
    if (CONTRACTS) ensures(state.truncationPoint <= state.commitWatermark, 'K4: only chosen slots may be truncated');
  }

  /**
   * Records that the newest snapshot is damaged. `watermark` and `bytes` describe the newest intact snapshot, and are 0
   * if there is none.
   *
   * ensures K7: only the snapshot offered to others changes; the truncation point stays where it is
   */
  withdrawn(watermark: Slot, bytes: number): void {
    const state = this.#state;
    assert(watermark <= state.snapshotWatermark, 'K7: the remaining snapshot must be older than the damaged one');
    state.snapshotWatermark = watermark;
    state.snapshotBytes = bytes;
  }

  /**
   * Emits a WAL record that repeats the current promise, truncation point and commit watermark, so that older records
   * can be deleted (rule S14). Returns the new record's serial number (its persist sequence).
   */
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
   * Records that a peer's snapshot of all slots below `watermark` has been installed.
   *
   * requires K5: the snapshot is ahead of this replica's watermark
   * ensures  K6: the promise and all votes at or above the watermark are kept (S16)
   */
  install(watermark: Slot, bytes: number): void {
    const state = this.#state;
    assert(state.role !== LEADER, 'a leader must not lag behind another member');
    if (CONTRACTS) requires(watermark > state.commitWatermark, 'K5: an installed snapshot must advance the watermark');
    const promised = state.promisedBallot;
    state.lacksImage = false;
    state.window.advance(watermark);
    this.published(watermark, bytes, watermark);
    this.#fetchWindow.begin();
    this.#askTick = -1;
    if (CONTRACTS) ensures(state.promisedBallot === promised, 'K6: installing a snapshot must not change the promise');
  }
}
