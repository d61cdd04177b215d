/**
 * The acceptor's side of a lease. While the grant lasts, the acceptor answers PREPARE only from the leaseholder (S21).
 * It measures the grant from the heartbeat's arrival and adds the drift of both clocks, so the grant always outlasts
 * the leader's lease.
 *
 *   free ── HEARTBEAT that requests a lease ──▶ bound to (leader, ballot) until a deadline
 *   restart ──▶ blocks all candidates for one lease, because it may have granted one before
 *   bound ── the deadline passes, or the leader gives up the lease in a transfer ──▶ free
 *
 * A later leader's grant may replace one that has not expired here. That leader's prepare quorum overlaps the members
 * that granted the earlier lease, and they promised only after they were free of it.
 * @hot
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import type { Ballot, MemberIndex } from '../base/types.ts';
import type { LeaseTerms, ReplicaState } from './replica-state.ts';

const MILLION = 1e6;
/** Added to the length of every grant, because clock readings are rounded to whole milliseconds in messages. */
const ROUNDING_MS = 1;
/**
 * After the lease that it granted has expired, a member waits this fraction of a lease length before it campaigns. By
 * then the grants of members that received the last heartbeat slightly later have expired too.
 */
const CANDIDATE_MARGIN = 1 / 16;

export class LeaseGrant {
  readonly #state: ReplicaState;
  readonly #terms: LeaseTerms;
  /**
   * The factor by which a follower's grant lasts longer than the leader's lease, to allow for the drift of both clocks.
   */
  readonly #stretch: number;
  /**
   * The member to which this replica granted the lease. It is -1 if the holder is unknown, as after a restart. No
   * candidate is then answered until the grant expires.
   */
  #holder: MemberIndex = -1;
  #ballot: Ballot = 0;
  readonly #untilMs = new Float64Array(1).fill(Number.NEGATIVE_INFINITY);

  constructor(state: ReplicaState, terms: LeaseTerms) {
    this.#state = state;
    this.#terms = terms;
    this.#stretch = (MILLION + terms.driftPpm) / (MILLION - terms.driftPpm);
    assert(this.#stretch >= 1, 'a promise must last at least as long as its lease');
  }

  /**
   * Called after WAL recovery. Lease grants are not persisted, so an acceptor that has ever made a promise assumes that
   * it granted a lease just before the restart, and answers no candidate for one lease period. One that may have
   * forgotten its promises does the same if it may have issued read grants.
   */
  restart(): void {
    const state = this.#state;
    const mayBeBound = state.promisedBallot !== 0 || (this.#terms.readGrants === true && state.voting !== 'trusted');
    if (this.#terms.leaseMs === 0 || !mayBeBound || state.configuration.peers === 0) return;
    this.#holder = -1;
    this.#ballot = state.promisedBallot;
    this.#untilMs[0] = state.clock[0] + this.#lengthOf(this.#terms.leaseMs);
  }

  /**
   * Forgets the granted lease when a new epoch (membership configuration) starts. A lease is valid only in the epoch in
   * which it was granted (rule M22).
   */
  release(): void {
    this.#holder = -1;
    this.#untilMs[0] = Number.NEGATIVE_INFINITY;
  }

  #lengthOf(leaseMs: number): number {
    return leaseMs * this.#stretch + ROUNDING_MS;
  }

  /**
   * Grants the lease that a heartbeat requests. The clock must have been read after the heartbeat arrived. Returns the
   * timestamp to put in the response: the clock in whole milliseconds plus 1, or 0 if no lease is granted.
   *
   * requires G1: this acceptor has promised `ballot`
   * ensures  G2: the grant outlasts the lease for any clock drift within the bound
   * ensures  G3: no lease longer than this member's own `leaseMs` is granted, since a restart waits only that long
   */
  grant(from: MemberIndex, ballot: Ballot, askedMs: number): number {
    const state = this.#state;
    if (CONTRACTS) requires(state.promisedBallot === ballot, 'G1: a lease may be granted only at the promised ballot');
    if (askedMs <= 0 || askedMs > this.#terms.leaseMs) return 0;
    const now = state.clock[0];
    const until = now + this.#lengthOf(askedMs);
    const isSame = this.#holder === from && this.#ballot === ballot;
    if (!isSame || until > this.#untilMs[0]) this.#untilMs[0] = until;
    this.#holder = from;
    this.#ballot = ballot;
    if (CONTRACTS) ensures(this.#untilMs[0] > now + askedMs, 'G2: a promise must outlast its lease');
    if (CONTRACTS) ensures(askedMs <= this.#terms.leaseMs, 'G3: a lease must not exceed the configured duration');
    return Math.floor(now) + 1;
  }

  /**
   * Returns true if the granted lease allows this acceptor to answer a PREPARE from `from`. `released` is the ballot
   * whose leader gave up its lease for this candidate, or 0.
   *
   * ensures G4: while a grant lasts, only two candidates are admitted: the leaseholder, and a successor
   *         named by the leader of the granted ballot or of a later ballot
   * ensures G5: a replica whose read grants may still be held neither promises nor campaigns (S27)
   */
  allows(from: MemberIndex, released: Ballot): boolean {
    if (this.#state.holders !== 0) return false;
    const isOver = this.#state.clock[0] > this.#untilMs[0];
    const isReleased = released > 0 && released >= this.#ballot;
    const allows = isOver || isReleased || (this.#holder === from && from >= 0);
    if (CONTRACTS) ensures(allows || !isOver, 'G4: a granted lease must expire');
    return allows;
  }

  /**
   * Returns true if this member may campaign, because the lease that it granted has expired or the leader has given the
   * lease up. `released` is the ballot of the leader that gave up its lease, or 0.
   */
  allowsCampaign(released: Ballot): boolean {
    if (this.#state.holders !== 0) return false;
    if (released > 0 && released >= this.#ballot) return true;
    const margin = this.#terms.leaseMs * CANDIDATE_MARGIN;
    return this.#state.clock[0] > this.#untilMs[0] + margin;
  }
}
