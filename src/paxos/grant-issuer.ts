/**
 * The leader's side of read grants (I26, S27). A follower that holds one answers lease reads without a message, because the
 * leader commits no slot without its vote. A grant lies inside the leader's lease, so no later leader meets one, and
 * nothing is stored. grant-holder.ts has the other side.
 *
 *   holder   request sent at s ────────────── reads until s + length ──┤
 *   leader            receipt ── needs the holder's vote until its present lease ends ──┤
 * @hot
 */
import { CONTRACTS, ensures } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { MemberIndex, Slot } from '../base/types.ts';
import type { Lease } from './lease.ts';
import { M_BALLOT, M_COMMIT, M_FROM, READ_INDEX_NONCE, READ_INDEX_SERIAL } from './message.ts';
import { LEADER, type LeaseTerms, type ReplicaState } from './replica-state.ts';
import { PROPOSAL_OPEN } from './slot-window.ts';

const MILLION = 1e6;
/** A holder that has held up a slot for half a lease gets no grant for this long. The time doubles on repeats. */
export const BARRED_MS = 1000;
/** The longest such time. It is also how long a holder must keep up before the doubling starts over. */
const BARRED_MS_MAX = 32 * BARRED_MS;

/** What the leader knows about one member's grants. Times are readings of the leader's clock. */
class Issued {
  untilMs = Number.NEGATIVE_INFINITY;
  /** The run of the member that got the last grant, and the highest of that run's requests that was granted. */
  nonce = 0;
  serial = 0;
  /** The end of the grants to the member's other runs, which this run cannot return. */
  otherRunsUntilMs = Number.NEGATIVE_INFINITY;
  barredUntilMs = Number.NEGATIVE_INFINITY;
  barredForMs = 0;
}

export class GrantIssuer {
  /** The number of times that writes waited for a holder for half a lease, or until its grant expired. */
  stalls = 0;
  readonly #state: ReplicaState;
  readonly #terms: LeaseTerms;
  readonly #lease: Lease;
  /** By member index. It is empty if read grants are off. */
  readonly #issued: readonly Issued[];
  readonly #leaseEnd = new Float64Array(1);
  /** A slot that has waited for nothing but holders since `#blockedMs`, unless it is chosen by now. */
  #blockedSlot: Slot = -1;
  #blockedMs = 0;

  constructor(state: ReplicaState, terms: LeaseTerms, lease: Lease) {
    this.#state = state;
    this.#terms = terms;
    this.#lease = lease;
    this.#issued = Array.from({ length: terms.readGrants === true ? MEMBERS_MAX : 0 }, () => new Issued());
  }

  /**
   * Makes the sender of `request` a holder. Returns the grant's length in milliseconds, or 0 if it gets none. The clock
   * must have been read after the request arrived.
   *
   * ensures F1: the holder is a caught-up voter with an undoubted clock, and has promised this leader's ballot
   * ensures F2: the grant ends at the holder before the present lease ends here, for any drift within the bound
   */
  issue(request: Float64Array): number {
    const state = this.#state;
    if (!this.#mayHold(request)) return 0;
    this.#lease.writeEnd(this.#leaseEnd, 0);
    const leftMs = this.#leaseEnd[0] - state.clock[0];
    const { driftPpm } = this.#terms;
    const lengthMs = Math.floor((leftMs * (MILLION - driftPpm)) / (MILLION + driftPpm));
    if (lengthMs <= 0) return 0;
    const issued = this.#issued[request[M_FROM]];
    if (issued.nonce !== request[READ_INDEX_NONCE]) {
      issued.nonce = request[READ_INDEX_NONCE];
      issued.serial = 0;
      issued.otherRunsUntilMs = issued.untilMs;
    }
    issued.serial = Math.max(issued.serial, request[READ_INDEX_SERIAL]);
    issued.untilMs = Math.max(issued.untilMs, this.#leaseEnd[0]);
    state.holders |= 1 << request[M_FROM];
    if (CONTRACTS) ensures(this.#lease.holds() && lengthMs <= leftMs, 'F2: a grant must lie inside the lease');
    return lengthMs;
  }

  #mayHold(request: Float64Array): boolean {
    const { clock, commitWatermark, configuration, promisedBallot, timing, voting } = this.#state;
    const from = request[M_FROM] as MemberIndex;
    if (this.#issued.length === 0 || voting !== 'trusted' || request[M_BALLOT] !== promisedBallot) return false;
    if ((configuration.quorums.voters & ~this.#lease.doubtedMembers & (1 << from)) === 0) return false;
    if (request[M_COMMIT] + timing.windowSlotsMax < commitWatermark) return false;
    return clock[0] >= this.#issued[from].barredUntilMs;
  }

  /**
   * Handles a holder's notice that it has given up the grants of all its requests up to the named one.
   *
   * ensures F3: a late notice ends no grant of a later request or of another run
   */
  onReturn(message: Float64Array): void {
    const state = this.#state;
    const bit = 1 << message[M_FROM];
    if ((state.holders & bit) === 0) return;
    const issued = this.#issued[message[M_FROM]];
    if (message[READ_INDEX_NONCE] !== issued.nonce || message[READ_INDEX_SERIAL] < issued.serial) return;
    issued.untilMs = issued.otherRunsUntilMs;
    if (state.clock[0] >= issued.untilMs) state.holders &= ~bit;
  }

  /**
   * Forgets the expired grants, and bars the holders that hold up the log. Returns true if a grant has expired.
   *
   * ensures F4: a holder that has not returned its grant is forgotten at the first tick after its end, and no earlier
   * ensures F5: a holder that asks but does not vote holds up a slot for at most one and a half leases
   */
  onTick(): boolean {
    const state = this.#state;
    const { holders } = state;
    if (holders === 0) return false;
    const now = state.clock[0];
    const blockers = this.#blockersOf(this.#blockedSlot);
    const isSlow = now - this.#blockedMs >= this.#terms.leaseMs / 2;
    for (let m = 0; holders >>> m !== 0; m++) {
      const issued = this.#issued[m];
      const hasExpired = now >= issued.untilMs;
      if (hasExpired) state.holders &= ~(1 << m);
      if (((blockers >>> m) & 1) === 0 || now < issued.barredUntilMs) continue;
      if (isSlow || hasExpired) this.stalls += 1;
      if (isSlow) this.#bar(issued);
    }
    if (blockers === 0) this.#watchNewestBlocked();
    return state.holders !== holders;
  }

  #bar(issued: Issued): void {
    const now = this.#state.clock[0];
    const isRepeat = now - issued.barredUntilMs < BARRED_MS_MAX;
    issued.barredForMs = isRepeat ? Math.min(2 * issued.barredForMs, BARRED_MS_MAX) : BARRED_MS;
    issued.barredUntilMs = Math.max(now, issued.untilMs) + issued.barredForMs;
  }

  #watchNewestBlocked(): void {
    const { clock, window } = this.#state;
    let slot = window.nextSlot - 1;
    while (slot >= window.base && this.#blockersOf(slot) === 0) slot -= 1;
    this.#blockedSlot = slot;
    this.#blockedMs = clock[0];
  }

  /** Returns the mask of the holders without which the slot would be chosen. */
  #blockersOf(slot: Slot): number {
    const { configuration, holders, role, window } = this.#state;
    if (role !== LEADER || !window.contains(slot) || window.proposal[window.index(slot)] !== PROPOSAL_OPEN) return 0;
    const voted = window.acceptedMembers[window.index(slot)];
    return configuration.quorums.isAcceptQuorum(voted) ? holders & ~voted : 0;
  }
}
