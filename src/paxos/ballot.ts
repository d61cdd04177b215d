/**
 * A ballot is a (round, node) pair, packed into one number below 2^53 as round * 2^20 + node. Two nodes never create
 * the same ballot, because node ids are never reused (S25).
 * @hot
 */
import { assert } from '../base/assert.ts';
import { BALLOT_ROUND_MAX, NODE_ID_BITS, NODE_ID_MAX } from '../base/limits.ts';
import type { Ballot, NodeId } from '../base/types.ts';

/** Lower than every real ballot. It means that there is no promise or vote. */
export const BALLOT_NULL: Ballot = 0;
/** Higher than every real ballot, so that a chosen value outranks all votes in phase 1. It is never promised. */
export const BALLOT_CHOSEN: Ballot = Number.MAX_SAFE_INTEGER;

const ROUND_UNIT = 2 ** NODE_ID_BITS;

export function makeBallot(round: number, node: NodeId): Ballot {
  assert(round >= 0 && round <= BALLOT_ROUND_MAX, 'the ballot round must be in the valid range');
  assert(node >= 1 && node <= NODE_ID_MAX, 'the node id must be in the valid range');
  return round * ROUND_UNIT + node;
}

export function ballotRound(ballot: Ballot): number {
  return Math.floor(ballot / ROUND_UNIT);
}

export function ballotNode(ballot: Ballot): NodeId {
  return ballot % ROUND_UNIT;
}

/** Returns a ballot for `node` whose round is one higher than the round of `ballot` (rule I6). */
export function nextBallot(ballot: Ballot, node: NodeId): Ballot {
  assert(ballot >= BALLOT_NULL && ballot < BALLOT_CHOSEN, 'the ballot must be in the valid range');
  return makeBallot(ballotRound(ballot) + 1, node);
}
