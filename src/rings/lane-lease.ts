/**
 * The leader's lease and read index, as a node's worker publishes them in a lane of lease reads. They let the lane's
 * thread answer such reads itself (coordinator/calls/local-reads).
 *
 *   worker   INDEX ─▶ END ─▶ HELD := 1      or HELD := 0; in both cases before any message of that step is sent
 *   reader   END ─▶ HELD ─▶ INDEX ─▶ clock before END? ─▶ read a state at or after INDEX
 *
 * W5  While HELD is 1, no other leader is elected before END, and INDEX covers every write acknowledged at any node.
 *     A follower publishes its read grant here instead. INDEX is then the floor, and marks cover the later writes (W6).
 *
 * END and INDEX never decrease, so the values that a reader loads before and after HELD are on the safe side. If the
 * worker dies, END still passes, and its replacement clears HELD before it sends anything.
 * @hot
 */
import { loadNumber, storeNumber } from './counters.ts';
import { LANE_LEASE_END_WORD, LANE_LEASE_HELD_WORD, LANE_LEASE_INDEX_WORD, LANE_LEASE_USED_WORD } from './layout.ts';

/**
 * Indices into the Float64Array that describes a leader lease: its expiry in whole milliseconds of the addon's clock (0
 * for no lease), and the read index.
 */
export const LEASE_END = 0;
export const LEASE_INDEX = 1;

/** Tells the worker that the lane's thread reads under the lease, so that vote notices do not hold its reads up. */
export function noteLeaseUse(lane: Int32Array): void {
  if (lane[LANE_LEASE_USED_WORD] === 0) Atomics.store(lane, LANE_LEASE_USED_WORD, 1);
}

export function takeLeaseUse(lane: Int32Array): boolean {
  return Atomics.exchange(lane, LANE_LEASE_USED_WORD, 0) === 1;
}

export function clearLease(lane: Int32Array): void {
  Atomics.store(lane, LANE_LEASE_HELD_WORD, 0);
}

/**
 * Writes the leader lease into a client thread's shared memory. The published expiry must never decrease, so a lease
 * that expires earlier than a previously published one is marked as not held instead.
 */
export function publishLease(lane: Int32Array, lease: Float64Array): void {
  const end = lease[LEASE_END];
  const published = loadNumber(lane, LANE_LEASE_END_WORD);
  if (end === 0 || end < published) {
    clearLease(lane);
    return;
  }
  if (lease[LEASE_INDEX] > loadNumber(lane, LANE_LEASE_INDEX_WORD))
    storeNumber(lane, LANE_LEASE_INDEX_WORD, lease[LEASE_INDEX]);
  if (end > published) storeNumber(lane, LANE_LEASE_END_WORD, end);
  Atomics.store(lane, LANE_LEASE_HELD_WORD, 1);
}

/**
 * Copies the published lease into `lease`, and returns false if no lease is held. The caller must still check that the
 * lease has not expired.
 */
export function loadLease(lane: Int32Array, lease: Float64Array): boolean {
  lease[LEASE_END] = loadNumber(lane, LANE_LEASE_END_WORD);
  if (Atomics.load(lane, LANE_LEASE_HELD_WORD) === 0) return false;
  lease[LEASE_INDEX] = loadNumber(lane, LANE_LEASE_INDEX_WORD);
  return true;
}
