/**
 * The leader's lease: the time during which it may answer reads without contacting a quorum (I22, S20, S21).
 *
 *   leader    round r is sent at s ──────────────── may read until s + leaseMs, by its own clock ──┤
 *   follower          receipt ── no PREPARE of others until receipt + leaseMs · (1 + drift) / (1 - drift) ──┤
 *
 * The members that granted the lease overlap every prepare quorum, so no other leader is elected before it expires.
 * lease-grant.ts has their side. Each grant carries the follower's clock, and the leader ignores followers whose clock
 * drifts from its own by more than the bound.
 * @hot
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { MemberIndex } from '../base/types.ts';
import { LEADER, type LeaseTerms, type ReplicaState } from './replica-state.ts';

export const NO_LEASE: LeaseTerms = { leaseMs: 0, driftPpm: 0, countsSuspend: false };

/**
 * The number of recent heartbeat rounds whose send time is kept. It must be a power of two. Responses to older rounds
 * do not extend the lease.
 */
const ROUNDS_KEPT = 1024;
/**
 * To detect drift, each clock reading that a member reports is compared with an earlier reference reading from that
 * member. The reference is replaced once it is older than this many milliseconds.
 */
const COMPARE_MS = 10_000;
const MILLION = 1e6;

export class Lease {
  readonly #state: ReplicaState;
  readonly #terms: LeaseTerms;
  /** Circular buffers with the send time and the round number of each recent heartbeat round. */
  readonly #sentMs = new Float64Array(ROUNDS_KEPT);
  readonly #sentRound = new Float64Array(ROUNDS_KEPT);
  /**
   * For each member, the time at which the leader sent the newest heartbeat for which that member granted the lease.
   */
  readonly #grantedMs = new Float64Array(MEMBERS_MAX);
  /**
   * For each member, the lower and upper bound of the offset between its clock and this replica's clock, and the time
   * at which these reference bounds were measured.
   */
  readonly #lowOffset = new Float64Array(MEMBERS_MAX);
  readonly #highOffset = new Float64Array(MEMBERS_MAX);
  readonly #comparedMs = new Float64Array(MEMBERS_MAX);
  /** The mask of members whose clock has exceeded the drift bound during this leadership. */
  doubtedMembers = 0;
  #isRevoked = false;

  constructor(state: ReplicaState, terms: LeaseTerms) {
    assert(terms.leaseMs >= 0, 'the lease duration must not be negative');
    assert(terms.driftPpm >= 0 && terms.driftPpm < MILLION, 'the clock drift must be less than 100 %');
    this.#state = state;
    this.#terms = terms;
  }

  /** The lease length that heartbeats request, or 0 for none. */
  get askedMs(): number {
    return this.#terms.countsSuspend && !this.#isRevoked ? this.#terms.leaseMs : 0;
  }

  /** Starts a leadership without any grants. */
  begin(): void {
    this.#grantedMs.fill(Number.NEGATIVE_INFINITY);
    this.#comparedMs.fill(Number.NEGATIVE_INFINITY);
    this.#sentRound.fill(0);
    this.doubtedMembers = 0;
    this.#isRevoked = false;
  }

  /**
   * Records the send time of a heartbeat round. The clock was read before the heartbeat was sent, so the recorded time
   * can only be early, which shortens the lease and is safe.
   */
  onRound(round: number): void {
    const i = round & (ROUNDS_KEPT - 1);
    this.#sentMs[i] = this.#state.clock[0];
    this.#sentRound[i] = round;
  }

  /**
   * Records that a member granted the lease in its response to heartbeat round `round`. `stamp` is the member's clock
   * in whole milliseconds plus 1, or 0 if it granted nothing. This replica's clock must have been read after the
   * response arrived.
   *
   * requires B1: this replica leads
   * ensures  B2: the grant counts from the time at which its round was sent
   */
  onGrant(from: MemberIndex, round: number, stamp: number): void {
    if (CONTRACTS) requires(this.#state.role === LEADER, 'B1: only a leader may receive a lease grant');
    const i = round & (ROUNDS_KEPT - 1);
    if (stamp === 0 || this.#sentRound[i] !== round) return;
    const sentMs = this.#sentMs[i];
    this.#compareClock(from, sentMs, stamp - 1);
    if (sentMs > this.#grantedMs[from]) this.#grantedMs[from] = sentMs;
    if (CONTRACTS)
      ensures(this.#grantedMs[from] >= sentMs, 'B2: a grant must count from the time its heartbeat was sent');
  }

  /**
   * Adds a member to `doubtedMembers` if its clock has drifted beyond the allowed bound. The member's clock showed a
   * time between `theirMs` and `theirMs` + 1 at some moment between `sentMs` and now.
   */
  #compareClock(from: MemberIndex, sentMs: number, theirMs: number): void {
    const now = this.#state.clock[0];
    const low = theirMs - now;
    const high = theirMs + 1 - sentMs;
    const since = now - this.#comparedMs[from];
    if (since > COMPARE_MS) {
      this.#lowOffset[from] = low;
      this.#highOffset[from] = high;
      this.#comparedMs[from] = sentMs;
      return;
    }
    // Responses can arrive out of order, so this heartbeat may have been sent before the member's reference clock
    // offset was measured. In that case the allowed drift is computed over the longer interval since this heartbeat was
    // sent.
    const apart = sentMs < this.#comparedMs[from] ? now - sentMs : since;
    const slack = (2 * this.#terms.driftPpm * apart) / MILLION;
    const isOff = low > this.#highOffset[from] + slack || high < this.#lowOffset[from] - slack;
    if (isOff) this.doubtedMembers |= 1 << from;
  }

  /**
   * Returns true if the lease was valid at the last clock reading, so that no other leader can have been elected by
   * then. A query's result may be returned only if this is true for a clock reading taken after the query ran.
   *
   * ensures B3: the members with unexpired grants overlap every prepare quorum (S21)
   */
  holds(): boolean {
    const state = this.#state;
    if (state.role !== LEADER || this.askedMs === 0) return false;
    const oldest = state.clock[0] - this.#terms.leaseMs;
    let members = state.selfBit;
    for (let m = 0; m < state.configuration.nodeIds.length; m++) if (this.#grantedMs[m] > oldest) members |= 1 << m;
    members &= ~(this.doubtedMembers & ~state.selfBit);
    const holds = state.configuration.quorums.meetsEveryPrepareQuorum(members);
    if (CONTRACTS)
      ensures(!holds || (members & state.selfBit) !== 0, "B3: a lease must include the leader's own grant");
    return holds;
  }

  /**
   * Writes the lease's expiry time, in whole milliseconds, to `end[at]`. Writes 0 if the lease is not held now. A later
   * message or a leadership transfer may still end the lease earlier.
   */
  writeEnd(end: Float64Array, at: number): void {
    end[at] = 0;
    if (!this.holds()) return;
    const { clock, configuration, selfBit } = this.#state;
    const count = configuration.nodeIds.length;
    // The lease starts at the latest heartbeat send time for which enough members have granted it to block any
    // election. A sole voter needs no grants, so its lease starts now.
    let from = configuration.quorums.meetsEveryPrepareQuorum(selfBit) ? clock[0] : Number.NEGATIVE_INFINITY;
    for (let m = 0; m < count; m++) {
      if (this.#grantedMs[m] <= from) continue;
      let members = 0;
      for (let other = 0; other < count; other++)
        if (this.#grantedMs[other] >= this.#grantedMs[m]) members |= 1 << other;
      if (configuration.quorums.meetsEveryPrepareQuorum((members & ~this.doubtedMembers) | selfBit))
        from = this.#grantedMs[m];
    }
    end[at] = Math.floor(from + this.#terms.leaseMs);
  }

  /**
   * Gives up the lease for the rest of this leadership. A leader must do so before it transfers leadership (rule S21).
   */
  revoke(): void {
    this.#isRevoked = true;
    assert(!this.holds(), 'a revoked lease must no longer be valid');
  }
}
