/**
 * Quorum checks on bit masks of member indexes. Quorums are flexible (Howard et al., 2016): it is enough that every
 * prepare quorum overlaps every accept quorum.
 * @hot
 */
import { assert } from '../base/assert.ts';
import { popcount } from '../base/bits.ts';
import { MEMBERS_MAX } from '../base/limits.ts';

export class Quorums {
  /** The number of member indexes, including standbys. */
  readonly memberCount: number;
  /** A bit mask of the voting members. Only they count toward quorums (rule M6). */
  readonly voters: number;
  readonly prepareQuorum: number;
  readonly acceptQuorum: number;
  readonly #voterCount: number;

  /** By default all members vote, and both quorums are a majority of the voters. */
  constructor(memberCount: number, prepare?: number, accept?: number, voters = 2 ** memberCount - 1) {
    assert(memberCount >= 1 && memberCount <= MEMBERS_MAX, 'the member count must be in the valid range');
    assert(voters > 0 && voters < 2 ** memberCount, 'the voters must be a non-empty subset of the members');
    const voterCount = popcount(voters);
    const prepareQuorum = prepare ?? majority(voterCount);
    const acceptQuorum = accept ?? majority(voterCount);
    assert(
      prepareQuorum >= 1 && prepareQuorum <= voterCount,
      'the prepare quorum must be between 1 and the number of voters',
    );
    assert(
      acceptQuorum >= 1 && acceptQuorum <= voterCount,
      'the accept quorum must be between 1 and the number of voters',
    );
    assert(prepareQuorum + acceptQuorum > voterCount, 'prepare and accept quorums must intersect');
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

  /** Returns true if every prepare quorum includes at least one of `members`. */
  meetsEveryPrepareQuorum(members: number): boolean {
    return popcount(members & this.voters) + this.prepareQuorum > this.#voterCount;
  }

  /** Returns true if `members` form both a prepare quorum and an accept quorum. */
  isLeaderQuorum(members: number): boolean {
    return this.isPrepareQuorum(members) && this.isAcceptQuorum(members);
  }
}

export function majority(memberCount: number): number {
  return Math.floor(memberCount / 2) + 1;
}
