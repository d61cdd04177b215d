/**
 * Read indexes for followers. A follower asks the leader for the slot below which it must have applied everything
 * before it runs its waiting reads (I23, S20). An unanswered request is repeated with a new serial number. A distant
 * leader may take longer than that to respond, so the response to any request counts, not only to the newest.
 *
 *   follower                                   leader
 *   a batch of reads closes                      │
 *   ├── READ_INDEX serial, promise ─────────────▶│ index = current read index
 *   │   (later batches get later requests)       ├── HEARTBEAT round ──▶ accept quorum
 *   │◀─ READ_INDEX_REPLY serial, index ──────────┤ confirmed
 *   │ applied ≥ index: the queries run
 *
 * Over a far link several requests are in flight (read-spacing.ts). Otherwise the next one waits for the response.
 * The round is skipped under a lease, and if the follower and the leader are an accept quorum by themselves. The
 * same messages carry read grants (grant-holder.ts, grant-issuer.ts).
 * @hot
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { Prng } from '../base/prng.ts';
import type { Ballot, MemberIndex, Slot, Tick } from '../base/types.ts';
import type { GrantHolder } from './grant-holder.ts';
import type { GrantIssuer } from './grant-issuer.ts';
import {
  GRANT_ASK,
  M_BALLOT,
  M_COMMIT,
  M_FROM,
  READ_INDEX,
  READ_INDEX_ANSWER,
  READ_INDEX_GRANT,
  READ_INDEX_GRANT_MS,
  READ_INDEX_MODE,
  READ_INDEX_NONCE,
  READ_INDEX_OPEN_SLOTS,
  READ_INDEX_REPLY,
  READ_INDEX_SERIAL,
} from './message.ts';
import { CONFIRMATIONS_PER_ROUND_TRIP, readSpacingUs } from './read-spacing.ts';
import { LEADER, type ReplicaState } from './replica-state.ts';

/**
 * The two ways in which a leader can confirm that it still leads before it returns a read index: by a round of
 * heartbeats (READ_BY_ROUND), or by its lease if it holds one (READ_BY_LEASE).
 */
export const READ_BY_ROUND = 0;
export const READ_BY_LEASE = 1;
const MODES = 2;
/**
 * A leader stores at most this many pending read index requests for each follower and each confirmation mode (heartbeat
 * round or lease). It keeps the oldest requests, which are answered next, and the newest.
 */
export const DEPTH = CONFIRMATIONS_PER_ROUND_TRIP + 2;
const ENTRIES = MEMBERS_MAX * MODES * DEPTH;
const NO_ENTRIES = new Float64Array(0);
const NONCE_MAX = 2 ** 31 - 1;
/**
 * The value of `#keptFor` while this replica is a follower that relays read index requests for members that cannot
 * reach the leader. It answers those requests once the leader has answered a request of its own.
 */
const PASSED_ON = -1;

/**
 * The interval at which an unanswered read index request is repeated grows with the leader's response time, up to this
 * many times `retryTicks`.
 */
const RETRY_FACTOR_MAX = 8;

/**
 * After startup, the first request's serial number is the clock in milliseconds times this factor. It therefore exceeds
 * all serial numbers used before the restart, since no replica sends this many requests per millisecond.
 */
const SERIALS_PER_MS = 1024;

export class ReadIndex {
  readonly #state: ReplicaState;
  readonly #holder: GrantHolder | undefined;
  readonly #issuer: GrantIssuer | undefined;
  /**
   * A random number, sent with every request, that distinguishes this replica's requests from those that it sent before
   * a restart.
   */
  readonly #nonce: number;
  // A follower's state, indexed by confirmation mode (heartbeat round or lease). `#asked` is the serial number of the
  // last request sent, `#wanted` is the serial number that the newest reads wait for, and `#answered` is the highest
  // one answered.
  readonly #asked = new Float64Array(MODES);
  readonly #wanted = new Float64Array(MODES);
  readonly #answered = new Float64Array(MODES);
  readonly #index = new Float64Array(MODES);
  readonly #askTick = new Float64Array(MODES);
  /**
   * For each confirmation mode, `#sinceTick` is when the pending request was first sent, and `#tookTicks` is how long
   * the previous request took. The retry timeout grows with that duration, so that a distant leader has time to
   * respond.
   */
  readonly #sinceTick = new Float64Array(MODES);
  readonly #tookTicks = new Float64Array(MODES);
  readonly #askedMember = new Int32Array(MODES);
  // The requests of other members that wait for a response, with DEPTH entries for each member and confirmation mode.
  // `#round` is the heartbeat round that must be confirmed first, or 0 if the entry is free. The arrays are allocated
  // on first use, because groups of three voters rarely store a request.
  #round = NO_ENTRIES;
  #roundIndex = NO_ENTRIES;
  #theirSerial = NO_ENTRIES;
  #theirNonce = NO_ENTRIES;
  #pending = 0;
  /**
   * The `leadershipSerial` under which this replica stored the pending requests of other members, or PASSED_ON if it
   * stored them as a follower in order to relay them.
   */
  #keptFor = PASSED_ON;
  /** The mask of the members that got an index before it was committed here, and the first and the highest such index. */
  #uninformed = 0;
  #firstUnannounced: Slot = 0;
  #unannounced: Slot = 0;
  /** The time between two confirmations of one lane in microseconds, or 0 if they must not overlap. */
  spacingUs = 0;

  constructor(state: ReplicaState, prng: Prng, holder?: GrantHolder, issuer?: GrantIssuer) {
    this.#state = state;
    this.#holder = holder;
    this.#issuer = issuer;
    this.#nonce = prng.range(1, NONCE_MAX);
  }

  // --- the follower's side ---

  /**
   * Requests a read index for the reads that are waiting now, and returns a serial number. Those reads may use the read
   * index once `answered(mode)` has reached that number.
   *
   * ensures X13: the request with that number is sent after this call began, and at once if requests may overlap
   */
  request(mode: number): number {
    assert(mode === READ_BY_ROUND || mode === READ_BY_LEASE, 'a read must be confirmed by a round or by a lease');
    if (this.#isAwaited(mode) && this.spacingUs === 0) {
      this.#wanted[mode] = this.#asked[mode] + 1;
      return this.#wanted[mode];
    }
    this.#begin(mode, false);
    this.#sinceTick[mode] = this.#state.tick;
    this.#wanted[mode] = this.#asked[mode];
    return this.#asked[mode];
  }

  #isAwaited(mode: number): boolean {
    return this.#wanted[mode] > this.#answered[mode];
  }

  /** True while a request is unanswered. */
  get isAsking(): boolean {
    return this.#isAwaited(READ_BY_ROUND) || this.#isAwaited(READ_BY_LEASE);
  }

  /** Returns the serial number of the newest read index request in this mode that the leader has answered. */
  answered(mode: number): number {
    return this.#answered[mode];
  }

  /** Returns the read index from the newest response for this mode. */
  indexOf(mode: number): Slot {
    return this.#index[mode] as Slot;
  }

  /** ensures X7: a request names this replica's promise only if the replica cannot have forgotten a higher one */
  #begin(mode: number, isRetry: boolean): void {
    const state = this.#state;
    const floor = Math.floor(state.clock[0] * SERIALS_PER_MS);
    const next = this.#asked[mode] + 1;
    this.#asked[mode] = this.#answered[mode] === 0 && floor > next ? floor : next;
    this.#askTick[mode] = state.tick;
    const leader = state.nextHopToLeader;
    if (this.#askedMember[mode] !== leader) this.#tookTicks[mode] = 0;
    this.#askedMember[mode] = leader;
    if (leader < 0 || leader === state.configuration.self) return;
    const at = state.send(READ_INDEX, 1 << leader, 0);
    const words = state.outbox.words;
    words[at + READ_INDEX_MODE] = mode;
    words[at + M_COMMIT] = state.commitWatermark;
    words[at + READ_INDEX_SERIAL] = this.#asked[mode];
    words[at + READ_INDEX_NONCE] = this.#nonce;
    if (state.voting === 'trusted' && !state.hasVotedForStop) words[at + M_BALLOT] = state.promisedBallot;
    if (mode === READ_BY_LEASE && (isRetry || this.#holder?.awaitsReply(this.#answered[mode]) === false))
      this.#holder?.ask(at, leader);
  }

  /**
   * Handles the leader's response to a read index request.
   *
   * ensures  X1: a response to a request that this run has not sent is ignored
   * ensures  X2: each request sent since startup is answered once, and its response does not count for a later request
   */
  onReply(message: Float64Array): void {
    const mode = message[READ_INDEX_MODE];
    if ((mode !== READ_BY_ROUND && mode !== READ_BY_LEASE) || message[READ_INDEX_NONCE] !== this.#nonce) return;
    const serial = message[READ_INDEX_SERIAL];
    // An earlier run may have drawn the same nonce, and its response may arrive before this run's first request.
    if (serial > this.#asked[mode]) return;
    if (serial <= this.#answered[mode]) return;
    if (this.#isAwaited(mode) && serial >= this.#wanted[mode])
      this.#tookTicks[mode] = this.#state.tick - this.#sinceTick[mode];
    this.#holder?.onReply(message);
    this.#answered[mode] = serial;
    this.#index[mode] = message[READ_INDEX_ANSWER] as Slot;
    if (this.#pending !== 0 && this.#keptFor === PASSED_ON) this.#answerPassedOn(mode);
    if (this.#isAwaited(mode) && serial === this.#asked[mode]) {
      this.#begin(mode, false);
      this.#sinceTick[mode] = this.#state.tick;
    }
    if (CONTRACTS) ensures(this.#answered[mode] === serial, 'X2: a response must not cover more than was requested');
  }

  /** Renews the read grant, and repeats a request if it has timed out or the leader has changed. */
  onTick(): void {
    const state = this.#state;
    const { retryTicks } = state.timing;
    this.spacingUs = readSpacingUs(state);
    if (this.#holder?.needsRenewal === true && !this.#isAwaited(READ_BY_LEASE)) this.request(READ_BY_LEASE);
    for (let mode = 0; mode < MODES; mode++) {
      if (!this.#isAwaited(mode)) continue;
      const since = state.tick - (this.#askTick[mode] as Tick);
      const patience = Math.min(retryTicks + this.#tookTicks[mode], RETRY_FACTOR_MAX * retryTicks);
      const isLate = since >= patience || this.#askedMember[mode] !== state.nextHopToLeader;
      if (isLate && since > 0) this.#begin(mode, true);
    }
  }

  // --- the leader's side ---

  /**
   * Returns true if a request proves by itself that no later leader existed when its reads began. That needs no clock.
   *
   * ensures X8: the sender had promised this trusted leader's ballot, the two are an accept quorum, and no stop-sign
   *         is proposed (S20, M12)
   */
  isConfirmation(message: Float64Array, hasProposedStop: boolean): boolean {
    const { configuration, promisedBallot, selfBit, voting } = this.#state;
    if (message[M_BALLOT] !== promisedBallot || voting !== 'trusted' || hasProposedStop) return false;
    return configuration.quorums.isAcceptQuorum(selfBit | (1 << message[M_FROM]));
  }

  /**
   * Announces the commit of the indexes that were returned before it, in a response that answers no request.
   *
   * ensures X10: a follower waits for neither a heartbeat nor a poll to learn that its read index is committed
   */
  announce(): void {
    const members = this.#uninformed;
    if (members === 0 || this.#commitBallot(this.#firstUnannounced) === 0) return;
    // Under vote notices every new index may be open, so the earlier ones must not wait for the highest.
    const { commitWatermark, heardCommit, role } = this.#state;
    const index = Math.min(this.#unannounced, commitWatermark, role === LEADER ? commitWatermark : heardCommit);
    this.#reply(members, READ_BY_ROUND, index, 0, 0);
    this.#firstUnannounced = index + 1;
    if (index < this.#unannounced) return;
    this.#uninformed = 0;
    this.#unannounced = 0;
  }

  /** Returns the ballot of a leader that has committed all slots below `index`, if this replica has too, or else 0. */
  #commitBallot(index: Slot): Ballot {
    const state = this.#state;
    if (index > state.commitWatermark) return 0;
    if (state.role === LEADER) return state.promisedBallot;
    return index <= state.heardCommit ? state.heardBallot : 0;
  }

  /**
   * Handles a follower's request for a read index. `round` is a heartbeat round that began after the request arrived,
   * and the response waits until a quorum has answered that round. If `round` is 0, the leader holds a lease or
   * the request is its own confirmation, and the leader responds at once.
   *
   * requires X3: this replica leads
   * ensures  X4: the index is taken after the request arrived, and is sent only once it is confirmed (S20)
   * ensures  X11: a grant's floor lies above every slot proposed so far, since an open slot may be chosen already
   * ensures  X12: no grant is issued while the index is open, because a holder cannot vote again for a recovered slot
   *          that it has committed
   */
  onRequest(message: Float64Array, index: Slot, round: number): void {
    const state = this.#state;
    if (CONTRACTS) requires(state.role === LEADER, 'X3: only a leader may compute the read index');
    if (CONTRACTS) ensures(index >= state.commitWatermark, 'X4: the read index must cover every slot chosen so far');
    const from = message[M_FROM] as MemberIndex;
    const mode = message[READ_INDEX_MODE] === READ_BY_LEASE ? READ_BY_LEASE : READ_BY_ROUND;
    if (round !== 0) {
      this.#keep(message, mode, round, index);
      return;
    }
    const at = this.#reply(1 << from, mode, index, message[READ_INDEX_SERIAL], message[READ_INDEX_NONCE]);
    if (message[READ_INDEX_GRANT] !== GRANT_ASK || index > state.commitWatermark) return;
    state.outbox.words[at + READ_INDEX_GRANT_MS] = this.#issuer?.issue(message) ?? 0;
    state.outbox.words[at + READ_INDEX_OPEN_SLOTS] = state.window.nextSlot - index;
  }

  /**
   * Stores a member's request until it can be answered. On a leader, `round` is the heartbeat round to wait for. On a
   * follower that relays the request, `round` is the serial number of the follower's own request to the leader. These
   * numbers are not comparable, so a change of role or leadership clears all stored requests.
   */
  #keep(message: Float64Array, mode: number, round: number, index: Slot): void {
    const keptFor = this.#state.role === LEADER ? this.#state.leadershipSerial : PASSED_ON;
    if (keptFor !== this.#keptFor) this.clear();
    this.#keptFor = keptFor;
    if (this.#round === NO_ENTRIES) {
      this.#round = new Float64Array(ENTRIES);
      this.#roundIndex = new Float64Array(ENTRIES);
      this.#theirSerial = new Float64Array(ENTRIES);
      this.#theirNonce = new Float64Array(ENTRIES);
    }
    const from = message[M_FROM] as MemberIndex;
    const place = this.#entryFor((from * MODES + mode) * DEPTH);
    this.#round[place] = round;
    this.#roundIndex[place] = index;
    this.#theirSerial[place] = message[READ_INDEX_SERIAL];
    this.#theirNonce[place] = message[READ_INDEX_NONCE];
    this.#pending |= 1 << from;
  }

  /**
   * Chooses which of the DEPTH entries starting at `first` stores a new request: a free entry, or else the entry of the
   * newest request. The older requests are never overwritten, so that retries cannot starve them.
   */
  #entryFor(first: number): number {
    if (this.#round[first] === 0) return first;
    let newest = first;
    for (let place = first + 1; place < first + DEPTH; place++) {
      if (this.#round[place] === 0) return place;
      if (this.#round[place] > this.#round[newest]) newest = place;
    }
    return newest;
  }

  /**
   * Answers the stored read index requests that were waiting for heartbeat round `confirmed` or an earlier one.
   *
   * ensures X5: each request with a confirmed round is answered once, and no other request is (S20)
   */
  onConfirmed(confirmed: number): void {
    if (this.#pending === 0) return;
    let pending = 0;
    const end = (32 - Math.clz32(this.#pending)) * MODES * DEPTH;
    for (let place = 0; place < end; place++) {
      const round = this.#round[place];
      if (round === 0) continue;
      const from = Math.floor(place / (MODES * DEPTH));
      if (round > confirmed) {
        pending |= 1 << from;
        continue;
      }
      this.#round[place] = 0;
      const mode = Math.floor(place / DEPTH) % MODES;
      this.#reply(1 << from, mode, this.#roundIndex[place], this.#theirSerial[place], this.#theirNonce[place]);
    }
    this.#pending = pending;
  }

  /**
   * Sends a response to the members in the mask `to`, and returns its offset in the outbox.
   *
   * ensures X9: a response names a ballot only if its leader and the sender have committed all slots below the index (S5)
   */
  #reply(to: number, mode: number, index: Slot, serial: number, nonce: number): number {
    const state = this.#state;
    const at = state.send(READ_INDEX_REPLY, to, 0);
    const words = state.outbox.words;
    words[at + READ_INDEX_MODE] = mode;
    words[at + READ_INDEX_ANSWER] = index;
    words[at + READ_INDEX_SERIAL] = serial;
    words[at + READ_INDEX_NONCE] = nonce;
    words[at + M_BALLOT] = this.#commitBallot(index);
    if (words[at + M_BALLOT] > 0) return at;
    if (this.#uninformed === 0 || index < this.#firstUnannounced) this.#firstUnannounced = index;
    this.#uninformed |= to;
    if (index > this.#unannounced) this.#unannounced = index;
    return at;
  }

  // --- relaying ---

  /**
   * Relays the request of a member that cannot reach the leader. This follower requests a read index of its own, and
   * passes the leader's response on to that member.
   *
   * ensures X6: the index is taken after the request arrived (S20)
   */
  passOn(message: Float64Array): void {
    assert(this.#state.role !== LEADER, 'a leader must not forward a read index request');
    const mode = message[READ_INDEX_MODE] === READ_BY_LEASE ? READ_BY_LEASE : READ_BY_ROUND;
    this.#keep(message, mode, this.request(mode), 0);
  }

  /**
   * Answers the relayed requests that the leader's latest response covers. For a relayed request, `#round` holds the
   * serial number of the request that this replica made on its behalf.
   */
  #answerPassedOn(mode: number): void {
    for (let from = 0; this.#pending >>> from !== 0; from++) {
      for (let place = (from * MODES + mode) * DEPTH, end = place + DEPTH; place < end; place++) {
        const serial = this.#round[place];
        if (serial === 0 || serial > this.#answered[mode]) continue;
        this.#round[place] = 0;
        this.#reply(1 << from, mode, this.#index[mode] as Slot, this.#theirSerial[place], this.#theirNonce[place]);
      }
    }
  }

  /** Drops the stored requests after a change of leader. Their senders will repeat them. */
  clear(): void {
    this.#round.fill(0);
    this.#pending = 0;
    this.#uninformed = 0;
    this.#unannounced = 0;
  }
}
