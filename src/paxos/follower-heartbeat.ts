/**
 * A follower's response to the leader's heartbeats. It confirms that the follower has promised the leader's ballot, and
 * grants the lease.
 *
 *   HEARTBEAT ─▶ ballot below the promise: REJECT
 *             └▶ promise the ballot, grant the lease ─▶ HEARTBEAT_REPLY, held until the promise is durable
 * @hot
 */
import { CONTRACTS, ensures, requires } from '../base/assert.ts';
import type { Ballot, MemberIndex, Slot } from '../base/types.ts';
import type { Acceptor } from './acceptor.ts';
import type { GrantHolder } from './grant-holder.ts';
import type { Learner } from './learner.ts';
import type { LeaseGrant } from './lease-grant.ts';
import {
  HEARTBEAT,
  HEARTBEAT_LEASE_MS,
  HEARTBEAT_REPLY,
  HEARTBEAT_REPLY_FLAGS,
  HEARTBEAT_REPLY_PAYLOAD,
  HEARTBEAT_ROUND,
  HEARTBEAT_VOTED_SLOTS,
  M_BALLOT,
  M_COMMIT,
  M_FROM,
  M_KIND,
  REJECT,
  REJECT_PROMISED,
  REPLY_BURDENED,
  REPLY_QUIESCED,
  REPLY_STAMP,
} from './message.ts';
import type { Quiescence } from './quiescence.ts';
import type { ReplicaState } from './replica-state.ts';

export interface FollowerRoles {
  learner: Learner;
  leasePromise: LeaseGrant;
  quiescence: Quiescence;
  grant?: GrantHolder;
}

export class FollowerHeartbeat {
  readonly #state: ReplicaState;
  readonly #acceptor: Acceptor;
  readonly #learner: Learner;
  readonly #lease: LeaseGrant;
  readonly #quiescence: Quiescence;
  readonly #grant: GrantHolder | undefined;

  constructor(state: ReplicaState, acceptor: Acceptor, { learner, leasePromise, quiescence, grant }: FollowerRoles) {
    this.#state = state;
    this.#acceptor = acceptor;
    this.#learner = learner;
    this.#lease = leasePromise;
    this.#quiescence = quiescence;
    this.#grant = grant;
  }

  /**
   * Answers a heartbeat whose ballot is at or above the promise. The follower advances its commit watermark from the
   * heartbeat before it responds, because a leader that is shutting down waits for its followers to report the new
   * watermark.
   *
   * requires H1: the message is a HEARTBEAT
   * ensures  H3: a member that has voted for a stop-sign grants no lease (S10)
   * ensures  H2: the response is sent only once the promise of the heartbeat's ballot is durable (S20)
   */
  answer(message: Float64Array): void {
    const state = this.#state;
    const ballot = message[M_BALLOT] as Ballot;
    const from = message[M_FROM] as MemberIndex;
    if (CONTRACTS) requires(message[M_KIND] === HEARTBEAT, 'H1: the message must be a HEARTBEAT');
    const sequence = this.#acceptor.promise(ballot);
    const stamp = state.hasVotedForStop ? 0 : this.#lease.grant(from, ballot, message[HEARTBEAT_LEASE_MS]);
    this.#grant?.onHeartbeat(message);
    this.#learner.recordLeaderCommit(ballot, message[M_COMMIT] as Slot);
    const at = state.send(HEARTBEAT_REPLY, 1 << from, sequence);
    const words = state.outbox.words;
    words[at + M_BALLOT] = ballot;
    words[at + HEARTBEAT_ROUND] = message[HEARTBEAT_ROUND];
    const isBurdened = state.isBurdened || !state.mayLead || !state.hasState || state.isMigrating || state.isLagging;
    const rests = this.#quiescence.onHeartbeat(message);
    words[at + HEARTBEAT_REPLY_FLAGS] =
      REPLY_STAMP * stamp + (isBurdened ? REPLY_BURDENED : 0) + (rests ? REPLY_QUIESCED : 0);
    words[at + HEARTBEAT_REPLY_PAYLOAD] = state.payload;
    words[at + M_COMMIT] = state.commitWatermark;
    if (CONTRACTS)
      ensures(stamp === 0 || !state.hasVotedForStop, 'H3: no lease may be granted after a vote for a stop-sign');
    if (CONTRACTS)
      ensures(state.promisedBallot === ballot, 'H2: a heartbeat may be answered only if the promise equals its ballot');
  }

  /**
   * Learns the leader's commit watermark from a TRANSFER or a READ_INDEX_REPLY, so that neither a successor nor a read
   * waits for the next heartbeat.
   */
  learnCommit(message: Float64Array): void {
    if (message[M_BALLOT] > 0 && message[M_BALLOT] === this.#state.promisedBallot)
      this.#learner.recordLeaderCommit(message[M_BALLOT] as Ballot, message[M_COMMIT] as Slot);
  }

  /** Learns from a commit notice, which may also be a vote notice. */
  onNotice(message: Float64Array): void {
    this.learnCommit(message);
    if (message[HEARTBEAT_VOTED_SLOTS] > 0) this.#learner.recordLeaderVotes(message);
  }

  /** Sends REJECT in response to a heartbeat whose ballot is below this replica's promise. */
  reject(to: MemberIndex, ballot: Ballot): void {
    const state = this.#state;
    const at = state.send(REJECT, 1 << to, state.promiseSequence);
    const words = state.outbox.words;
    words[at + M_BALLOT] = ballot;
    words[at + REJECT_PROMISED] = state.promisedBallot;
    words[at + M_COMMIT] = state.commitWatermark;
  }
}
