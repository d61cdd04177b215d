/**
 * The interfaces between a group driver and its host: the clock for leases, and the observer of its progress.
 * @hot
 */

import type { MemberIndex, Slot } from '../../base/types.ts';
import type { MemberSet } from '../../paxos/member-set.ts';
import { HEARTBEAT, HEARTBEAT_REPLY, READ_INDEX } from '../../paxos/message.ts';

/** A monotonic clock. `read` stores the milliseconds in `ms[0]`, which avoids boxing a double. */
export interface DriverClock {
  readonly ms: Float64Array;
  read(): void;
}

/** A clock that never advances, for groups without leases. */
export const STILL_CLOCK: DriverClock = { ms: new Float64Array(1), read: () => {} };

/**
 * Returns true for message kinds that grant or rely on a lease. The clock must be read again after such a message
 * arrives, because the process may have been paused (rule S21).
 */
export function isTimed(kind: number): boolean {
  return kind === HEARTBEAT || kind === HEARTBEAT_REPLY || kind === READ_INDEX;
}

/**
 * Handles a frame that bypasses the core, such as a snapshot part or forwarded commands. `offset` is where its value
 * starts.
 */
export type SideFrameHandler = (message: Float64Array, bytes: Uint8Array, offset: number) => void;

/**
 * Receives a driver's progress. In production it writes the status block, and in the simulator it feeds the checkers.
 */
export interface GroupObserver {
  onRole(role: number, leadershipSerial: number, leader: MemberIndex): void;
  onCommit(commitWatermark: Slot, ballot: number): void;
  onApplied(appliedWatermark: Slot, digest: number, commands: number): void;
  /** Called when the current epoch's members become known, except in the first epoch. */
  onMembers?(set: MemberSet): void;
  /** Reports whether a member's replies up to `watermark` equal this leader's. */
  onDigest(member: MemberIndex, watermark: Slot, isEqual: boolean): void;
}
