/**
 * The clock of a group driver, for leases alone. The agent reads it once per duty cycle; a process may be stopped between that and what it does
 * next, so whatever a lease counts from or is judged by is read anew (S21).
 * @hot
 */

import type { MemberIndex, Slot } from '../../base/types.ts';
import type { MemberSet } from '../../paxos/member-set.ts';
import { HEARTBEAT, HEARTBEAT_REPLY, READ_INDEX } from '../../paxos/message.ts';

/** Monotonic milliseconds: `read` puts them into `ms[0]`. */
export interface DriverClock {
  readonly ms: Float64Array;
  read(): void;
}

/** For groups without leases. */
export const STILL_CLOCK: DriverClock = { ms: new Float64Array(1), read: () => {} };

/** A lease is granted, and one is judged, by a clock that was read after the message came. */
export function isTimed(kind: number): boolean {
  return kind === HEARTBEAT || kind === HEARTBEAT_REPLY || kind === READ_INDEX;
}

/** Gets frames that are no matter of the core: of snapshots, of forwarded commands. `offset`: where the bytes of the value begin. */
export type SideFrameHandler = (message: Float64Array, bytes: Uint8Array, offset: number) => void;

/** What a driver reports upward: the status block in production, a recorder in the simulator. */
export interface GroupObserver {
  onRole(role: number, leadershipSerial: number, leader: MemberIndex): void;
  onCommit(commitWatermark: Slot, ballot: number): void;
  onApplied(appliedWatermark: Slot, digest: number, commands: number): void;
  /** The members of the present epoch are known; not told of the first epoch. */
  onMembers?(set: MemberSet): void;
  /** The replies of a member up to `watermark` equal this leader's, or not. */
  onDigest(member: MemberIndex, watermark: Slot, isEqual: boolean): void;
}
