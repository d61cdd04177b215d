/**
 * Quorums over member sets, which are bit masks of member indices.
 * Flexible quorums (Howard et al., 2016): a prepare quorum and an accept quorum need only meet each other.
 * @hot
 */
import { assert } from '../base/assert.ts';
import { popcount } from '../base/bits.ts';
import { MEMBERS_MAX } from '../base/limits.ts';

export class Quorums {
  /** Places of members, those that only follow included. */
  readonly memberCount: number;
  /** Members whose answers count, a bit each (M6). */
  readonly voters: number;
  readonly prepareQuorum: number;
  readonly acceptQuorum: number;
  readonly #voterCount: number;

  /** Sizes default to a majority of the voters, and all members vote where nothing is said. Ensures: every prepare quorum meets every accept quorum. */
  constructor(memberCount: number, prepare?: number, accept?: number, voters = 2 ** memberCount - 1) {
    assert(memberCount >= 1 && memberCount <= MEMBERS_MAX, 'member count out of range');
    assert(voters > 0 && voters < 2 ** memberCount, 'voters are members');
    const voterCount = popcount(voters);
    const prepareQuorum = prepare ?? majority(voterCount);
    const acceptQuorum = accept ?? majority(voterCount);
    assert(prepareQuorum >= 1 && prepareQuorum <= voterCount, 'prepare quorum out of range');
    assert(acceptQuorum >= 1 && acceptQuorum <= voterCount, 'accept quorum out of range');
    assert(prepareQuorum + acceptQuorum > voterCount, 'prepare and accept quorums must meet');
    this.memberCount = memberCount;
    this.voters = voters;
    this.#voterCount = voterCount;
    this.prepareQuorum = prepareQuorum;
    this.acceptQuorum = acceptQuorum;
  }

  isPrepareQuorum(members: number): boolean {
    return popcount(members & this.voters) >= this.prepareQuorum;
  }

  isAcceptQuorum(members: number): boolean {
    return popcount(members & this.voters) >= this.acceptQuorum;
  }

  /** True where no prepare quorum can do without one of `members`. */
  meetsEveryPrepareQuorum(members: number): boolean {
    return popcount(members & this.voters) + this.prepareQuorum > this.#voterCount;
  }

  /** Enough members to lead: both a new phase 1 and a phase 2 would succeed. */
  isLeaderQuorum(members: number): boolean {
    return this.isPrepareQuorum(members) && this.isAcceptQuorum(members);
  }
}

export function majority(memberCount: number): number {
  return Math.floor(memberCount / 2) + 1;
}
