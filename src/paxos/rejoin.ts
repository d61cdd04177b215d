/**
 * The way back of a replica that may have forgotten promises and votes (S12). Either its log was damaged, lost or refuted by a peer: then it forgot.
 * Or its directory is a copy or was empty, and nobody knows better: then it is in doubt (I24).
 *
 *   forgot ── STATUS_QUERY to all ──▶ every other member answered: floor = highest promise among them
 *          ── STATUS_QUERY, elect ──▶ the leader takes a fresh ballot above the floor, by a quorum without this replica
 *          ── STATUS_REPLY of it ───▶ everything below its recovery end learned here? promise its ballot: a member again
 *
 * Who forgot answers no PREPARE, no ACCEPT and no heartbeat, and does not campaign; it only learns. Who is in doubt does all that once it has the floor,
 * above the floor; but its PROMISE says so, and counts only where all members promise. So where a whole cluster was put back or begins, all elect
 * together, and nothing that any disk holds is missed.
 *
 * Why it is enough. Every ballot in which this replica spoke belongs to a member that had promised it durably before (I5), so it lies at or below
 * the floor: above it no forgotten promise is broken, and no forgotten vote contradicted. The prepare quorum of a ballot above the floor promised after
 * it had answered here, so it meets every accept quorum even without this replica's vote: whatever was or will be chosen below that ballot lies below
 * the leader's recovery end, and is learned here.
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import type { Prng } from '../base/prng.ts';
import type { Ballot, MemberIndex, Slot, Tick } from '../base/types.ts';
import type { Acceptor } from './acceptor.ts';
import {
  DOUBT,
  M_BALLOT,
  M_COMMIT,
  M_FROM,
  PREPARE_UNVERIFIED,
  STATUS_QUERY,
  STATUS_QUERY_ELECTS,
  STATUS_QUERY_NONCE,
  STATUS_REPLY_END,
  STATUS_REPLY_LEADER,
  STATUS_REPLY_NONCE,
} from './message.ts';
import { ROLE, ROLE_NOW } from './outbox.ts';
import { FOLLOWER, type ReplicaState } from './replica-state.ts';

const NONCE_MAX = 2 ** 31 - 1;

export class Rejoin {
  readonly #state: ReplicaState;
  readonly #acceptor: Acceptor;
  /** Names the questions of this life: answers to an earlier one do not count. */
  readonly #nonce: number;
  #answeredMembers = 0;
  #floor: Ballot = 0;
  #askTick: Tick = -1;

  constructor(state: ReplicaState, acceptor: Acceptor, prng: Prng) {
    this.#state = state;
    this.#acceptor = acceptor;
    this.#nonce = prng.range(1, NONCE_MAX);
  }

  /** A new epoch begins here: this replica may have voted in it before the loss, so the members of this epoch are asked (M16). */
  beginEpoch(): void {
    this.#answeredMembers = 0;
    if (this.#state.isUnverified) this.#state.isRejoining = true;
  }

  /** Candidates are voters and promise first: no standby knows more. */
  get #asked(): number {
    const { peers, quorums } = this.#state.configuration;
    return peers & quorums.voters;
  }

  /** True when every other voter has told its promise. */
  get #hasFloor(): boolean {
    return (this.#answeredMembers & this.#asked) === this.#asked;
  }

  /** Where a leader is there the doubt is over soon, and must be: until then the cluster cannot do without any member. */
  get #pauseTicks(): Tick {
    const { isRejoining, leaderHint, timing } = this.#state;
    return isRejoining || leaderHint < 0 ? timing.retryTicks : timing.heartbeatTicks;
  }

  /** Is the reply one to a question of this way back? Elections ask as well. */
  isAnswer(message: Float64Array): boolean {
    const state = this.#state;
    return state.isRejoining || (state.isUnverified && message[STATUS_REPLY_NONCE] !== 0);
  }

  /** A leader from before the way back: it is asked for a fresh ballot, not refused. */
  ignores(ballot: Ballot): boolean {
    return this.#state.isUnverified && ballot <= this.#floor;
  }

  /** A candidate is not answered by who forgot; nor by who is in doubt where it would take a doubtful promise for a sound one. */
  isSilent(prepare: Float64Array): boolean {
    const state = this.#state;
    return state.isRejoining || (state.isUnverified && prepare[PREPARE_UNVERIFIED] !== DOUBT);
  }

  /** True where a STATUS_QUERY is answered. Who is in doubt tells its promise: others on their way back need it, and may be up for the first time. */
  isToTell(question: Float64Array): boolean {
    const { isUnverified, isRejoining } = this.#state;
    const isNew = (this.#answeredMembers & (1 << (question[M_FROM] as MemberIndex))) === 0;
    if (isUnverified && isNew) this.#askTick = -1;
    return isUnverified || !isRejoining;
  }

  /** Asks until the way back is done. `recoveryEnd`: what this replica's own leadership found, -1 where it does not lead. */
  onTick(recoveryEnd: Slot): void {
    const state = this.#state;
    if ((!state.isRejoining && !state.isUnverified) || !state.configuration.isMember) return;
    if (recoveryEnd >= 0 && state.commitWatermark >= recoveryEnd) state.isUnverified = false;
    if (this.#asked === 0) {
      // A replica that lost its state only learns here: it is replaying an epoch in which it was the only voter.
      if (state.isUnverified) this.#speak();
      return;
    }
    if (recoveryEnd >= 0 || (this.#askTick >= 0 && state.tick - this.#askTick < this.#pauseTicks)) return;
    this.#askTick = state.tick;
    const at = state.send(STATUS_QUERY, this.#asked, 0);
    const words = state.outbox.words;
    words[at + M_BALLOT] = this.#floor;
    words[at + M_COMMIT] = state.commitWatermark;
    words[at + STATUS_QUERY_NONCE] = this.#nonce;
    words[at + STATUS_QUERY_ELECTS] = this.#hasFloor ? 1 : 0;
  }

  /**
   * A member tells its durable promise; the leader also the end of what its phase 1 found (SLOT).
   *
   * requires J1: this replica is on its way back
   * ensures  J2: the floor is the highest promise of all other members, told in this life
   * ensures  J3: it ends only above the floor, with everything below the leader's recovery end learned (S12)
   */
  onStatusReply(message: Float64Array): void {
    const state = this.#state;
    if (CONTRACTS) requires(state.isRejoining || state.isUnverified, 'J1: nothing was forgotten');
    if (message[STATUS_REPLY_NONCE] !== this.#nonce) return;
    const from = message[M_FROM] as MemberIndex;
    const ballot = message[M_BALLOT] as Ballot;
    const hadFloor = this.#hasFloor;
    if (!hadFloor) this.#addToFloor(from, ballot);
    const isLeader = message[STATUS_REPLY_LEADER] === from + 1;
    if (!hadFloor || !isLeader || ballot <= this.#floor || ballot < state.promisedBallot) return;
    if (state.isRejoining && ballot === state.promisedBallot) return;
    if (state.commitWatermark < (message[STATUS_REPLY_END] as Slot)) return;
    state.isUnverified = false;
    if (!state.isRejoining) return;
    this.#speak();
    this.#acceptor.promise(ballot);
    if (CONTRACTS) ensures(state.promisedBallot > this.#floor, 'J3: the promise lies above everything forgotten');
  }

  #addToFloor(from: MemberIndex, ballot: Ballot): void {
    const state = this.#state;
    this.#answeredMembers |= 1 << from;
    if (ballot > this.#floor) this.#floor = ballot;
    if (!this.#hasFloor) return;
    this.#askTick = -1;
    if (state.isUnverified) this.#speak();
  }

  /**
   * Takes part again.
   *
   * ensures J4: who is in doubt has promised more than anything it may have forgotten (I24)
   *
   * A ballot in which an earlier life campaigned unheard may come again: answers to that one name other attempts (I9).
   */
  #speak(): void {
    const state = this.#state;
    if (!state.isRejoining) return;
    assert(this.#hasFloor, 'nobody speaks before the others were asked');
    state.isRejoining = false;
    state.lastAttempt = this.#nonce;
    state.outbox.words[state.outbox.begin(ROLE, 0, 0) + ROLE_NOW] = FOLLOWER;
    const isAbove = this.#floor === 0 || state.promisedBallot > this.#floor;
    if (state.isUnverified && !isAbove) this.#acceptor.promise((this.#floor + 1) as Ballot);
    if (CONTRACTS)
      ensures(!state.isUnverified || this.#floor === 0 || state.promisedBallot > this.#floor, 'J4: above it');
  }
}
