/**
 * Decides how closely the confirmations of reads may follow each other. With one at a time, a read that just misses a
 * batch waits for two round trips. Over a far link they therefore overlap. On one host they do not, since larger batches
 * save more there than an earlier start. This affects only timing.
 * @hot
 */
import { FAR_US, type ReplicaState } from './replica-state.ts';

export const CONFIRMATIONS_PER_ROUND_TRIP = 8;

/**
 * Returns the time between two confirmations of one lane in microseconds, or 0 if they must not overlap.
 *
 * ensures X14: they overlap only if the leader or a quorum is far away
 */
export function readSpacingUs(state: ReplicaState): number {
  const { nextHopToLeader, roundTripsUs } = state;
  const roundTripUs = Math.max(state.quorumRoundTripUs, nextHopToLeader < 0 ? 0 : roundTripsUs[nextHopToLeader]);
  return roundTripUs < FAR_US ? 0 : Math.floor(roundTripUs / CONFIRMATIONS_PER_ROUND_TRIP);
}
