/**
 * A follower's side of read grants (I26, S27). While its grant lasts, every slot from its floor on is committed only
 * after this replica has voted for it, so the replica knows of every write that may have been acknowledged.
 *
 *   none ── READ_INDEX asks ──▶ asked ── READ_INDEX_REPLY grants ──▶ held ── renewed four times per lease
 *     ▲                           │                                    │
 *     └── READ_INDEX returns ─────┴── unused, unfit or recalled ───────┘
 *
 * The driver publishes `endMs` after each step and before it sends anything, so a grant is out of use before its return
 * or the vote for a stop-sign leaves this replica.
 * @hot
 */
import { CONTRACTS, ensures } from '../base/assert.ts';
import type { Ballot, MemberIndex, Slot } from '../base/types.ts';
import {
  GRANT_ASK,
  GRANT_RETURN,
  HEARTBEAT_LEASE_MS,
  M_BALLOT,
  READ_INDEX,
  READ_INDEX_ANSWER,
  READ_INDEX_GRANT,
  READ_INDEX_GRANT_MS,
  READ_INDEX_MODE,
  READ_INDEX_NONCE,
  READ_INDEX_OPEN_SLOTS,
  READ_INDEX_SERIAL,
} from './message.ts';
import { FOLLOWER, type LeaseTerms, type ReplicaState } from './replica-state.ts';

/** A follower returns its grant this long after the last read that could use it. */
export const UNUSED_MS = 1000;
const RENEWALS_PER_LEASE = 4;

export class GrantHolder {
  readonly #state: ReplicaState;
  readonly #terms: LeaseTerms;
  #usedMs = Number.NEGATIVE_INFINITY;
  /** The ballot of the leader whose last heartbeat asked for a lease, or -1. */
  #leasedBallot: Ballot = -1;
  /** The member that was last asked for a grant, or -1 once that grant is returned. The fields below describe the request. */
  #grantor: MemberIndex = -1;
  #ballot: Ballot = 0;
  #epoch = 0;
  #mode = 0;
  #nonce = 0;
  #serial = 0;
  #askedMs = Number.NEGATIVE_INFINITY;
  #endMs = 0;
  #floor: Slot = 0;

  constructor(state: ReplicaState, terms: LeaseTerms) {
    this.#state = state;
    this.#terms = terms;
  }

  /** The reading of this replica's clock at which its grant ends, in whole milliseconds, or 0 if it has none. */
  get endMs(): number {
    return this.#isCurrent ? this.#endMs : 0;
  }

  /** The slots below this one may have been committed without this replica's vote, so reads must have applied them. */
  get floor(): Slot {
    return this.#floor;
  }

  /** True from the request for a grant until its return. */
  get hasAsked(): boolean {
    return this.#grantor >= 0;
  }

  /**
   * Returns true if the last request for a grant is unanswered, given the highest serial number that has been answered.
   * Only the response to the last one is taken, so overlapping requests that all asked would never get a grant.
   *
   * ensures O6: no request asks for a grant while this is true, unless it repeats one that has timed out
   */
  awaitsReply(answered: number): boolean {
    return this.hasAsked && this.#serial > answered;
  }

  get needsRenewal(): boolean {
    return this.#isEligible && this.#state.clock[0] - this.#askedMs >= this.#terms.leaseMs / RENEWALS_PER_LEASE;
  }

  /** Reports a read that could use a grant, or that no more will come. */
  setUsed(isUsed: boolean): void {
    this.#usedMs = isUsed ? this.#state.clock[0] : Number.NEGATIVE_INFINITY;
  }

  /** A leader recalls its grants with a heartbeat that asks for no lease. */
  onHeartbeat(message: Float64Array): void {
    this.#leasedBallot = message[HEARTBEAT_LEASE_MS] > 0 ? message[M_BALLOT] : -1;
  }

  get #isEligible(): boolean {
    const state = this.#state;
    const { countsSuspend, leaseMs, readGrants } = this.#terms;
    if (readGrants !== true || leaseMs === 0 || !countsSuspend) return false;
    if (state.clock[0] - this.#usedMs >= UNUSED_MS || this.#leasedBallot !== state.promisedBallot) return false;
    if (state.hasVotedForStop || state.nextEpochSlot !== 0) return false;
    const isVoter = state.role === FOLLOWER && state.configuration.isVoter && state.voting === 'trusted';
    return isVoter && state.hasState && !state.isBurdened && state.relay < 0;
  }

  get #isCurrent(): boolean {
    const { configuration, promisedBallot } = this.#state;
    return this.hasAsked && this.#ballot === promisedBallot && this.#epoch === configuration.epoch && this.#isEligible;
  }

  /**
   * Makes the request at offset `at` of the outbox ask `leader` for a grant.
   *
   * ensures O1: only a trusted, unburdened voter asks, and only with a usable state, a direct link, a clock that counts
   *         suspension, and a recent read
   */
  ask(at: number, leader: MemberIndex): void {
    if (!this.#isEligible) return;
    const { clock, configuration, outbox, promisedBallot } = this.#state;
    if (!this.#isCurrent) this.#endMs = 0;
    outbox.words[at + READ_INDEX_GRANT] = GRANT_ASK;
    this.#grantor = leader;
    this.#ballot = promisedBallot;
    this.#epoch = configuration.epoch;
    this.#mode = outbox.words[at + READ_INDEX_MODE];
    this.#nonce = outbox.words[at + READ_INDEX_NONCE];
    this.#serial = outbox.words[at + READ_INDEX_SERIAL];
    this.#askedMs = clock[0];
  }

  /**
   * Takes the grant in a response to this run. The clock must have been read after the response arrived.
   *
   * ensures O2: a grant counts from the sending of the request that it answers
   * ensures O3: a grant keeps the earlier floor only if it arrives before the earlier grant has ended
   */
  onReply(message: Float64Array): void {
    if (message[READ_INDEX_GRANT_MS] <= 0 || message[READ_INDEX_SERIAL] !== this.#serial || !this.#isCurrent) return;
    if (this.#state.clock[0] >= this.#endMs) this.#floor = message[READ_INDEX_ANSWER] + message[READ_INDEX_OPEN_SLOTS];
    this.#endMs = Math.max(this.#endMs, Math.floor(this.#askedMs + message[READ_INDEX_GRANT_MS]));
  }

  /**
   * Gives up the grant because its readers are gone: the node closes, or pauses for resharding.
   *
   * ensures O5: the grant is returned at once, and none is asked for or taken until the next read
   */
  release(): void {
    this.setUsed(false);
    this.review();
    if (CONTRACTS) ensures(!this.hasAsked && !this.needsRenewal, 'O5: a replica without readers must hold no grant');
  }

  /**
   * Returns the grant if this replica may no longer hold it. If the notice is lost, the leader waits for the expiry.
   *
   * ensures O4: a recall, a vote for a stop-sign, a new ballot and a violation of O1 each end the grant, and those that
   *         are still on their way
   */
  review(): void {
    if (!this.hasAsked || this.#isCurrent) return;
    const state = this.#state;
    if (this.#epoch === state.configuration.epoch) {
      const at = state.send(READ_INDEX, 1 << this.#grantor, 0);
      const { words } = state.outbox;
      words[at + READ_INDEX_GRANT] = GRANT_RETURN;
      words[at + READ_INDEX_MODE] = this.#mode;
      words[at + READ_INDEX_NONCE] = this.#nonce;
      words[at + READ_INDEX_SERIAL] = this.#serial;
    }
    this.#grantor = -1;
    if (CONTRACTS) ensures(this.endMs === 0, 'O4: a returned grant must not be used');
  }
}
